"""Where an export may go, that it is whole or absent, and what the operator is told about it."""

import errno
import os
from dataclasses import replace

import pytest

from tests.migrate import zookeeper_files as files
from tests.migrate.checks.states import state_after
from tests.migrate.files.histories import container, ephemeral, opened, timed
from tests.support.naming import Naming
from tests.tree.tenants import POLICY, onboard
from tests.tree.world import TreeHarness
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.convert import to_tree
from znoded.migrate.files.exporter import check_writable, export_report, requirements, why_not_exportable, write_export
from znoded.tree.moves.state import Phase, Placement
from znoded.tree.tree import Tree
from znoded.zab_raft.storage.files import Files


def test_an_export_is_private_and_durable(quick_path, monkeypatch):
    synced, out = [], quick_path / "new/out"
    monkeypatch.setattr(Files, "sync_directory", lambda _files, path: synced.append(path))
    path = write_export(str(out), 0x1F, [b"one", b"two"])
    assert (path, path.read_bytes()) == (out / "version-2/snapshot.1f", b"onetwo")
    assert [each.stat().st_mode & 0o777 for each in (out, path.parent)] == [0o700] * 2
    assert {str(out), str(out.parent)} <= set(synced)


def test_a_refused_or_failed_export_leaves_the_place_as_it_was(quick_path):
    def chunks():
        yield b"one"
        raise EOFError

    for name in ("volume/lost+found", "used/version-2"):
        (quick_path / name).mkdir(parents=True)
    (quick_path / "volume/myid").touch()
    (quick_path / "link").symlink_to("nowhere")
    before = sorted(quick_path.rglob("*"))
    for name, error in {"new": EOFError, "volume": EOFError, "volume/myid/below": NotADirectoryError}.items():
        with pytest.raises(error):
            write_export(str(quick_path / name), 5, chunks())
    for name in ("used", "volume/myid", "link"):
        with pytest.raises(MigrationError, match=str(quick_path / name)):
            write_export(str(quick_path / name), 5, [])
    assert sorted(quick_path.rglob("*")) == before


def test_the_nearest_existing_place_has_to_be_writable(quick_path):
    check_writable(f"{quick_path}/new/out")
    assert os.listdir(quick_path) == []
    (file := quick_path / "file").touch()
    for path in (file, file / "new/out"):
        with pytest.raises(NotADirectoryError) as raised:
            check_writable(str(path))
        assert (raised.value.filename, raised.value.strerror) == (str(file), os.strerror(errno.ENOTDIR))


@pytest.mark.parametrize("count", [50, 53])
def test_fifty_lost_sessions_are_listed_with_the_owners_of_ephemerals_first(count):
    locks = (ephemeral(path, -1 << 60) for path in (b"/c", b"/a", b"/b"))
    tree = to_tree(state_after(*map(opened, (99, *range(1, count), -1 << 60)), *locks))
    assert export_report(tree) == [Naming("all")]
    for session_id in tree.sessions.keys() - {99}:
        tree.sessions[session_id].password = bytes(16)
    listed = Naming("0xf000000000000000", 3, "'/a'"), *(Naming(hex(each)) for each in range(1, 50))
    assert export_report(tree) == [Naming(count), Naming(), *listed] + [Naming(3)] * (count > 50)


def test_zookeeper_is_asked_only_for_what_the_tree_uses():
    delays, quota = b"/zookeeper/lock_delay", b"/zookeeper/quota/a"
    for changes, *named in [
        ([container(b"/a"), opened(-5), opened(5), ephemeral(b"/b", 5), files.create(delays, bytes(0xFFFFF))],),
        ([container(b"/a"), timed(b"/b", 9), timed(b"/c", 9)], 2, "extendedTypesEnabled"),
        ([opened(5), opened(-5), ephemeral(b"/a", -5)], 255, "extendedTypesEnabled"),
        ([files.create(b"/a", bytes(1 << 20))], 1 << 20, "-Djute.maxbuffer"),
        ([files.create(delays), files.create(delays + b"/a")], delays.decode(), 3),
        ([files.create(quota), files.create(quota + b"/zookeeper_limits")], "enforceQuota"),
    ]:
        tree = to_tree(state_after(*changes))
        tree.kept = dict.fromkeys((b"/x", b"/y", b"/z"), 7)
        assert export_report(tree)[1:] == [Naming(*named)] * bool(named)
    tree.options = replace(tree.options, enforce_quota=False)
    assert list(requirements(tree)) == []


def test_policies_are_counted_while_there_are_any():
    root = onboard(place := TreeHarness())
    root.create(POLICY + b"2", b"{}")
    assert list(requirements(place.raw)) == [Naming(2)]
    assert (root.delete(POLICY), root.delete(POLICY + b"2"), list(requirements(place.raw))) == (0, 0, [])


def test_a_finished_move_is_a_note_and_an_unfinished_one_a_refusal():
    tree = Tree()
    for name, phase in {b"a": Phase.AWAY, b"b": Phase.AWAY, b"c": Phase.SETTLED}.items():
        tree.moves.put(name, Placement(phase))
    assert (why_not_exportable(tree), list(requirements(tree))) == ("", [Naming(2)])
    for name, phase in {b"d": Phase.FROZEN, b"e": Phase.INCOMING}.items():
        tree.moves.put(name, Placement(phase))
    assert why_not_exportable(tree) == Naming("'d'", "'e'", "znoded tenant move", without=["'a'"])
