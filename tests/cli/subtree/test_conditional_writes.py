"""The writer makes each write once, and stops at the changes of other clients."""

from collections import Counter
from functools import partial

import pytest
from kazoo.exceptions import ConnectionDropped, NoAuthError

from tests.cli.scene import acl
from znoded.cli.connection.repeats import MAX_REPEATS
from znoded.cli.connection.zk_client import Connection, RequestFailed
from znoded.cli.subtree.conditional_writes import Action, ConcurrentChange, Write, Writer, steps
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.jute.ops import Op


def write(action, path, value="", entries="all", kind=None):
    return Write(action, Znode(path, None, value.encode(), acl(entries), kind))


create, delete, set_value = (partial(write, each) for each in (Action.CREATE, Action.DELETE, Action.SET_VALUE))


def set_acl(path, entries, kind=None):
    return write(Action.SET_ACL, path, "", entries, kind)


@pytest.fixture
def start(scene):
    """Returns a function that leaves just these znodes, and returns ann's writer that has read them."""
    with (connection := Connection(scene.hosts, "digest:ann:pw")).open() as client:

        def start(*paths):
            scene.delete(*scene.client.get_children("/"))
            scene.put(dict.fromkeys(paths, "old"))
            tree = LiveTree(connection, client)
            writer = Writer(tree, {each.path: each.stat for each in tree.read(paths)})
            scene.server.clear_hooks()
            scene.server.requests.clear()
            return writer

        yield start


@pytest.fixture
def others(scene):
    """What another client may do to /a."""
    return {
        "value": lambda: scene.put({"/a": "theirs"}),
        "acl": lambda: scene.client.set_acls("/a", acl("all bob")),
        "hide": lambda: scene.client.set_acls("/a", acl("all:cdwa")),
        "delete": lambda: scene.delete("/a"),
        "replace": lambda: (scene.delete("/a"), scene.put({"/a": "old"})),
        "child": lambda: scene.put({"/a/b": ""}),
    }


def stops(writer, writes, path="/a"):
    with pytest.raises(ConcurrentChange, match=f"^{path} "):
        writer.run(writes)


def test_nothing_is_written_after_a_change_since_the_read(scene, start, others):
    for own in delete("/a"), set_value("/a"), set_acl("/a", "ann"), create("/a/b", kind=0), *steps("/a", 0, 1):
        for name in "value", "acl", "hide", "delete", "replace":
            writer = start("/a")
            others[name]()
            revision = scene.revision
            stops(writer, [own])
            assert (scene.revision, writer.written, writer.done) == (revision, set(), {})
            assert scene.server.sent(Op.SYNC), "a follower may be behind"


def test_a_change_after_the_check_is_refused_by_the_server_or_seen_in_the_answer(scene, start, others):
    for own, op, refused, seen in [
        ([create("/z"), delete("/a"), create("/y")], Op.MULTI, "value delete child", ""),
        ([delete("/a", kind=0)], Op.MULTI, "value child", ""),
        ([set_value("/a")], Op.MULTI, "value delete", "acl replace"),
        ([set_acl("/a", "ann")], Op.SET_ACL, "acl delete", "value replace"),
    ]:
        for name in f"{refused} {seen}".split():
            writer = start("/a")
            scene.server.before(op, others[name])
            stops(writer, own)
            assert writer.written == ({"/a"} if name in seen else set()), name


def test_a_znode_is_guarded_from_its_creation_on(scene, start, others):
    for name in "value", "acl":
        (writer := start()).run([create("/a")])
        others[name]()
        stops(writer, [create("/a/b")])


def test_on_zookeeper_a_new_znode_is_read_before_its_acl_is_set(scene, others):
    scene.server.is_zookeeper = True
    with (connection := Connection(scene.hosts)).open() as client:
        for name in "delete", "acl", "hide":
            (writer := Writer(LiveTree(connection, client), {})).run([create("/a")])
            others[name]()
            stops(writer, [set_acl("/a", "ann")])
            scene.delete("/a")
        writer.run([create("/b"), set_acl("/b", "all:ra"), set_acl("/b", "ann")])
    assert scene.state() == {"/b": ("", "ann")}
    assert {int.from_bytes(body[:4]) for body in scene.server.sent(Op.MULTI)} == {Op.CREATE}


def test_a_refused_acl_does_not_hide_those_that_were_set(scene, start):
    writer = start("/a", "/b", "/c", "/d")
    scene.server.before(Op.SET_ACL, NoAuthError, skip=1, times=2)
    with pytest.raises(RequestFailed) as failed:
        writer.run([set_acl(f"/{name}", "ann") for name in "abcd"])
    assert (failed.value.path, type(failed.value.error), writer.written) == ("/b", NoAuthError, {"/a", "/d"})


def test_a_container_that_the_server_has_removed_counts_as_done(scene, start, others):
    for op in Op.SYNC, Op.MULTI:
        for own in [delete("/a", kind=0)], [*steps("/a", 0, 2, kind=5000), set_acl("/a", "ann", kind=5000)]:
            writer = start("/a")
            scene.server.before(op, others["delete"])
            writer.run([create("/z"), *own])
            assert (scene.state(), writer.written) == ({"/z": ""}, {"/z"})


@pytest.mark.parametrize("when", ["before", "after"])
def test_a_write_whose_request_or_answer_is_lost_is_made_once(scene, start, when):
    for own, expected, counts in [
        ([delete("/a")], {}, None),
        ([set_value("/a", "new")], {"/a": "new"}, (1, 0, 0)),
        ([set_value("/a", "old"), set_acl("/a", "all")], {"/a": "old"}, (1, 1, 0)),
        ([create("/a/b", "1", "bob all:r")], {"/a": "old", "/a/b": ("1", "bob all:r")}, (0, 0, 1)),
        ([create("/a/b", "1", "bob"), *steps("/a", 1, 3)], {"/a": "old", "/a/b": ("1", "bob")}, (0, 0, 5)),
        ([set_acl("/a", "all:a"), set_acl("/a", "bob")], {"/a": ("old", "bob")}, (0, 2, 0)),
    ]:
        writer = start("/a")
        for op in Op.MULTI, Op.SET_ACL:
            getattr(scene.server, when)(op, ConnectionDropped)
        writer.run(own)
        stat = scene.client.exists("/a")
        assert (scene.state(), stat and (stat.version, stat.aversion, stat.cversion)) == (expected, counts)
        assert writer.done == Counter(each.action for each in own)
        assert writer.written == {each.znode.path for each in own}


def test_the_rest_of_some_acls_and_steps_is_sent_again(scene, start, others):
    writer = start("/a", "/b")
    scene.server.before(Op.SET_ACL, ConnectionDropped, skip=1)
    scene.server.before(Op.MULTI, others["child"])
    scene.server.before(Op.MULTI, ConnectionDropped)
    writer.run([set_acl("/a", "ann"), set_acl("/b", "ann"), *steps("/a", 0, 3), set_value("/b", "new")])
    assert (scene.state(), scene.counter("/a")) == ({"/a": ("old", "ann"), "/a/b": "", "/b": ("new", "ann")}, 3)


def test_another_clients_write_is_not_taken_for_a_lost_one(scene, start, others):
    for own, theirs in [
        (create("/b", "1"), lambda: scene.put({"/b": "2"})),
        (create("/b", "1"), lambda: scene.put({"/b": ("1", "ann")})),
        (create("/b", "1"), lambda: [scene.put({"/b": "1"}) for _ in range(2)]),
        (create("/b", "1"), lambda: scene.client.create("/b", b"1", ephemeral=True)),
        *((set_value("/a", "new"), others[name]) for name in ("value", "delete", "hide")),
        (set_acl("/a", "ann"), others["acl"]),
    ]:
        writer = start("/a")
        for action in theirs, ConnectionDropped:
            scene.server.before(Op.SET_ACL if own.action is Action.SET_ACL else Op.MULTI, action)
        stops(writer, [own], own.znode.path)
        assert writer.written == set()


def test_of_a_transaction_that_seems_half_applied_the_smaller_part_is_another_clients(scene, start, others):
    for when, action, names, done in (
        ("before", delete, "bac", 0),
        ("before", delete, "ba", 0),
        ("after", create, "bac", 2),
    ):
        paths = [f"/{name}" for name in names]
        writer = start(*paths * (action is delete))
        for fault in others["delete"], ConnectionDropped:
            getattr(scene.server, when)(Op.MULTI, fault)
        stops(writer, map(action, paths))
        assert writer.done.total() == done


def test_it_gives_up_after_some_losses_and_the_writes_may_have_been_made(scene, start):
    writer = start()
    scene.server.before(Op.MULTI, ConnectionDropped, times=MAX_REPEATS)
    writer.run([create("/a")])
    scene.server.before(Op.MULTI, ConnectionDropped, times=MAX_REPEATS + 1)
    with pytest.raises(RequestFailed, match=r"^/b: "):
        writer.run([create("/b"), create("/c")])
    assert (scene.state(), writer.written) == ({"/a": ""}, {"/a", "/b", "/c"})


def test_batches_grow_and_without_a_limit_only_acls_are_split(scene, start):
    paths = [f"/{number}" for number in range(100)]
    (writer := start()).run(map(create, paths), (sizes := []).append)
    writer.run([*(set_acl(path, "ann") for path in paths[:34]), *map(delete, paths)], sizes.append, None)
    assert sizes == [32, 64, 4, 32, 2, 100]
    assert len(scene.server.sent(Op.MULTI)[-1]) == writer.request_bytes(map(delete, paths))


def test_no_request_exceeds_the_limit_of_bytes(scene, start):
    long = "/" + "é" * 200
    for own in (
        [create(f"/{number}", "v" * 700) for number in range(6)],
        [create(f"/{number}", "", "ann " * 14) for number in range(6)],
        list(steps(long, 0, 6)),
    ):
        start(long).run(own, (sizes := []).append, 2100)
        assert (sizes, max(map(len, scene.server.sent(Op.MULTI))) <= 2100) == ([2, 2, 2], True)


def test_a_written_znode_that_another_client_hides_is_not_written_again(start, others):
    (writer := start("/a")).run([set_value("/a")])
    others["hide"]()
    stops(writer, [create("/a/b")])
