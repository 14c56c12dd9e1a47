"""A fuzzy snapshot whose logs are lost is refused by default, and imported as a consistent tree on request."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.jute.factory import i4, i8
from tests.migrate import zookeeper_files as files
from tests.migrate.checks.states import SECRET_ACL, shift, state_after
from tests.migrate.files.data_dirs import load, log_of, written
from tests.migrate.files.histories import (
    ACLS,
    PATHS,
    body_of,
    digest_section,
    dump,
    ephemeral,
    opened,
    sealed,
    valid_history,
)
from tests.support.naming import Naming
from znoded.jute.stat import STAT
from znoded.jute.txns import decode_txn
from znoded.member.offline_tree import OfflineTree, read_copy
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.convert import to_tree
from znoded.migrate.files.importer import Import, Source
from znoded.migrate.files.partial import CLOSED_ACL, highest_zxid, make_consistent
from znoded.migrate.files.snapshot import read_snapshot
from znoded.migrate.files.state import ZooKeeperState
from znoded.tree.jumps import Jumps

WRITES = [files.create(b"/%d" % zxid) for zxid in range(1, 7)]
PARTIAL = Naming("0x3", "partial", "multi")


def snapshot(state, *trailers):
    """A snapshot that began at zxid 3."""
    return {"snapshot.3": sealed(body_of(state), *trailers)}


def fuzzy(state):
    return snapshot(state, digest_section(state.zxid, state.digest()))


def partial(directory, contents):
    return Import(Source(str(written(directory, contents)), accept_partial=True))


def check_consistent(tree):
    for path, node in tree.nodes.items():
        czxid, mzxid, _, _, _, cversion, _, owner, _, count, pzxid = STAT.unpack(node[-STAT.size :])
        children = [tree.nodes[each] for each in tree.children.get(path, ()) if not each.startswith(b"/zookeeper")]
        assert max(czxid, mzxid, pzxid) <= tree.zxid
        assert not owner or (owner in tree.sessions and not count)
        assert all(STAT.unpack(child[-STAT.size :])[0] <= pzxid for child in children)
        assert tree.created.get(path, 0) >= len(children)
        assert cversion == 2 * tree.created.get(path, 0) - count


@pytest.mark.parametrize("logs", [{}, log_of(1, *WRITES[:2]), log_of(4), log_of(4, *WRITES[3:5])], ids=list)
@pytest.mark.parametrize("waivers", [(False, False), (True, False), (True, True)])
def test_the_refusal_names_the_option_last_and_the_option_takes_the_snapshot(quick_path, logs, waivers):
    state = state_after(*WRITES)
    data = str(written(quick_path, fuzzy(state) | logs))
    with pytest.raises(MigrationError) as refusal:
        Import(Source(data, None, *waivers))
    assert re.findall(r"--[a-z-]+", str(refusal.value))[-1] == "--accept-partial"
    imported = Import(Source(data, None, *waivers, accept_partial=True))
    assert (imported.tree.zxid, imported.tree.nodes.keys() >= state.nodes.keys()) == (6, True)
    assert imported.notes[0] == Naming(hex(imported.last_zxid), "0x6", "partial", "multi")


@pytest.mark.parametrize("name", ["3.4.6-ensemble", "3.8.0-gz-torn-log", "3.9.5-no-digest", "3.9.5-snappy-fuzzy"])
def test_every_snapshot_of_a_real_server_is_taken_alone(name, tmp_path):
    data, *_ = files.unpack(name, tmp_path)
    snapshots = list(data.rglob("snapshot.*"))
    assert snapshots
    for number, path in enumerate(snapshots):
        check_consistent(partial(tmp_path / f"alone{number}", {path.name: path.read_bytes()}).tree)


def test_the_option_changes_nothing_if_the_logs_are_there(quick_path):
    imported = partial(quick_path, fuzzy(state_after(*WRITES)) | log_of(1, *WRITES))
    assert (imported.last_zxid, imported.notes, imported.tree.jumps) == (6, [], Jumps())


def test_the_option_accepts_no_hole_and_no_wrong_digest(quick_path):
    state = state_after(*WRITES[:3])
    for named, contents in {
        "log.5": fuzzy(state) | log_of(5, WRITES[4]),
        "--ignore-digest": snapshot(state, digest_section(3, 7)),
    }.items():
        with pytest.raises(MigrationError, match=named):
            partial(quick_path / named, contents)


def test_an_older_snapshot_stands_in_for_a_corrupt_one(quick_path):
    imported = partial(quick_path, fuzzy(state_after(*WRITES[:3])) | {"snapshot.9": b"junk"})
    assert (imported.tree.zxid, imported.notes) == (9, [Naming("snapshot.9"), PARTIAL])


def test_without_a_digest_the_znodes_show_that_the_snapshot_is_fuzzy(quick_path):
    imported = partial(quick_path, snapshot(state_after(*WRITES)))
    assert (imported.tree.zxid, imported.notes) == (6, [PARTIAL])


def test_without_the_option_such_a_snapshot_is_refused(quick_path):
    state = state_after(*WRITES)
    shift(state, b"/", cversion=-3, pzxid=-3)
    with pytest.raises(MigrationError, match="0x6.*0x3.*--accept-partial"):
        load(written(quick_path, snapshot(state)), snapshot_only=True)


def test_lost_zxids_are_skipped_as_in_a_restore(quick_path):
    partial(quick_path / "old", fuzzy(state_after(*WRITES))).write(seed := str(quick_path / "new"))
    machine = read_copy(seed)
    assert machine.history == OfflineTree().history  # so it can bootstrap beside a complete import
    tree = machine.tree
    first, jumps = tree.jumps.after_import(tree.zxid, now_us=1 << 50)
    assert first == 1 << 50
    assert [jumps.is_lost(zxid) for zxid in (3, 4, 1000 << 32, first)] == [False, True, True, False]


def test_a_parent_counts_the_children_that_are_newer_than_it(quick_path):
    names = b"/q/n0000000000", b"/q/n0000000007", b"/q/at-1799062151"
    state = state_after(*WRITES[:2], *map(files.create, (b"/q", *names)))
    shift(state, b"/q", cversion=-3, pzxid=-3)
    imported = partial(quick_path, fuzzy(state))
    check_consistent(imported.tree)
    assert (imported.tree.created[b"/q"], imported.notes) == (8, [PARTIAL, Naming(1, "pzxid")])


def test_a_znode_whose_acl_is_missing_is_closed_and_named(quick_path):
    body = body_of(state_after(*WRITES[:3], files.create(b"/a", acl=SECRET_ACL)))
    contents = {"snapshot.3": sealed(body.replace(i8(1) + i4(1) + i4(31), i8(9) + i4(1) + i4(31)))}
    with pytest.raises(MigrationError, match="--accept-partial"):
        load(written(quick_path, contents))
    imported = partial(quick_path, contents)
    assert (imported.tree.acls[b"/a"], imported.notes[-1]) == (CLOSED_ACL, Naming(1, "superuser", "'/a'"))


def test_a_log_that_ends_early_does_not_open_a_znode_again(quick_path):
    state = state_after(*WRITES[:4], files.set_acl(b"/4", SECRET_ACL, 1))
    assert partial(quick_path, fuzzy(state) | log_of(4, WRITES[3])).tree.acls[b"/4"] == SECRET_ACL


def test_ephemerals_have_a_session_and_no_children(quick_path):
    logged = opened(1), *WRITES[:2], files.create(b"/1/child")
    lost = files.delete(b"/1/child"), files.delete(b"/1"), ephemeral(b"/1", 1), ephemeral(b"/orphan", 2)
    tree = partial(quick_path, fuzzy(state_after(*logged, *lost)) | log_of(1, *logged)).tree
    check_consistent(tree)
    assert list(tree.sessions[1].ephemerals) == [b"/1"]
    assert not {b"/1/child", b"/orphan"} & tree.nodes.keys()


@pytest.mark.tier("ci")
@given(
    st.lists(st.tuples(st.sampled_from("sadd"), st.sampled_from(PATHS), st.sampled_from(ACLS)), min_size=20), st.data()
)
def test_any_fuzzy_snapshot_with_any_start_of_its_log_becomes_consistent(steps, data):
    txns = [decode_txn(payload) for payload in valid_history(steps)[0]]
    server = ZooKeeperState.new()

    def write(max_count=6):
        for txn in txns[server.zxid :][: data.draw(st.integers(0, max_count))]:
            server.replay(txn)

    write(len(txns))
    start_zxid = server.zxid
    state, _ = read_snapshot([dump(server, write)])
    state.zxid = start_zxid
    for txn in txns[start_zxid : data.draw(st.integers(start_zxid, server.zxid))]:
        state.replay(txn)
    make_consistent(state, max(state.zxid, highest_zxid(state)))
    check_consistent(to_tree(state))
