"""The replay of ZooKeeper's transactions, also over a fuzzy snapshot, and the tree that is made of the result."""

import random

import pytest

from tests.jute.factory import strings
from tests.migrate import zookeeper_files as files
from tests.migrate.checks.states import SECRET_ACL, shift, state_after
from tests.migrate.files.histories import ACLS, PATHS, container, dump, ephemeral, opened, timed, valid_history
from tests.support.naming import Naming
from tests.tree.following import CHECK, failed, multi
from tests.tree.world import TreeHarness
from znoded.jute.ops import Op
from znoded.jute.primitives import encode_buffer
from znoded.jute.txns import decode_txn
from znoded.migrate.errors import MigrationError, quote_path
from znoded.migrate.files.convert import stored_node, to_snapshot, to_tree, tree_digest
from znoded.migrate.files.snapshot import read_snapshot
from znoded.migrate.files.state import STORED_STAT, ZooKeeperState
from znoded.tree.reconfig import CONFIG
from znoded.tree.sessions import as_long
from znoded.tree.tree import Tree
from znoded.tree.znode import data_of, parsed_stat, with_data_only

ONE, TWO, LIKE_A_TTL = 2 << 56, 3 << 56, as_long(255 << 56 | 77)


def txn(zxid, change):
    return decode_txn(files.txn(zxid, *change))


def test_each_transaction_sets_its_own_fields():
    state = state_after(
        files.create(b"/a", b"old"),
        files.set_acl(b"/a", SECRET_ACL, 9),
        files.create(b"/a/b", None, 20, acl=()),
        multi(CHECK, files.set_data(b"/a", b"new", 7)),
        ephemeral(b"/a/c", ONE),
        files.create(b"/a/b", b"again", 21, acl=None),
        multi(files.delete(b"/a/b"), failed(-101)),
        files.delete(b"/"),
        first_zxid=31,
    )
    assert {path: node for path, node in state.nodes.items() if b"zookeeper" not in path} == {
        b"/": encode_buffer(b"") + STORED_STAT.pack(0, 0, 0, 0, 0, 1, 0, 0, 31),
        b"/a": encode_buffer(b"new") + STORED_STAT.pack(31, 34, 1031, 1034, 7, 21, 9, 0, 35),
        b"/a/b": encode_buffer(None) + STORED_STAT.pack(33, 33, 1033, 1033, 0, 0, 0, 0, 33),
        b"/a/c": encode_buffer(b"") + STORED_STAT.pack(35, 35, 1035, 1035, 0, 0, 0, ONE, 35),
    }
    assert (state.zxid, state.time_ms, state.acls) == (38, 1038, {b"/a": SECRET_ACL})
    for zxid, pzxid in ((34, 35), (40, 40)):
        state.replay(txn(zxid, files.delete(b"/a/missing")))
        assert state.nodes[b"/a"][-8:] == pzxid.to_bytes(8)
    state.replay(txn(41, files.delete(b"/a")))
    assert (sorted(state.nodes), state.acls, state.owned) == ([b"/", b"/zookeeper", b"/zookeeper/quota"], {}, {})


def fuzzy_snapshot(txns, start, chance):
    running = ZooKeeperState.new()

    def advance(count):
        for each in txns[running.zxid : running.zxid + count]:
            running.replay(each)

    advance(start)
    return dump(running, lambda: advance(chance.randrange(7)))


def test_the_replay_repairs_a_snapshot_that_was_written_amid_writes():
    for seed in range(60):
        chance = random.Random(seed)
        payloads, wanted = valid_history([map(chance.choice, ("cccdsa", PATHS, ACLS)) for _ in range(40)])
        txns, start = list(map(decode_txn, payloads)), chance.randrange(len(payloads))
        state, _ = read_snapshot([fuzzy_snapshot(txns, start, chance)])
        for each in txns[start:]:
            state.replay(each)
        assert (state.nodes, state.acls) == (wanted.nodes, wanted.acls), seed
        assert to_tree(state).children == to_tree(wanted).children, seed


def test_an_impossible_path_is_refused_by_name():
    for path in (b"name", b"/zookeeper/", b"//a", b"/a\0", b"/missing/a"):
        with pytest.raises(MigrationError) as raised:
            ZooKeeperState.new().add(path, bytes(64))
        assert raised.value == Naming(quote_path(path))


def test_a_path_is_shown_escaped_and_up_to_200_bytes():
    assert [*map(quote_path, (b"/\xff\n", b"a" * 200, b"a" * 201))] == [
        "'/\ufffd\\n'",
        f"'{'a' * 200}'",
        f"'{'a' * 200}'...",
    ]


def test_ephemerals_go_with_their_session_and_nothing_else_does():
    owners = {b"/unlisted": ONE, b"/listed": TWO, b"/live": TWO, b"/orphan": 5, b"/orphan2": -5, b"/replaced": 5}
    state = state_after(
        opened(ONE),
        opened(TWO, 7_000),
        *(ephemeral(*each) for each in owners.items()),
        container(b"/container"),
        timed(b"/ttl", (1 << 40) - 1),
        (Op.CLOSE_SESSION, strings(b"/listed"), ONE),
    )
    state.add(b"/replaced", bytes(64))
    assert (state.remove_orphans(), state.sessions) == (2, {TWO: 7_000})
    assert sorted(state.children[b"/"]) == [b"/container", b"/live", b"/replaced", b"/ttl", b"/zookeeper"]


def test_a_count_that_rises_by_more_than_one_shows_a_missing_transaction():
    state = state_after(files.create(b"/a"), files.create(b"/wrapped"), first_zxid=5)
    shift(state, b"/a", version=3, creates=7, mzxid=9)
    shift(state, b"/wrapped", creates=-9)
    next_write, skipping = files.set_data(b"/a", b"", 4), files.set_data(b"/a", b"", 5)
    for change in (skipping, files.create(b"/a/b", b"", 9), multi(skipping, next_write)):
        assert [state.find_version_gap(txn(zxid, change)) for zxid in (5, 6)] == [None, b"/a"]
    for change in (
        *(next_write, files.create(b"/a/b", b"", 8), files.create(b"/wrapped/b"), files.delete(b"/a")),
        *(multi(), multi(next_write, skipping), multi(skipping, failed(-101))),
        *(files.set_data(path, b"", 9) for path in (b"/missing", b"/zookeeper")),
    ):
        assert state.find_version_gap(txn(20, change)) is None, change


def test_only_the_counts_of_the_system_subtree_may_skip():
    paths = b"/zookeeper/stats", b"/zookeeper2", b"/zookeeper2/a"
    state = state_after(*map(files.create, paths))
    assert [state.find_version_gap(txn(20, files.set_data(path, b"", 2))) for path in paths] == [None, *paths[1:]]
    assert [state.find_version_gap(txn(20, files.set_data(path, b"", 1))) for path in paths] == [None] * 3


def test_a_tree_keeps_owners_and_kinds_and_gives_out_no_session_id_again():
    state = state_after(
        *map(opened, (ONE + 4, TWO + 8, TWO + 6, LIKE_A_TTL)),
        *((Op.CLOSE_SESSION, b"", each) for each in (ONE + 9, ONE + 5, TWO + 7)),
        ephemeral(b"/lock", LIKE_A_TTL),
        container(b"/container"),
        timed(b"/ttl", 1 << 39),
        timed(b"/short", 1),
    )
    stored, digest, tree = dict(state.nodes), state.digest(), to_tree(state)
    assert (tree.zxid, tree.time_ms, tree.session_numbers) == (11, 1011, {2: 9, 3: 8, 255: 77})
    assert tree.kinds == {b"/container": 0, b"/ttl": 1 << 39, b"/short": 1}
    assert tree.history.log.oldest == 11
    assert (tree.sessions[LIKE_A_TTL].ephemerals, tree.sessions[LIKE_A_TTL].attach) == ({b"/lock"}, 0)
    assert [parsed_stat(tree.nodes[path]).ephemeral_owner for path in (b"/lock", *tree.kinds)] == [LIKE_A_TTL, 0, 0, 0]
    assert ({path: stored_node(tree, path) for path in stored}, tree_digest(tree)) == (stored, digest)
    exported, _ = read_snapshot(to_snapshot(tree, 20))
    assert (exported.sessions, exported.digest()) == (state.sessions, digest)
    assert to_tree(state_after(timed(b"/zero", 0))).kinds == {b"/zero": 1}


def test_a_tree_has_the_totals_of_one_that_took_the_same_writes():
    place, quota = TreeHarness(), b"/zookeeper/quota/a"
    writes = [(b"/a", b"12345"), (quota, b""), (quota + b"/zookeeper_limits", b"countHardLimit=9")]
    writes += [(quota + b"/zookeeper_stats", b"count=0,bytes=0"), (b"/a/b", b"67"), (b"/a/b/gone", b"")]
    client = place.session(ONE + 1, (b"digest", b"user:hash"))
    for path, data in writes:
        client.create(path, data, acl=SECRET_ACL)
    client.delete(b"/a/b/gone")
    creates = (files.create(*each, acl=SECRET_ACL) for each in writes)
    tree = to_tree(state_after(opened(ONE + 1), *creates, files.delete(b"/a/b/gone")))
    for name in ("children", "children_bytes", "created", "acls", "quotas", "keyspace_bytes", "overhead_bytes"):
        assert getattr(tree, name) == getattr(place.raw, name), name
    assert data_of(tree.nodes[quota + b"/zookeeper_stats"]) == b"count=2,bytes=7"


def test_neither_side_gets_the_addresses_of_the_other():
    tree = to_tree(
        state_after(files.delete(b"/zookeeper/quota"), files.create(CONFIG, b"server.1=old", acl=SECRET_ACL))
    )
    assert (tree.nodes[CONFIG], tree.acls, set(tree.nodes)) == (
        Tree().nodes[CONFIG],
        {CONFIG: SECRET_ACL},
        set(Tree().nodes),
    )
    tree.nodes[CONFIG] = with_data_only(tree.nodes[CONFIG], encode_buffer(b"server.1=new"))
    assert b"server.1" not in b"".join(to_snapshot(tree, 9))
    assert read_snapshot(to_snapshot(tree, 9))[1].end_zxid == 9


def test_similar_acls_stay_apart_through_an_import_and_an_export():
    [anyone], [user] = ACLS[0], SECRET_ACL
    similar = [(anyone._replace(perms=15),), (anyone, user), (user, anyone), (user,)]
    similar += [(user._replace(**each),) for each in ({"perms": 1}, {"scheme": b"sasl"}, {"id": b"user:other"})]
    acls = {b"/%d" % number: acl for number, acl in enumerate(similar)}
    tree = to_tree(state_after(*(files.create(path, acl=acl) for path, acl in acls.items())))
    assert read_snapshot(to_snapshot(tree, 9))[0].acls == tree.acls == Tree().acls | acls


def test_a_name_that_only_begins_like_a_reserved_one_is_ordinary():
    assert len({state_after(files.create(b"/zookeeper2", data)).digest() for data in (b"x", b"y")}) == 2
    state = state_after(files.create(CONFIG + b"2", b"kept"))
    assert b"kept" in b"".join(to_snapshot(to_tree(state), 9))
