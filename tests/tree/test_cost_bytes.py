"""The bytes that requests copy and hold, for the cases of `test_cost`.

Commands must stay within their estimated cost, since that is what delays them. Reads must stay within their reply.
"""

from __future__ import annotations

import random
from functools import partial

import pytest

from tests.jute.wire_records import MultiReadRequest
from tests.support.cost import measure, traced_memory
from tests.tree.cost_cases import BIG, CASES, FIRST_SESSION, USERS, Scene
from tests.tree.tables import state
from tests.tree.world import EPHEMERAL, TreeHarness, check, create, delete, set_data
from znoded.jute.ops import Op
from znoded.jute.records import Acl, PathWatchRequest
from znoded.proxy.copy import CopyDigest
from znoded.tree import acl, reads
from znoded.tree.commands import cached_identities, encode_identities
from znoded.tree.cost import CommandCosts
from znoded.tree.history.segment import LOOSE_TABLES
from znoded.tree.moves.znodes import purge
from znoded.tree.options import TreeOptions
from znoded.tree.tree import Tree
from znoded.zab_raft.storage.checkpoint import Checkpoint

MIB = 1 << 20
REPETITIONS = 5
#: For tables that grow, whatever the request is.
SLACK_BYTES = 200_000
LOGINS = tuple((b"digest", b"login%d:hash" % n) for n in range(200))


def large_value(root, size):
    root.set(BIG, bytes(MIB))
    return BIG


def long_path(root, size):
    return root.create(BIG + b"/" + b"p" * 20_000)


def long_acl(root, size):
    others = ((b"digest", b"%0200d:hash" % n) for n in range(250))
    return root.create(BIG + b"/guarded", acl=tuple(Acl(31, *each) for each in (*others, USERS[-1])))


def many_logins(root, size):
    return root.create(BIG + b"/guarded", acl=tuple(Acl(31, *each) for each in (*LOGINS[-4:], USERS[-1])))


def scene_of(shape):
    scene = Scene(shape, 1)
    if shape is many_logins:
        scene.user.identities += LOGINS[:40]
    return scene


def paid_bytes(case, shape):
    """The estimated cost of a case's commands, and its other requests and its replies."""
    scene = scene_of(shape)
    costs, apply, paid = CommandCosts(scene.raw), scene.apply, []
    scene.apply = lambda command: paid.append(costs.of(command)) or apply(command)
    once_bytes = len(scene.raw.nodes[scene.here])  # for a txn of ZooKeeper's, which comes without a command
    case(scene, REPETITIONS)
    return (sum(paid) or once_bytes) + scene.other_bytes + scene.answer_bytes


#: A path is copied by each table and rule that looks at it, and also by the client of these tests.
@pytest.mark.tier("units")
@pytest.mark.tier("test", only=["large_value-2"])
@pytest.mark.parametrize(("shape", "copies"), [(large_value, 2), (long_path, 30), (long_acl, 8), (many_logins, 30)])
def test_no_request_copies_or_holds_more_than_it_pays_for(shape, copies):
    beyond = {}
    for name, case in CASES.items():
        paid, cost = paid_bytes(case, shape), measure(partial(case, scene_of(shape), REPETITIONS))
        if cost.copied_bytes > copies * paid + SLACK_BYTES or cost.peak_bytes > min(copies, 8) * paid + SLACK_BYTES:
            beyond[name] = paid, cost
    assert beyond == {}


@pytest.mark.parametrize("entries", [2, 5, 300])
@pytest.mark.parametrize("scheme", [b"digest", b"ip"])
def test_a_denied_read_takes_no_step_for_each_login(tree, client, scheme, entries):
    ids = (b"other%d:hash" % n if scheme == b"digest" else b"10.0.%d.%d" % divmod(n, 99) for n in range(entries))
    client.create(b"/a", acl=tuple(Acl(31, scheme, each) for each in ids))
    request = MultiReadRequest(((Op.GET_DATA, PathWatchRequest(b"/a", False)),) * 200).encode()

    def steps(logins):
        identities = cached_identities(encode_identities(client.identities + LOGINS[:logins]))
        return measure(partial(reads.multi_read, tree.raw, request, identities, MIB)).steps

    steps(0)  # builds the ACL's index
    assert steps(200) < 1.5 * steps(5)


def test_many_identities_have_the_rights_that_each_of_them_has():
    chance = random.Random(1)
    names = [*LOGINS[:12], (b"ip", b"10.0.0.1"), (b"ip", b"10.1.0.1"), (b"sasl", b"ops"), (b"sasl", b"super")]
    entries = [Acl(1 << bit, *name) for name in (*names, (b"ip", b"10.0.0.0/16")) for bit in range(3)]
    for _ in range(200):
        plain = tuple(chance.sample(entries, chance.randint(1, 12)))
        indexed = acl.indexed(plain)
        for identities in (tuple(chance.sample(names, chance.randint(5, 9))) for _ in range(3)):
            many = acl.indexed_identities(identities)
            for perm in 1, 2, 4:
                assert acl.allowed(indexed, perm, many) == acl.allowed(plain, perm, identities)


@pytest.mark.tier("ci")
def test_caches_keep_few_long_identities(tree):
    client = tree.session()
    client.create(b"/a", acl=(Acl(31, b"ip", b"127.0.0.1"),))
    address = client.identities

    def write():
        for n in range(600):
            client.identities = (*address, (b"digest", b"%08000d:hash" % n))
            client.set(b"/a")
            tree.log.clear()

    assert measure(write).peak_bytes < 3 * MIB


# ---- freeing memory

VALUE_BYTES, COUNT = 300_000, 120
PATHS = [b"/t/%03d" % n for n in range(COUNT)]
CHILDREN = [path + b"/child" for path in PATHS]


def by_multi(tree, client):
    client.multi(*map(delete, PATHS))


def by_multi_with_children(tree, client):
    client.multi(*map(delete, CHILDREN + PATHS))


def by_failing_multi_first(tree, client):
    client.multi_errors(*map(delete, CHILDREN + PATHS), check(b"/missing"))
    assert not tree.raw.dirty.nodes.keys() & PATHS, "the checkpoint would store them all again"
    by_multi_with_children(tree, client)


def by_overwriting(tree, client):
    client.multi(*map(set_data, PATHS))


def by_close(tree, client):
    client.close()


def by_expiry(tree, client):
    tree.expire(client)


def by_sweep(tree, client):
    for path in PATHS:
        tree.sweep(path, tree.stat(path).mzxid, tree.stat(path).pzxid)


def by_purge(tree, client):
    tree.raw.zxid += 1
    purge(tree.raw, b"t", CHILDREN + PATHS)


WITH_CHILDREN = by_multi_with_children, by_failing_multi_first, by_purge


def filled(way, history_bytes):
    tree = TreeHarness(TreeOptions(history_bytes=history_bytes, history_memory_bytes=2 * MIB, capacity_bytes=40 * MIB))
    client = tree.session(FIRST_SESSION)
    client.create(b"/t")
    for path in PATHS:
        if way is by_sweep:
            client.create_ttl(path, 1)
        else:
            client.create(path, flags=EPHEMERAL if way in (by_close, by_expiry) else 0)
        if way in WITH_CHILDREN:
            client.create(path + b"/child")
        client.set(path, bytes(VALUE_BYTES))
        tree.log.clear()
    return tree, client


@pytest.mark.tier("units")
@pytest.mark.parametrize("history_bytes", [8 * MIB, 64 * MIB], ids=["beyond the history", "within it"])
@pytest.mark.parametrize("way", [by_multi, by_overwriting, by_close, by_expiry, by_sweep, *WITH_CHILDREN])
@pytest.mark.no_cover
def test_emptying_the_tree_and_storing_that_takes_little_memory(tmp_path, way, history_bytes):
    store = Checkpoint(str(tmp_path), loose_tables=LOOSE_TABLES)

    def checkpoint():
        store.write(raw.take_changes(), raw.zxid, 1)
        raw.history.log.stored()

    with traced_memory():
        tree, client = filled(way, history_bytes)
        raw, before = tree.raw, tree.raw.zxid
        raw.history.log.read_stored = store.get
        checkpoint()
        cost = measure(lambda: (way(tree, client), store.digest({b"nodes": raw.dirty.nodes}, before), checkpoint()))
    assert raw.keyspace_bytes < VALUE_BYTES
    assert cost.peak_bytes < COUNT * VALUE_BYTES / 4

    loaded = Tree(raw.options, read_stored=store.get)
    with store.reading() as read:
        loaded.load(read)
    assert state(loaded, raw.zxid) == state(raw, raw.zxid)
    if history_bytes > COUNT * VALUE_BYTES and way is not by_purge:
        assert all(len(loaded.history.node_at(path, before).node) > VALUE_BYTES for path in PATHS)
    store.close()


def test_a_proxy_keeps_no_old_copy_of_large_parents():
    with traced_memory():
        tree, client = filled(by_multi, MIB)
        digest = CopyDigest()
        digest.update(tree.raw)
        cost = measure(lambda: (client.multi(*map(create, CHILDREN)), digest.update(tree.raw)))
    assert cost.peak_bytes < COUNT * VALUE_BYTES / 4
    assert all(tree.stat(path).num_children == 1 for path in PATHS)


@pytest.mark.tier("units")
@pytest.mark.no_cover
def test_the_end_of_a_session_with_many_small_ephemerals_takes_less_than_they_were_counted_as():
    count = 6000
    with traced_memory():
        tree = TreeHarness(TreeOptions(history_memory_bytes=MIB, capacity_bytes=64 * MIB))
        client = tree.session()
        client.multi(*(create(b"/%d" % n, flags=EPHEMERAL) for n in range(count)))
        tree.events()
        tree.raw.take_changes()
        tree.raw.history.log.stored()
        assert measure(client.close).peak_bytes < 250 * count
    assert tree.children(b"/") == [b"/zookeeper"]


def refused_deletes(client, paths):
    client.multi_errors(*map(delete, paths), check(b"/missing"))
    assert client.tree.raw.unstored_bytes == 0


def deletes(client, paths):
    client.multi(*map(delete, paths))
    assert client.tree.raw.unstored_bytes > COUNT * 60_000


@pytest.mark.parametrize("act", [refused_deletes, deletes, lambda client, paths: client.close()])
def test_deleting_copies_no_large_acl(tree, client, act):
    raw, acls = tree.raw, {b"/%d" % n: (Acl(1, b"digest", b"%060000d:hash" % n),) for n in range(COUNT)}
    for path, each in acls.items():
        client.create(path, flags=EPHEMERAL, acl=each)
    raw.take_changes()
    before = raw.zxid
    assert measure(lambda: (act(client, acls), raw.history.log.pack_if_long())).peak_bytes < COUNT * 60_000 / 4
    assert {path: raw.history.node_at(path, before).acl for path in acls} == acls


def test_a_refused_multi_leaves_no_large_parent_to_wait_for_the_checkpoint(tree, client):
    client.set(b"/", bytes(VALUE_BYTES))
    tree.raw.take_changes()
    client.multi_errors(create(b"/a"), set_data(b"/"), check(b"/missing"))
    assert (tree.raw.unstored_bytes, tree.stat(b"/").num_children) == (0, 1)


@pytest.mark.parametrize("value_bytes", [0, VALUE_BYTES])
def test_a_refused_multi_restores_children_in_the_same_order_whatever_their_size(tree, client, value_bytes):
    client.multi(create(b"/a", bytes(value_bytes)), create(b"/a/child"), create(b"/b"))
    before = dict(tree.raw.nodes)
    client.multi_errors(*map(delete, (b"/a/child", b"/b", b"/a", b"/missing")))
    assert (list(tree.raw.children[b"/"]), tree.raw.nodes) == ([b"/zookeeper", b"/a", b"/b"], before)
