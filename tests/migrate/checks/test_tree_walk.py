"""Reading an old server's tree through its client port: the result, the pace, and every way in which it ends."""

from copy import deepcopy

import pytest

from tests.jute.factory import frame, i4, i8
from tests.migrate import zookeeper_files as files
from tests.migrate.checks.client_port import OldServer
from tests.migrate.checks.states import SECRET_ACL, state_after
from tests.support.naming import Naming
from tests.tree.world import only, world
from znoded.jute.errors import ErrorCode
from znoded.jute.frames import FrameSplitter
from znoded.jute.ops import Op
from znoded.jute.records import Acl
from znoded.migrate.checks.behaviour import Behaviour
from znoded.migrate.checks.tree_walk import TreeWalk
from znoded.migrate.files.convert import to_tree
from znoded.tree.acl import OPEN_ACL
from znoded.tree.reconfig import CONFIG
from znoded.tree.znode import data_of, stat_of

HISTORY = [
    *(files.create(path, b"data") for path in (b"/a", b"/a/b", b"/c")),
    *(files.create(path, b"hidden", acl=SECRET_ACL) for path in (b"/secret", b"/secret2")),
    files.create(b"/shared", acl=SECRET_ACL + world(1)),
]
STATE = state_after(*HISTORY)
TREE = to_tree(deepcopy(STATE))


def begun(server, state=STATE, number=11):
    """A walk that has its session."""
    walk = TreeWalk(number, to_tree(deepcopy(state)), state.zxid)
    walk.opened()
    welcome = server(walk.take_output())
    walk.received(welcome[:9])
    assert (walk.take_output(), walk.has_access) == (b"", False)
    walk.received(welcome[9:])
    return walk


def finished(walk, server):
    while output := walk.take_output():
        for reply in FrameSplitter(1 << 30).feed(server(output)):
            walk.received(frame(reply))
    assert (walk.has_ended, server.sessions) == (True, 0)
    return walk


def walked(server, *arguments):
    return finished(begun(server, *arguments), server)


def test_an_equal_tree_is_read_once_after_a_sync_but_for_the_configuration():
    walk = walked(server := OldServer(STATE))
    assert (walk.problem, walk.zxid, walk.unreadable, walk.unread, walk.has_access) == ("", 6, 2, 0, True)
    assert (walk.their_tree().nodes, walk.their_tree().acls) == (TREE.nodes, TREE.acls)
    reads = [(op, path) for op in (Op.GET_DATA, Op.GET_ACL) for path in TREE.nodes if path != CONFIG]
    assert server.requests[0] == (Op.SYNC, b"/")
    assert sorted(server.requests[1:]) == sorted([*reads, (Op.EXISTS, b"/secret"), (Op.EXISTS, b"/secret2")])


def test_the_result_is_the_servers_tree_with_only_the_stat_of_what_needs_a_login():
    changes = files.delete(b"/a/b"), files.create(b"/a/new", b"n"), files.set_data(b"/c", b"", 1)
    hidden = files.set_data(b"/secret", b"other", 1), files.create(b"/secret3", b"x", acl=SECRET_ACL)
    walk = walked(server := OldServer(state_after(*HISTORY, *changes, *hidden)))
    theirs = walk.their_tree().nodes
    for path, data in ((b"/secret", b"hidden"), (b"/secret3", b"")):
        node = theirs.pop(path)
        assert (data_of(node), stat_of(node), len(node)) == (data, stat_of(server.tree.nodes.pop(path)), 72 + len(data))
    assert (theirs, walk.zxid, walk.unreadable) == (server.tree.nodes, 11, 3)
    assert {path for op, path in server.requests if op == Op.GET_CHILDREN} == {b"/", b"/a", b"/c", b"/secret"}


def test_a_znode_is_gone_only_if_the_read_of_its_data_or_stat_says_so():
    server = OldServer(STATE)
    server.errors = dict.fromkeys(
        [(Op.GET_DATA, b"/c"), (Op.EXISTS, b"/secret"), (Op.GET_ACL, b"/a")], ErrorCode.NO_NODE
    )
    server.errors[Op.EXISTS, b"/secret2"] = ErrorCode.NO_AUTH
    walk = walked(server)
    assert (TREE.nodes.keys() - walk.their_tree().nodes.keys(), walk.unreadable) == ({b"/c", b"/secret"}, 2)


def test_an_acl_is_taken_only_from_the_same_znode_under_the_same_aversion():
    changes = files.set_acl(b"/a/b", world(3), 1), files.delete(b"/c"), files.create(b"/c", acl=world(5))
    server = OldServer(state_after(*HISTORY, *changes), redacts=False)
    server.state.acls |= {b"/a": world(7), b"/secret": ()}
    del server.state.acls[b"/secret2"]
    walk = walked(server)
    assert walk.their_tree().acls == TREE.acls | {b"/a": world(7), b"/secret": OPEN_ACL, b"/secret2": OPEN_ACL}
    assert walk.behaviour() == Behaviour(requires_login=False)


@pytest.mark.parametrize(
    "entry",
    [
        (15, b"digest", b"user:hash"),
        (31, b"sasl", b"user:hash"),
        (31, b"digest", b"x:hash"),
        (31, b"digest", b"user:y"),
    ],
)
def test_a_difference_in_any_part_of_an_acl_is_found(entry):
    server = OldServer(deepcopy(STATE), redacts=False)
    server.state.acls[b"/shared"] = acl = (Acl(*entry), *world(1))
    assert walked(server).their_tree().acls[b"/shared"] == acl


def test_an_acl_with_its_hashes_shown_is_the_same_acl():
    assert walked(OldServer(STATE, skips_acls=True, redacts=False)).behaviour().skips_acls


def test_a_child_that_its_parent_does_not_list_is_missing_and_the_clusters_tree_is_not_changed():
    server, ours = OldServer(STATE), to_tree(deepcopy(STATE))
    del server.state.children[b"/"][b"/c"], server.state.acls[b"/shared"]
    walk = TreeWalk(11, ours, STATE.zxid)
    walk.opened()
    assert TREE.nodes.keys() - finished(walk, server).their_tree().nodes.keys() == {b"/c"}
    assert (ours.nodes, ours.acls) == (TREE.nodes, TREE.acls)


def test_a_server_skips_acls_if_it_shows_what_nobody_may_read_without_a_login():
    assert walked(OldServer(STATE)).behaviour() == Behaviour(requires_login=False, skips_acls=False)
    for acl, skips in {
        SECRET_ACL: True,
        world(30): True,
        SECRET_ACL + world(1): None,
        only(b"ip", b"::1"): None,
    }.items():
        state = state_after(files.create(b"/public", acl=world(1)), files.create(b"/a", acl=acl))
        assert walked(OldServer(state, skips_acls=True), state).behaviour().skips_acls is skips, acl


def test_a_walk_that_cannot_go_on_closes_its_session_and_names_the_first_cause():
    behind = OldServer(state_after(*HISTORY[:4]))
    behind.errors = {(Op.GET_DATA, b"/a"): ErrorCode.SYSTEM_ERROR}
    for server, number, *expected in [
        (OldServer(STATE, 200), 256 + 200, "", True, False),
        (OldServer(STATE, 12), 11, Naming(), False, None),
        (OldServer(STATE, error=ErrorCode.SESSION_CLOSED_REQUIRE_AUTH), 11, Naming("login"), False, True),
        (OldServer(STATE, error=-7), 11, Naming(-7), True, None),
        (behind, 11, Naming("0x4"), True, False),
    ]:
        walk = walked(server, STATE, number)
        walk.end("the connection was closed")
        assert [walk.problem, walk.has_access, walk.behaviour().requires_login] == expected


@pytest.mark.parametrize("bodies", [[i4(0), i4(0) + bytes(67)], [i4(ErrorCode.NO_NODE)] * 30])
def test_a_reply_without_a_stat_or_without_a_request_ends_the_walk(bodies):
    walk = begun(OldServer(STATE))
    walk.received(b"".join(frame(i4(1), i8(6), body) for body in bodies))
    assert (walk.has_ended, walk.problem) == (True, Naming("protocol"))


def test_a_walk_ends_after_unbroken_silence():
    walk = begun(OldServer(STATE))
    for _ in range(2):
        walk.received(b"\0")
        walk.tick(400, 700)
        walk.tick(300, 700)
    assert not walk.has_ended
    walk.tick(1, 700)
    assert (walk.has_ended, walk.problem) == (True, Naming(700))


@pytest.mark.parametrize(
    ("count", "size_bytes", "age_ms", "window", "unread"),
    [(120, 0, 180_000, 200, 0), (120, 0, 180_001, 200, 24), (7, 400_000, 0, 12, 0)],
)
def test_200_requests_or_a_megabyte_are_in_flight_for_up_to_three_minutes(count, size_bytes, age_ms, window, unread):
    state = state_after(*(files.create(b"/%d" % number, bytes(size_bytes)) for number in range(count)))
    walk = begun(server := OldServer(state), state)
    replies = server(walk.take_output())
    assert len(server.requests) == window
    walk.tick(age_ms // 2, age_ms)
    walk.tick(age_ms - age_ms // 2, age_ms)
    walk.received(replies)
    assert (finished(walk, server).unread, walk.problem) == (unread, "")
