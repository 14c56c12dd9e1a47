"""`znoded backup` with an archive that no quorum has confirmed, and with a file that it must not replace."""

import gzip
import io
from contextlib import closing, contextmanager
from unittest.mock import Mock

import pytest

from tests.cli.running import Znoded
from znoded.cli.connection.admin_client import AdminClient
from znoded.zab_raft.replica.checkpoints.archive import ArchiveWriter, Header
from znoded.zab_raft.storage.checkpoint import Checkpoint


@pytest.fixture
def back_up(tmp_path, monkeypatch):
    """Run the command against a member that sends this state. Return the outcome, the route and the archive."""
    (tmp_path / "state").mkdir()
    monkeypatch.setattr(AdminClient, "url", "http://member")
    with closing(Checkpoint(str(tmp_path / "state"))) as store:
        store.write({b"table": {b"key": b"value"}}, 1, 1)

        def run(file, zxid, is_current, *options, cluster_id="aa", meanwhile=lambda: None):
            header = Header(zxid, 1, 1, "today", "0.10.0", is_current, cluster_id)
            with closing(ArchiveWriter(store.source(), header)) as archive:
                content, routes = b"".join(iter(archive.next, b"")), []

            @contextmanager
            def respond(_admin, _method, route, **_):
                routes.append(route)
                response = io.BytesIO(content)
                response.length = len(content)
                yield response
                meanwhile()

            monkeypatch.setattr(AdminClient, "open", respond)
            return Znoded()("backup", file, *options), routes[0], content

        yield run


def test_a_stale_backup_is_refused_and_leaves_the_file(back_up, tmp_path):
    done, route, good = back_up(file := tmp_path / "last.backup", 5, True)
    assert (done.status, route, file.read_bytes()) == (0, "/backup", good)
    for target in file, "-":
        done, *_ = back_up(target, 6, False)
        assert (done.status, done.raw, "0.10 or later" in done.err, file.read_bytes()) == (1, b"", True, good)


@pytest.mark.parametrize(
    ("zxid", "is_current", "is_saved"), [(4, False, False), (5, False, True), (4, True, False), (6, True, True)]
)
def test_no_newer_backup_is_replaced(back_up, tmp_path, zxid, is_current, is_saved):
    done, route, old = back_up(file := tmp_path / "rescue.backup", 5, False, "--allow-stale")
    assert (done.status, route) == (0, "/backup?consistency=serializable")
    done, _, new = back_up(file, zxid, is_current, "--allow-stale")
    assert (done.status, file.read_bytes()) == ((0, new) if is_saved else (1, old))


@pytest.mark.parametrize("zxid", [4, 5, 6, 1 << 50])
@pytest.mark.parametrize(("old_id", "named"), [("aa", "of cluster aa"), ("", "does not name its cluster")])
def test_another_cluster_replaces_no_backup_whatever_its_zxid(back_up, tmp_path, old_id, named, zxid):
    *_, old = back_up(file := tmp_path / "last.backup", 5, True, cluster_id=old_id)
    (link := tmp_path / "link").symlink_to(file)
    for target, *options in (file,), (link, "--allow-stale"):
        done, *_ = back_up(target, zxid, True, *options, cluster_id="bb")
        assert (done.status, file.read_bytes(), named in done.err) == (1, old, True)
        assert "Nothing was saved; name another file, or move that one away" in done.err
    file.rename(tmp_path / "kept.backup")
    done, _, new = back_up(file, zxid, True, cluster_id="bb")
    assert (done.status, file.read_bytes()) == (0, new)


def test_a_backup_that_appears_during_the_download_is_kept(back_up, tmp_path):
    *_, other = back_up(source := tmp_path / "other.backup", 5, True)
    file = tmp_path / "last.backup"
    done, *_ = back_up(file, 6, True, cluster_id="bb", meanwhile=lambda: source.rename(file))
    assert (done.status, file.read_bytes()) == (1, other)


def test_a_file_of_an_unknown_cluster_is_kept_and_an_empty_one_is_replaced(back_up, tmp_path, monkeypatch):
    (file := tmp_path / "last.backup").touch()
    done, _, new = back_up(file, 5, True)
    assert (done.status, file.read_bytes()) == (0, new)
    encrypted, later_format = b"age-encryption.org/v1\n", new.replace(b"format 1", b"format 2")
    for content in encrypted, gzip.compress(new), later_format, new[:30], new[30:], bytes(20) + new[20:], b"text":
        file.write_bytes(content)
        done, *_ = back_up(file, 6, True)
        assert (done.status, file.read_bytes(), "may be another cluster's backup" in done.err) == (1, content, True)
    file.write_bytes(new)
    # Root can read a file of any mode.
    monkeypatch.setattr("znoded.cli.backup.backup.open", Mock(side_effect=PermissionError(13, "Denied")), raising=False)
    done, *_ = back_up(file, 6, True)
    assert (done.status, file.read_bytes()) == (1, new)
    assert f"{file} cannot be read (Denied), and may be another cluster's backup. Nothing was saved" in done.err
