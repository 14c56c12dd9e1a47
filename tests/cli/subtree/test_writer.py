"""The writer makes each write once, and stops at the changes of other clients."""

from collections import Counter
from functools import partial
from unittest.mock import Mock

import pytest
from kazoo.exceptions import BadVersionError, ConnectionDropped, NoAuthError, NoNodeError, QuotaExceededError
from kazoo.handlers.threading import KazooTimeoutError

from tests.cli.in_memory import ALWAYS, WRITES
from tests.cli.scene import acl
from znoded.cli.connection.kazoo_errors import RequestFailed
from znoded.cli.connection.repeats import MAX_REPEATS, BatchSize
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree import writer as writer_module
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.cli.subtree.writer import ConcurrentChange, Writer
from znoded.cli.subtree.writes import REFUSALS, Action, Plan, Write
from znoded.jute.ops import Op

#: The size of a create request with the open ACL, without its path and value.
CREATE_BYTES = 47


def write(action, path, value="", entries="all", kind=None, **fields):
    skips = (NoNodeError,) if kind is not None and action is not Action.CREATE else ()
    return Write(action, Znode(path, None, value.encode(), acl(entries), kind), **{"skips": skips} | fields)


create, delete, set_value = (partial(write, each) for each in (Action.CREATE, Action.DELETE, Action.SET_VALUE))


def set_acl(path, entries, kind=None):
    return write(Action.SET_ACL, path, "", entries, kind)


def steps(path, counter, wanted, kind=None):
    return [write(Action.STEP, path, kind=kind, numbers=range(counter, wanted))]


class Run:
    """Sends plans that expect the znodes as they were read. Its other attributes are those of the last writer."""

    def __init__(self, tree, paths=()):
        self.tree, self.expected = tree, {each.path: each.stat for each in tree.read(paths)}

    def run(self, writes, in_one_multi=False, **fields):
        self.writer = Writer(self.tree, Plan(tuple(writes), **{"expected": self.expected, "is_guarded": True} | fields))
        self.writer.run("writing", in_one_multi=in_one_multi)

    def __getattr__(self, name):
        return getattr(self.writer, name)


@pytest.fixture
def start(scene):
    """Returns a function that leaves just these znodes, and returns ann's `Run` that has read them."""
    with (connection := Connection(scene.hosts, "digest:ann:pw")).open() as client:

        def start(*paths):
            scene.server.clear_hooks()
            scene.delete(*scene.client.get_children("/"))
            scene.put(dict.fromkeys(paths, "old"))
            run = Run(LiveTree(connection, client), paths)
            scene.server.requests.clear()
            return run

        yield start


@pytest.fixture
def one_by_one(monkeypatch):
    monkeypatch.setattr(writer_module, "FIRST_BATCH_WRITES", 1)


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
        ([create("/z"), delete("/a"), create("/y")], WRITES, "value delete child", ""),
        ([delete("/a", kind=0)], WRITES, "value child", ""),
        ([set_value("/a")], WRITES, "value delete", "acl replace"),
        ([set_acl("/a", "ann")], Op.SET_ACL, "acl delete", "value replace"),
    ]:
        for name in f"{refused} {seen}".split():
            writer = start("/a")
            scene.server.before(op, others[name])
            stops(writer, own)
            assert writer.written == ({"/a"} if name in seen else set()), name


def test_a_znode_is_guarded_from_its_creation_on(scene, start, others, one_by_one):
    for name in "value", "acl":
        writer = start()
        scene.server.after(WRITES, others[name])
        stops(writer, [create("/a"), create("/a/b")])


def test_on_zookeeper_a_new_znode_is_read_before_its_acl_is_set(scene, others):
    scene.server.is_zookeeper = True
    with (connection := Connection(scene.hosts)).open() as client:
        writer = Run(LiveTree(connection, client))
        for name in "delete", "acl", "hide":
            scene.server.after(WRITES, others[name])
            stops(writer, [create("/a"), set_acl("/a", "ann")])
            scene.delete("/a")
        writer.run([create("/b"), create("/c"), set_acl("/b", "all:ra"), set_acl("/b", "ann")])
    assert scene.state() == {"/b": ("", "ann"), "/c": ""}
    assert {int.from_bytes(body[:4]) for body in scene.server.sent(Op.MULTI)} == {Op.CREATE}


def test_a_refused_acl_does_not_hide_those_that_were_set(scene, start):
    writer = start("/a", "/b", "/c", "/d")
    scene.server.before(Op.SET_ACL, NoAuthError, skip=1, times=2)
    with pytest.raises(RequestFailed) as failed:
        writer.run([set_acl(f"/{name}", "ann") for name in "abcd"])
    assert (failed.value.path, type(failed.value.error), writer.written) == ("/b", NoAuthError, {"/a", "/d"})


def test_a_refusal_is_not_forgotten_when_the_connection_is_lost_after_it(scene, start):
    writer = start("/a", "/b")
    scene.server.before(Op.SET_ACL, NoAuthError)
    scene.server.before(Op.SET_ACL, ConnectionDropped, skip=1)
    with pytest.raises(RequestFailed, match=r"^/a: permission denied"):
        writer.run([set_acl("/a", "ann"), set_acl("/b", "ann")])


def test_a_container_that_the_server_has_removed_counts_as_done(scene, start, others):
    for op in Op.SYNC, WRITES:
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
        for op in WRITES, Op.SET_ACL:
            getattr(scene.server, when)(op, ConnectionDropped)
        writer.run(own)
        stat = scene.client.exists("/a")
        assert (scene.state(), stat and (stat.version, stat.aversion, stat.cversion)) == (expected, counts)
        assert writer.done == Counter(each.action for planned in own for each in planned.split())
        assert writer.written == {each.znode.path for each in own}


def test_the_rest_of_some_acls_and_steps_is_sent_again(scene, start, others):
    writer = start("/a", "/b")
    scene.server.before(Op.SET_ACL, ConnectionDropped, skip=1)
    scene.server.before(WRITES, others["child"])
    scene.server.before(WRITES, ConnectionDropped)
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
            scene.server.before(Op.SET_ACL if own.action is Action.SET_ACL else WRITES, action)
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
            getattr(scene.server, when)(WRITES, fault)
        stops(writer, map(action, paths))
        assert writer.done.total() == done


def test_it_gives_up_after_some_losses_and_the_writes_may_have_been_made(scene, start):
    writer = start()
    scene.server.before(WRITES, ConnectionDropped, times=MAX_REPEATS)
    writer.run([create("/a")])
    scene.server.before(WRITES, ConnectionDropped, times=MAX_REPEATS + 1)
    with pytest.raises(RequestFailed, match=r"^/b: "):
        writer.run([create("/b"), create("/c")])
    assert (scene.state(), writer.written) == ({"/a": ""}, {"/b", "/c"})


def test_batches_grow_and_in_one_multi_only_acls_are_split(scene, start):
    paths = [f"/{number}" for number in range(100)]
    start().run(map(create, paths))
    (writer := start(*paths)).run([*(set_acl(path, "ann") for path in paths[:34]), *map(delete, paths)], True)
    assert (len(scene.server.sent(Op.SYNC)), len(scene.server.sent(Op.MULTI)), writer.done.total()) == (3, 1, 134)
    for is_guarded, sizes in (True, [32, 64, 4]), (False, [2, 4, 8, 16, 32, 37]):
        start().run(map(create, paths), is_guarded=is_guarded)
        assert [body.count(b"/chroot/") for body in scene.server.sent(Op.MULTI)] == sizes


@pytest.mark.parametrize("limit_bytes", [1024, 2100, 5000])
def test_no_request_exceeds_the_servers_limit_and_a_single_write_may_fill_it(memory_network, limit_bytes):
    server = memory_network.start(**{"limits.frame_bytes": limit_bytes})
    long = "/" + "é" * 200
    with (connection := Connection(server.address)).open() as client:
        (writer := Run(LiveTree(connection, client))).run([create(long)])
        full = "v" * (limit_bytes - len("/full") - CREATE_BYTES)
        own = [create(f"/{number}", "v" * 400) for number in range(20)]
        own += [create("/full", full), *(create(f"/acl-{number}", "", "ann " * 7) for number in range(20))]
        writer.run([*own, *steps(long, 0, 20)])
        assert writer.done == {Action.CREATE: 41, Action.STEP: 20}
        assert max(map(len, server.sent(Op.MULTI))) > limit_bytes / 3
        too_large = [create("/full2", full * 3), create("/full2", full)]
        assert [each for each, _ in Writer(writer.tree, Plan((*own, *too_large[::-1]))).too_large()] == too_large


def test_one_lost_probe_does_not_lower_the_limit(scene, start):
    for losses, fits in (1, True), (2, False):
        writer = Writer(start().tree, Plan((create("/a", "v" * 2000),)))
        scene.server.before(Op.EXISTS, ConnectionDropped, times=losses)
        assert (writer.fits_one_multi(), writer.fits_one_multi()) == (fits, fits)


def test_a_written_znode_that_another_client_hides_is_not_written_again(scene, start, others, one_by_one):
    writer = start("/a")
    scene.server.after(WRITES, others["hide"])
    stops(writer, [set_value("/a"), create("/a/b")])


# ---- plans whose writes are independent

INDEPENDENT = {"expected": {}, "is_guarded": False}


def deletions(*paths):
    return [delete(path, skips=(*REFUSALS, BadVersionError)) for path in paths]


def test_each_write_of_a_failed_transaction_gets_its_own_answer(scene, start, others):
    for fault in others["child"], QuotaExceededError:
        writer = start("/1", "/a", "/z")
        scene.server.before(Op.MULTI, fault)
        writer.run(deletions("/1", "/a", "/z", "/gone"), **INDEPENDENT)
        skipped = ["/a", "/gone"] if fault is others["child"] else ["/gone"]
        assert (list(writer.skipped), writer.written) == (skipped, {"/1", "/a", "/z"}.difference(skipped))
    writer = start("/1", "/a", "/z")
    scene.server.before(WRITES, QuotaExceededError, containing="/chroot/a", times=ALWAYS)
    with pytest.raises(RequestFailed, match=r"^/a: "):
        writer.run(deletions("/1", "/a", "/z"), **INDEPENDENT)
    assert writer.written == {"/1", "/z"}


def test_what_another_client_deletes_is_not_reported_as_changed_even_if_the_request_is_lost(scene, start, others):
    for faults in [others["delete"]], [others["delete"], ConnectionDropped]:
        for fields in INDEPENDENT, {"is_guarded": False}:
            writer = start("/1", "/a", "/z")
            for fault in faults:
                scene.server.before(Op.MULTI, fault)
            writer.run(deletions("/1", "/a", "/z"), **fields)
            assert (writer.changed, writer.written, list(writer.skipped)) == ({"/1", "/z"}, {"/1", "/z"}, ["/a"])


def test_a_znode_that_is_created_again_after_a_lost_answer_stays(scene, start):
    writer = start("/1", "/z", "/a")
    scene.server.after(Op.MULTI, lambda: scene.put({"/a": "theirs"}))
    scene.server.after(Op.MULTI, ConnectionDropped)
    writer.run(deletions("/1", "/a", "/z"), **INDEPENDENT)
    assert (writer.changed, scene.state()) == ({"/1", "/a", "/z"}, {"/a": "theirs"})


def test_a_plan_without_repeats_stops_at_a_lost_connection(scene, start):
    writer = start("/a")
    scene.server.before(Op.DELETE, ConnectionDropped)
    with pytest.raises(RequestFailed) as raised:
        writer.run(deletions("/a"), repeats=0, **INDEPENDENT)
    assert raised.value.is_in_doubt
    assert (writer.written, scene.state(), scene.server.sent(Op.SYNC)) == ({"/a"}, {"/a": "old"}, [])


def test_a_loss_after_progress_does_not_count(scene, start):
    paths = [f"/{number:02}" for number in range(31)]
    writer = start(*paths)
    for path in paths[15:]:  # the fifth batch
        scene.server.before(Op.SET_ACL, ConnectionDropped, containing=path)
    writer.run([set_acl(path, "all:r") for path in paths], is_guarded=False, expected={})
    assert writer.changed == set(paths)


def test_an_interrupt_waits_only_briefly_for_a_silent_server(scene, start, monkeypatch):
    writer, silent = start("/a"), Mock(**{"get.side_effect": KazooTimeoutError})
    monkeypatch.setattr(writer.tree.client, "sync_async", lambda _path: silent)
    scene.server.after(Op.DELETE, KeyboardInterrupt)
    with pytest.raises(KeyboardInterrupt):
        writer.run([delete("/a")], is_guarded=False, expected={})
    assert (silent.get.call_args.kwargs, writer.changed, writer.written) == ({"timeout": 1}, set(), {"/a"})


@pytest.mark.parametrize(("round_trip_ms", "largest"), [(0, 128), (1, 128), (3, 200), (10, 500), (300, 500)])
def test_a_transaction_grows_until_it_takes_about_one_round_trip_to_apply(memory_network, round_trip_ms, largest):
    pace = BatchSize(1, timeout_s=10)
    for number in range(12):
        memory_network.clock.now_ms += round_trip_ms + number * (number > 1)
        pace.adjust()
    assert pace.size == pytest.approx(largest, abs=1)
