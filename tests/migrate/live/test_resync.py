"""What a snapshot of ZooKeeper's changes in the cluster's tree, and which stray writes it shows."""

from __future__ import annotations

import pytest

from tests.jute.factory import i4, i8
from tests.migrate import zookeeper_files as files
from tests.migrate.files.histories import container, ephemeral, opened, timed
from tests.migrate.scripted import snapshot_of
from tests.tree.following import multi
from tests.tree.world import only
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.jute.txns import decode_txn
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.convert import to_tree
from znoded.migrate.files.state import STAT_AT, STORED_STAT, ZooKeeperState
from znoded.migrate.live.resync import Dump, Resync, copy_of, count_strays, resync, tree_of
from znoded.tree.migration.pieces import load_piece

ACL = only(b"ip", b"10.0.0.1")
CONFIG = multi(files.create(b"/zookeeper/config"), files.set_data(b"/zookeeper/config", b"theirs", 1))
TABLES = "nodes", "acls", "kinds", "created", "children_bytes", "sessions", "kept", "quotas"


def state_of(*changes):
    """Return the state after these changes, at the zxids from 11 on."""
    state = ZooKeeperState.new()
    for zxid, change in enumerate(changes, 11):
        state.replay(decode_txn(files.txn(zxid, *change)))
    return state


def dump_of(*changes, txns=()):
    return Dump([snapshot_of(state_of(*changes))], 10 + len(changes), list(txns))


def test_the_pieces_bring_just_what_has_changed():
    shared = [(Op.CREATE_SESSION, i4(7_000), 41), *map(files.create, (b"/same", b"/a", b"/a/b", b"/c"))]
    later = [*map(files.delete, (b"/a/b", b"/a")), *map(files.create, (b"/d", b"/d/e")), files.set_acl(b"/c", ACL, 1)]
    later += [(Op.CLOSE_SESSION, b"", 41), (Op.CREATE_SESSION, i4(9_000), 42)]
    ours, theirs = to_tree(state_of(*shared)), to_tree(state_of(*shared, *later))
    result = resync(dump_of(*shared, *later[:-1], txns=[files.txn(22, *later[-1])]), ours, 15, False)
    [piece] = result.pieces
    load_piece(ours, Reader(piece))
    assert (result.zxid, b"/same" in piece, ours.nodes, ours.acls) == (
        22,
        False,
        theirs.nodes,
        {**theirs.acls, b"/c": ACL},
    )
    assert {each.id: each.timeout_ms for each in ours.sessions.values()} == {42: 9_000}


def test_a_lost_write_counts_only_against_a_tree_that_zookeeper_had():
    ours, dump = to_tree(state_of(files.create(b"/a"), files.create(b"/lost"))), dump_of(files.create(b"/a"))
    result = resync(dump, ours, 12, False)
    assert (result.zxid, result.pieces, bool(result.loss), resync(dump, ours, 0, False).loss) == (11, (), True, "")


def test_an_acl_that_differs_without_a_txn_stays_the_clusters():
    creates = files.create(b"/a"), files.create(b"/a", acl=ACL)
    for ours, theirs in (creates, creates[::-1]):
        assert resync(dump_of(theirs), to_tree(state_of(ours)), 11, False) == Resync(11, [])


def test_an_acl_that_the_snapshot_lacks_is_taken_only_from_the_same_version_of_the_znode():
    create = files.create(b"/a", b"data", acl=ACL)
    head, data, rest = snapshot_of(state_of(create)).partition(b"data")
    dump = Dump([head + data + i8(99) + rest[8:]], 11, [])
    assert tree_of(dump, to_tree(state_of(create))).acls[b"/a"] == ACL
    for changes in ([], [files.create(b"/b"), create], [create, files.set_acl(b"/a", ACL, 1)]):
        with pytest.raises(MigrationError, match="'/a'"):
            tree_of(dump, to_tree(state_of(*changes)))


def test_stray_writes_are_those_of_clients_after_the_cutover_each_counted_once():
    changes = [*map(files.create, (b"/a", b"/b")), files.set_data(b"/a", b"", 1), files.create(b"/c")]
    changes.append(CONFIG)
    txns = [files.txn(zxid, *files.delete(b"/b"), cxid=cxid) for zxid, cxid in [(14, 5), (16, 6), (17, 0), (18, -7)]]
    assert count_strays(dump_of(*changes), 12) == Resync(15, stray_writes=2)
    for ours, zxid, count in [(12, 18, 3), (14, 18, 1), (30, 30, 0)]:
        assert count_strays(dump_of(*changes, txns=txns), ours) == Resync(zxid, stray_writes=count)


def test_a_copy_does_not_change_with_the_tree():
    tree = to_tree(state_of())
    for name in TABLES:
        getattr(tree, name)[b"/a"] = name
    tables, copied = [getattr(tree, name) for name in TABLES], copy_of(tree)
    for table in tables:
        table.clear()
    assert tuple(getattr(copied, name)[b"/a"] for name in TABLES) == TABLES


def test_the_cluster_keeps_its_own_config():
    ours = to_tree(state_of())
    ours.nodes[b"/zookeeper/config"] = to_tree(state_of(files.create(b"/a", b"ours"))).nodes[b"/a"]
    assert b"/zookeeper/config" not in b"".join(resync(dump_of(CONFIG), ours, 0, False).pieces)


def test_neither_a_count_of_creates_nor_a_pzxid_goes_back():
    def with_counts(creates, pzxid, *more):
        state = state_of(*map(files.create, (b"/a", b"/b", b"/c", b"/d")), *more)
        stat = STORED_STAT.unpack(state.nodes[b"/a"][STAT_AT:])
        state.nodes[b"/a"] = state.nodes[b"/a"][:STAT_AT] + STORED_STAT.pack(*stat[:5], creates, *stat[6:8], pzxid)
        return state

    write = files.set_data(b"/a", b"new", 1)
    for own, their in [((5, 13), (3, 12)), ((3, 12), (5, 13)), ((5, 12), (3, 13)), ((0, 13), (0, 12))]:
        ours, expected = to_tree(with_counts(*own)), to_tree(with_counts(*map(max, own, their), write))
        [piece] = resync(Dump([snapshot_of(with_counts(*their, write))], 15, []), ours, 14, False).pieces
        load_piece(ours, Reader(piece))
        assert (ours.nodes, ours.created) == (expected.nodes, expected.created)


def test_a_discard_replaces_a_znode_that_has_the_same_stat():
    for own, their in [
        (files.create(b"/a", b"x"), files.create(b"/a", b"y")),
        (files.create(b"/a", acl=ACL), files.create(b"/a", acl=only(b"ip", b"10.0.0.2"))),
        (container(b"/a"), files.create(b"/a")),
        (timed(b"/a", 7), timed(b"/a", 9_000)),
    ]:
        ours, theirs = to_tree(state_of(own)), to_tree(state_of(their))
        [piece] = resync(dump_of(their), ours, 0, False).pieces
        load_piece(ours, Reader(piece))
        assert (ours.nodes, ours.acls, ours.kinds) == (theirs.nodes, theirs.acls, theirs.kinds)


def test_a_lost_write_is_found_among_other_differences_and_at_a_leader_that_is_ahead():
    def changes(data, **acl):
        return files.create(b"/a", **acl), files.create(b"/b", data), files.create(b"/c", **acl)

    for is_mixed in (False, True):
        dump = dump_of(*changes(b"x", acl=ACL), files.create(b"/later"))
        assert "'/b'" in resync(dump, to_tree(state_of(*changes(b"y"))), 13, is_mixed).loss


def test_an_ephemeral_is_an_orphan_only_if_no_txn_brings_its_session():
    dump = dump_of(ephemeral(b"/held", 41), ephemeral(b"/orphan", 42), txns=[files.txn(13, *opened(41))])
    assert tree_of(dump, to_tree(state_of())).nodes.keys() & {b"/held", b"/orphan"} == {b"/held"}
