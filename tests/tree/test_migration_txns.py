"""ZooKeeper's txns and snapshots in a tree that follows it."""

from __future__ import annotations

import struct

import pytest

from tests.migrate.zookeeper_files import create, delete, set_acl, set_data
from tests.tree import world
from tests.tree.following import CHECK, FIRST, NEW, OLD, Following, failed, multi
from tests.tree.world import CHANGED, CHILDREN, CREATED, DELETED, TreeHarness, only
from znoded.jute.errors import ErrorCode
from znoded.jute.multi import MultiReply
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader, encode_buffer, encode_int, encode_long
from znoded.jute.records import ACL_VECTOR
from znoded.tree.acl import OPEN_ACL
from znoded.tree.migration.commands import TxnRequest
from znoded.tree.migration.pieces import PIECE_BYTES, Item, in_pieces, node_item, removal_item, session_item
from znoded.tree.migration.state import Phase
from znoded.tree.options import TreeOptions
from znoded.tree.receipts import receipts_command
from znoded.tree.reconfig import CONFIG
from znoded.tree.sessions import zookeeper_password
from znoded.tree.znode import data_of, parsed_stat, stat_of, version_of, with_version

KERBEROS = only(b"kerberos", b"ops")


@pytest.fixture
def cell():
    following = Following().linked()
    following.old_session()
    yield following
    following.check_replicas()


def extended(op, path, ttl_ms=None):
    record = encode_buffer(path) + encode_buffer(b"") + ACL_VECTOR.encode(OPEN_ACL) + encode_int(-1)
    return op, record + (b"" if ttl_ms is None else encode_long(ttl_ms))


def results_of(reply):
    return MultiReply.decode(Reader(reply)).results


def test_stats_events_and_history_are_those_of_the_same_writes_at_the_cell(cell):
    own = TreeHarness()
    client = own.session(OLD)
    client.create(b"/a", b"1"), client.create(b"/a/e", flags=1), client.set(b"/a", b"22")
    client.set_acl(b"/a", only(b"ip", b"127.0.0.1")), client.delete(b"/a/e")
    events = []
    for change in (
        create(b"/a", b"1"),
        create(b"/a/e", ephemeral=True),
        set_data(b"/a", b"22", 1),
        set_acl(b"/a", only(b"ip", b"127.0.0.1"), 1),
        delete(b"/a/e"),
    ):
        cell.txn(change)
        events += cell.events
    ours, theirs = parsed_stat(cell.tree.nodes[b"/a"]), own.stat(b"/a")
    assert (ours.czxid, ours.mzxid, ours.pzxid, cell.tree.zxid) == (FIRST + 2, FIRST + 4, FIRST + 6, FIRST + 6)
    assert ours[4:10] == theirs[4:10]
    assert events == own.events()
    assert data_of(cell.tree.history.node_at(b"/a", FIRST + 3).node) == b"1"


def test_no_acl_scheme_quota_or_limit_refuses_a_txn():
    cell = Following(TreeOptions(children_bytes=1, keyspace_bytes=1, ttl_nodes=False)).linked()
    cell.txn(create(b"/a", acl=KERBEROS))
    cell.txn(create(b"/zookeeper/quota/a"))
    cell.txn(create(b"/zookeeper/quota/a/zookeeper_limits", b"countHardLimit=1"))
    cell.txn(create(b"/zookeeper/quota/a/zookeeper_stats"))
    cell.txn(set_data(b"/zookeeper/quota/a/zookeeper_limits", b"countHardLimit=0,byteHardLimit=0", 1))
    cell.txn(extended(Op.CREATE_TTL, b"/a/ttl", 500))
    cell.txn(extended(Op.CREATE_CONTAINER, b"/a/container"))
    cell.txn(set_data(b"/a", b"123", 1))
    assert (cell.tree.acls[b"/a"], cell.tree.kinds) == (KERBEROS, {b"/a/ttl": 500, b"/a/container": 0})
    assert data_of(cell.tree.nodes[b"/zookeeper/quota/a/zookeeper_stats"]) == b"count=3,bytes=3"
    cell.txn(set_acl(b"/a", (), 1))
    assert b"/a" not in cell.tree.acls
    cell.check_replicas()


def test_the_reply_has_the_form_that_the_client_asked_for(cell):
    cell.new_session()
    assert cell.txn(create(b"/a"), NEW, TxnRequest(Op.CREATE)) == [(NEW, 0, encode_buffer(b"/a"))]
    [(_, _, reply)] = cell.txn(create(b"/b"), NEW, TxnRequest(Op.CREATE2))
    assert reply == encode_buffer(b"/b") + stat_of(cell.tree.nodes[b"/b"])
    changes = create(b"/c"), create(b"/d"), extended(Op.CREATE_CONTAINER, b"/e"), set_data(b"/a", b"", 1), delete(b"/b")
    [(_, _, reply)] = cell.txn(multi(*changes, CHECK), NEW, TxnRequest(Op.MULTI, detail=b"\0\1\0\0\0\0"))
    assert [op for op, _ in results_of(reply)] == [Op.CREATE, Op.CREATE2, Op.CREATE2, Op.SET_DATA, Op.DELETE, Op.CHECK]


@pytest.mark.parametrize(("sent", "answered"), [(-110, ErrorCode.NODE_EXISTS), (-999, ErrorCode.SYSTEM_ERROR)])
def test_a_failed_write_takes_a_zxid_and_is_answered_with_a_code_that_clients_know(cell, sent, answered):
    assert cell.txn(failed(sent), OLD, TxnRequest(Op.CREATE)) == [(OLD, answered, b"")]
    assert cell.tree.zxid == cell.zxid


def test_nothing_of_a_failed_multi_is_applied(cell):
    [(_, error, reply)] = cell.txn(multi(create(b"/a"), failed(-103), failed(-2)), OLD, TxnRequest(Op.MULTI))
    assert (error, [result.err for _, result in results_of(reply)]) == (0, [0, -103, -2])
    assert b"/a" not in cell.tree.nodes


def test_the_digest_is_that_of_the_last_txn_that_did_not_fail(cell):
    cell.txn(create(b"/a"), digest=struct.pack(">iq", 2, -77))
    cell.txn(failed(-110))
    assert cell.migration.digest == -77


def test_a_session_has_zookeepers_password_and_ends_with_its_ephemerals(cell):
    assert cell.tree.sessions[OLD].password == zookeeper_password(OLD)
    assert cell.old_session() == [(OLD, ErrorCode.BAD_ARGUMENTS, b"")]
    cell.txn(create(b"/e", ephemeral=True))
    assert cell.events == [(CREATED, b"/e"), (CHILDREN, b"/")]
    for events in ([(DELETED, b"/e"), (CHILDREN, b"/")], []):
        assert cell.txn((Op.CLOSE_SESSION, b""), cxid=0) == [(OLD, 0, b"")]
        assert (cell.events, cell.tree.sessions) == (events, {})


def test_the_config_znode_stays_the_cells_own(cell):
    before = cell.tree.nodes[CONFIG]
    cell.txn((Op.RECONFIG, set_data(CONFIG, b"server.11=old:2888:3888;2181", -1)[1]))
    assert (cell.tree.nodes[CONFIG], cell.events) == (before, [])


def test_a_version_that_wraps_is_zookeepers():
    cell = Following().linked()
    cell.txn(create(b"/a"))
    cell.tree.nodes[b"/a"] = with_version(cell.tree.nodes[b"/a"], -2)
    cell.txn(set_data(b"/a", b"", -1))
    assert (version_of(cell.tree.nodes[b"/a"]), cell.events) == (-1, [(CHANGED, b"/a")])


@pytest.mark.parametrize(
    "change",
    [
        create(b"/a"),
        create(b"/no/parent"),
        delete(b"/a"),
        delete(b"/missing"),
        set_data(b"/a", b"", 5),
        set_acl(b"/missing", OPEN_ACL, 1),
        multi(create(b"/b", acl=KERBEROS), delete(b"/missing")),
    ],
)
def test_a_txn_for_another_tree_changes_nothing_and_ends_the_following(cell, change):
    cell.txn(multi(create(b"/a"), create(b"/a/child")))
    nodes, zxid = dict(cell.tree.nodes), cell.tree.zxid
    cell.txn(change)
    assert (cell.tree.nodes, cell.tree.zxid, cell.events) == (nodes, zxid, [])
    assert (cell.migration.phase, cell.migration.serves_clients) == (Phase.DIVERGED, False)
    assert b"does not fit the cell's tree" in cell.migration.reason


def snapshot_of(source, *paths):
    return b"".join(node_item(source.raw, path) for path in paths)


def test_a_snapshot_in_pieces_replaces_what_differs(cell):
    cell.txn(multi(create(b"/gone", acl=KERBEROS), extended(Op.CREATE_CONTAINER, b"/gone/child")))
    cell.txn(create(b"/e", ephemeral=True))
    source = TreeHarness()
    client = source.session(NEW)
    client.create(b"/e", flags=1), client.create_ttl(b"/ttl", 70), client.create(b"/ttl/a", acl=world.world(1))
    cell.begin_term()
    cell.begin_link(
        session_item(Item.SESSION, NEW, 4_000) + removal_item(b"/gone/child"),
        removal_item(b"/gone") + snapshot_of(source, b"/", b"/e", b"/ttl"),
    )
    assert not cell.migration.has_whole_tree
    cell.check_replicas()
    cell.begin_term()
    cell.begin_link(snapshot_of(source, b"/ttl/a") + session_item(Item.REMOVED_SESSION, OLD))
    cell.link_up(FIRST + 99)
    assert (cell.tree.nodes, cell.tree.acls, cell.tree.kinds) == (source.raw.nodes, source.raw.acls, {b"/ttl": 70})
    assert {each.id: each.ephemerals for each in cell.tree.sessions.values()} == {NEW: {b"/e"}}
    assert (cell.tree.zxid, cell.tree.history.oldest, cell.calls("sessions_loaded")) == (FIRST + 99, FIRST + 99, [[]])
    assert not cell.tree.history.log.size_bytes


@pytest.mark.parametrize(
    "piece",
    [
        b"\x09",
        removal_item(b"/zookeeper"),
        session_item(Item.REMOVED_SESSION, NEW),
        node_item(TreeHarness().raw, CONFIG).replace(b"/zookeeper", b"/no-parent"),
    ],
)
def test_a_piece_that_does_not_fit_ends_the_link(cell, piece):
    cell.begin_term()
    cell.begin_link(piece)
    assert (cell.migration.link, cell.migration.has_whole_tree) == (0, False)


def test_pieces_are_small():
    items = [bytes(PIECE_BYTES // 2)] * 4
    assert list(map(len, in_pieces(items))) == [PIECE_BYTES] * 2
    assert list(map(len, in_pieces(items[1:]))) == [PIECE_BYTES, PIECE_BYTES // 2]


def test_a_session_owns_the_ephemerals_that_came_before_it(cell):
    cell.txn(create(b"/early", ephemeral=True), session=OLD + 1)
    cell.txn(create(b"/orphan", ephemeral=True), session=OLD + 2)
    cell.old_session(OLD + 1)
    assert (cell.tree.sessions[OLD + 1].ephemerals, cell.tree.kept) == ({b"/early"}, {b"/orphan": OLD + 2})


def test_no_session_has_the_id_that_stands_for_no_owner(cell):
    cell.old_session(0)
    assert list(cell.tree.sessions) == [OLD]


def test_a_session_that_a_snapshot_removes_leaves_no_receipt(cell):
    cell.apply(receipts_command(0, {OLD: cell.tree.zxid}))
    assert list(cell.tree.receipts) == [OLD]
    cell.begin_term()
    cell.begin_link(session_item(Item.REMOVED_SESSION, OLD))
    assert not cell.tree.receipts
