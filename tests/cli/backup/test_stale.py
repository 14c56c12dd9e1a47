"""`znoded backup` with an archive that no quorum has confirmed, or that has less than the file that it replaces."""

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

        def run(file, zxid, is_current, *options, cluster_id="aa"):
            header = Header(zxid, 1, 1, "today", "0.10.0", is_current, cluster_id)
            with closing(ArchiveWriter(store.source(), header)) as archive:
                content, routes = b"".join(iter(archive.next, b"")), []

            @contextmanager
            def respond(_admin, _method, route, **_):
                routes.append(route)
                response = io.BytesIO(content)
                response.length = len(content)
                yield response

            monkeypatch.setattr(AdminClient, "open", respond)
            return Znoded()("backup", file, *options), routes[0], content

        yield run


def test_a_stale_backup_is_refused_and_leaves_the_file(back_up, tmp_path):
    done, route, good = back_up(file := tmp_path / "last.backup", 5, True)
    assert (done.status, route, file.read_bytes()) == (0, "/backup", good)
    for target in file, "-":
        done, *_ = back_up(target, 6, False)
        assert (done.status, done.raw, "0.10 or later" in done.err, file.read_bytes()) == (1, b"", True, good)


@pytest.mark.parametrize(("zxid", "is_current", "is_saved"), [(4, False, False), (5, False, True), (4, True, True)])
def test_a_rescue_replaces_no_newer_backup(back_up, tmp_path, zxid, is_current, is_saved):
    done, route, old = back_up(file := tmp_path / "rescue.backup", 5, False, "--allow-stale")
    assert (done.status, route) == (0, "/backup?consistency=serializable")
    done, _, new = back_up(file, zxid, is_current, "--allow-stale")
    assert (done.status, file.read_bytes()) == ((0, new) if is_saved else (1, old))


@pytest.mark.parametrize("old_id", ["aa", ""])
def test_a_wiped_cluster_replaces_no_backup_and_a_restored_one_does(back_up, tmp_path, old_id):
    *_, old = back_up(file := tmp_path / "last.backup", 5, True, cluster_id=old_id)
    done, *_ = back_up(file, 4, True, cluster_id="bb")
    assert (done.status, file.read_bytes()) == (1, old)
    assert "is another cluster, or has lost its data; nothing was saved; name another file" in done.err
    done, _, new = back_up(other := tmp_path / "other.backup", 4, True, cluster_id="bb")
    assert (done.status, other.read_bytes()) == (0, new)
    done, _, restored = back_up(file, 1 << 40, True, cluster_id="cc")
    assert (done.status, file.read_bytes()) == (0, restored)


def test_a_file_that_cannot_be_read_is_kept_and_one_that_is_no_backup_is_replaced(back_up, tmp_path, monkeypatch):
    (file := tmp_path / "last.backup").write_bytes(b"text")
    done, _, new = back_up(file, 5, True)
    assert (done.status, file.read_bytes()) == (0, new)
    # Root can read a file of any mode.
    monkeypatch.setattr("znoded.cli.backup.backup.open", Mock(side_effect=PermissionError(13, "Denied")), raising=False)
    done, *_ = back_up(file, 6, True)
    assert (done.status, file.read_bytes()) == (1, new)
    assert f"cannot read {file}, which may be a newer backup: Denied; nothing was saved; name another file" in done.err
