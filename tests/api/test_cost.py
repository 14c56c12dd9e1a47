"""A small HTTP request cannot buy much work or memory: steps and copies between two yields, and peak allocation."""

from __future__ import annotations

from functools import partial

import pytest

from tests.admin.harness import Admin
from tests.api.harness import b64
from tests.api.metered import MeteredHarness, Socket
from tests.api.streams import MIB, events, leaders, watch
from znoded.admin.routes import changes
from znoded.api.schema import DOCUMENT, STREAMS
from znoded.api.transport.dispatch import BY_QUERY
from znoded.api.watches import feed, hits, replay
from znoded.daemon.admin_routes import ROUTES
from znoded.jute.ops import CreateFlags, Op, Perm
from znoded.jute.records import Acl, DeleteRequest, SetDataRequest
from znoded.net.reactor.scheduler import scheduler_of
from znoded.tree.history import history

VALUE = bytes(300_000)
ZNODES = 60
CALLS = 4
#: A request has one login. This one is as long as may be, and each connection has its own.
LOGIN = "u" * 8_000 + "%d:secret"
LONG_ACL = tuple(Acl(Perm.ALL, b"digest", b"user%d:hash" % number) for number in range(999))
ANYONE = Acl(Perm.ALL, b"world", b"anyone")
MAX_STEPS, MAX_COPIED_BYTES, MAX_PEAK_BYTES = 250_000, 80 * MIB, 48 * MIB

#: Each is a parent, the start of its children's names, their value and their ACL.
SHAPES = {
    "large values": ("/values", "", VALUE, (ANYONE,)),
    "long names": ("/names", "n" * len(VALUE), b"", (ANYONE,)),
    "deep paths": ("/d" * 500, "", b"", (ANYONE,)),
    "long ACLs": ("/acls", "", b"", (*LONG_ACL, ANYONE)),
    "denied": ("/denied", "", VALUE, LONG_ACL[:5]),
}


def calls(top, key, session, past):
    """Requests by their operation. `key` is a child of `top`, and `past` a revision before it last changed."""
    lock = {"session": session, "timeout_ms": 0}
    pages = [{"limit": 1000, **more} for more in ({}, {"keys_only": True}, {"revision": past})]
    return {
        "session_create": [("session/create", {})],
        "session_keepalive": [("session/keepalive", {"session": session})],
        "session_keepalives": [("session/keepalives", {"sessions": [session] * 10})],
        "session_close": [("session/close", {"session": session})],
        "get": [(f"get?key={key}", None), ("get", {"key": key, "revision": past})],
        "range": [("range", {"prefix": top, **page}) for page in pages],
        "list": [("list", {"key": top, **page}) for page in pages],
        "txn": [
            ("txn", {"then": [{"op": "get", "key": key}] * 13}),
            ("txn", {"compare": [{"target": "value", "key": key, "is": "=", "text": ""}] * 16}),
            (
                "txn",
                {"then": [{"op": "create", "key": f"{top}/x", "text": ""}, {"op": "delete", "key": f"{top}/x"}] * 8},
            ),
        ],
        "delete": [("delete", {"key": f"{top}/missing"})],
        "lock_acquire": [("lock/acquire", {"lock": top, **lock})],
        "election_campaign": [("election/campaign", {"election": top, **lock})],
        "lock_release": [("lock/release", {"session": session, "lock": top, "token": 1})],
        "lock_info": [("lock/info", {"lock": top})],
        "fence_check": [("fence/check", {"lock": top, "token": 1})],
        "watch": [(f"watch?prefix={top}&after={past}", None)],
        "election_observe": [(f"election/observe?election={top}", None)],
        "openapi": [("openapi.json", None)],
    }


def admin_calls(top, key, past):
    """Queries by their route."""
    of_top = ("/znode/changes", "/znode/sizes", "/locks/history", "/ui/api/children", "/ui/api/lock")
    return {
        **dict.fromkeys(("/znode/children", "/znode/subtree"), f"path={top}&revision={past}"),
        **dict.fromkeys(("/znode", "/znode/history", "/ui/api/znode"), f"path={key}"),
        **dict.fromkeys(of_top, f"path={top}"),
        **dict.fromkeys(("/znode/revision", "/ui/api/locks", "/sessions"), ""),
    }


OPERATIONS, ADMIN_ROUTES = list(calls("", "", "", 0)), list(admin_calls("", "", 0))


@pytest.fixture(autouse=True)
def _one_stream_a_turn(monkeypatch):
    monkeypatch.setattr(feed, "TIME_SLICE_S", -1)


def filled(shape, count=ZNODES, **keys):
    """A member, a parent and its ephemeral children, which queue for a lock."""
    api, (top, name, value, acl) = MeteredHarness(**keys), SHAPES[shape]
    api.put(top, value)
    paths = [f"{top}/{name * bool(number)}a__lock__{number:010}" for number in range(count)]
    api.create(paths, value, acl, CreateFlags.EPHEMERAL)
    return api, top, paths


@pytest.fixture(scope="module", params=SHAPES)
def shaped(request):
    api, top, paths = filled(request.param)
    return api, top, paths[0], SHAPES[request.param][2]


@pytest.fixture
def scene(shaped):
    api, top, key, value = shaped
    past = api.member.tree.zxid
    api.write(Op.SET_DATA, SetDataRequest(key.encode(), value, -1).encode())
    api.settle()
    yield api, top, key, past
    while api.sockets:
        api.sockets.pop().client.drop()


def assert_bounded(cost):
    assert cost.steps < MAX_STEPS
    assert cost.copied_bytes < MAX_COPIED_BYTES
    assert cost.peak_bytes < MAX_PEAK_BYTES


def test_every_call_has_a_case():
    described = {
        each["operationId"].removesuffix(BY_QUERY) for path in DOCUMENT["paths"].values() for each in path.values()
    }
    assert described == {*OPERATIONS, "multiplex"}
    assert {each.path for each in ROUTES if each.method == "GET" and "/znode" in each.path} <= set(ADMIN_ROUTES)


@pytest.mark.tier("units")
@pytest.mark.parametrize("operation", OPERATIONS)
def test_a_call_alone(scene, operation):
    api, top, key, past = scene
    for request in calls(top, key, api.session(), past)[operation]:
        socket = Socket(api, api.dial())
        assert_bounded(api.cost(partial(socket.send, *request, LOGIN % 0)))
        assert socket.statuses[0] in (200, 403, 404, 408, 409)


@pytest.mark.tier("units")
@pytest.mark.parametrize("shaped", ["large values"], indirect=True)
@pytest.mark.parametrize("way", ["pipelined", "multiplexed"])
@pytest.mark.parametrize("operation", OPERATIONS)
def test_many_calls_on_one_connection(scene, operation, way):
    api, top, key, past = scene
    for request in calls(top, key, api.session(), past)[operation]:
        socket = Socket(api, api.dial())
        if way == "multiplexed":
            socket.multiplexed(LOGIN % 0)
        assert_bounded(api.cost(*[partial(socket.send, *request)] * CALLS))
        assert socket.received_bytes > len(VALUE) if operation in STREAMS else len(socket.statuses) == CALLS
        assert not {400, 429, 500} & set(socket.statuses)
        assert not socket.client.transport.aborted


@pytest.mark.tier("units")
@pytest.mark.parametrize("route", ADMIN_ROUTES)
def test_an_admin_route(scene, route):
    api, top, key, past = scene
    socket = admin_socket(api, Admin.of(api))
    assert_bounded(api.cost(partial(socket.send, f"{route}?{admin_calls(top, key, past)[route]}", None, LOGIN % 0)))
    assert socket.statuses[0] in (200, 403)


def admin_socket(api, admin, reads=True):
    client = admin.send("/healthz")
    api.settle()
    return Socket(api, client, reads)


def test_checking_a_value_takes_a_few_copies():
    api, request = MeteredHarness(), {"then": [{"op": "put", "key": "/a", "value": b64(3 * VALUE)}]}
    assert api.cost(partial(api.dial().send, "txn", request)).peak_bytes < 16 * MIB


@pytest.mark.tier("units")
@pytest.mark.parametrize("shape", ["large values", "long names", "deep paths"])
def test_a_recursive_delete(shape):
    api, top, _ = filled(shape, 40)
    assert_bounded(api.cost(partial(api.dial().send, "delete", {"key": top, "recursive": True})))
    assert top.encode() not in api.member.tree.nodes


# ---- many clients


@pytest.mark.tier("units")
@pytest.mark.parametrize("operation", ["get", "range", "list", "txn", "lock_info"])
def test_a_small_write_passes_the_large_calls_of_other_connections(operation):
    api, top, paths = filled("large values", 5)
    sockets = [Socket(api, api.dial()) for _ in range(16)]
    scheduler_of(api.clock).clock = lambda: sum(socket.received_bytes for socket in sockets) / MIB
    for socket in sockets:
        socket.send(*calls(top, paths[0], "", 0)[operation][0])
    bystander = api.dial()
    bystander.send("txn", {"then": [{"op": "put", "key": "/small", "text": ""}]})
    while not bystander.is_answered:
        api.turn()
        api.commit()
    assert sum(len(socket.statuses) for socket in sockets) < 12
    api.pass_time(3)
    assert [socket.statuses for socket in sockets] == [[200]] * len(sockets)


@pytest.mark.tier("units")
def test_gets_of_a_value_that_grows_before_they_are_applied():
    api = MeteredHarness()
    socket = Socket(api, api.dial()).multiplexed()
    socket.send("txn", {"then": [{"op": "put", "key": "/a", "value": b64(VALUE)}]})
    gets = partial(socket.send, "txn", {"then": [{"op": "get", "key": "/a"}] * 3})
    assert api.peak_bytes(*[gets] * 20) < 16 * MIB
    assert socket.statuses == [200] * 21


def test_the_writes_of_a_multiplexed_connection_keep_their_order():
    api, top, _ = filled("large values", 1)
    socket = Socket(api, api.dial()).multiplexed()
    socket.send("txn", {"then": [{"op": "get", "key": top}, {"op": "put", "key": "/a", "text": "first"}]})
    socket.send("txn", {"then": [{"op": "put", "key": "/a", "text": "last"}]})
    api.cost()
    assert api.done("get?key=/a")["item"]["text"] == "last"


def test_a_large_call_whose_client_does_not_read_ends_with_busy():
    api, top, _ = filled("large values", 1)
    socket = Socket(api, api.dial()).multiplexed()
    for _ in range(2):
        socket.send("txn", {"then": [{"op": "get", "key": top}]})
    api.settle()
    assert socket.statuses == [200]
    assert api.done("get", {"key": top})
    api.pass_time(11)
    assert socket.statuses == [200, 429]
    assert api.site.bodies_bytes == 0


def test_calls_in_progress_count_until_they_are_answered():
    api = MeteredHarness()
    api.site.bodies_limit_bytes = 3 * MIB // 2
    put = {"then": [{"op": "put", "key": "/a", "value": b64(VALUE)}]}
    sockets = [Socket(api, api.dial()) for _ in range(3)]
    api.cost(*(partial(socket.send, "txn", put) for socket in sockets))
    assert [socket.statuses for socket in sockets] == [[200], [200], [429]]


@pytest.mark.parametrize("is_multiplexed", [False, True])
def test_streams_and_their_logins_count_towards_the_memory(is_multiplexed):
    api = MeteredHarness(**{"limits.memory_bytes": 32 * MIB})
    shared = Socket(api, api.dial()).multiplexed(LOGIN % 0)
    sockets = [shared if is_multiplexed else Socket(api, api.dial()) for _ in range(150)]
    for number, socket in enumerate(sockets):
        socket.send(f"watch?key=/{number}", None, LOGIN % number)
    api.settle()
    assert 0 < len(api.site.feed) * len(LOGIN) < MIB
    assert sockets[-1].statuses[-1] == 429
    other = Socket(api, api.dial("127.0.0.2"))
    api.cost(partial(other.send, "watch?key=/a"))
    assert other.statuses == [200]


@pytest.mark.tier("ci")
def test_observers_with_different_logins_share_a_large_value():
    api, top, paths = filled("large values", 2)
    sockets = [Socket(api, api.dial()) for _ in range(40)]
    path = f"election/observe?election={top}"
    cost = api.cost(*(partial(socket.send, path, None, f"{number}:x") for number, socket in enumerate(sockets)))
    assert cost.peak_bytes < 12 * MIB
    observer = api.dial()
    api.cost(partial(observer.send, path))
    api.write(Op.DELETE, DeleteRequest(paths[0].encode(), -1).encode())
    assert api.cost().copied_bytes < 8 * MIB
    assert leaders(observer) == [b64(VALUE)] * 2


@pytest.mark.tier("ci")
def test_watchers_whose_lines_all_differ(monkeypatch):
    monkeypatch.setattr(hits, "REVISION_BYTES", MIB)
    api = MeteredHarness()
    tops = ["/d" * depth for depth in range(1, 31)]
    api.put(tops[-1])
    clients = [watch(api, f"prefix={top}") for top in tops]
    ops = [{"op": "put", "key": top, "value": b64(VALUE * (top == tops[-1]))} for top in tops]
    assert api.cost(partial(api.dial().send, "txn", {"then": ops})).copied_bytes < 8 * MIB
    assert [len(events(client)) for client in clients] == list(range(30, 0, -1))


@pytest.mark.tier("ci")
def test_admin_pages_that_nobody_reads():
    api, top, _ = filled("large values", 20)
    admin = Admin.of(api)
    sockets = [admin_socket(api, admin, reads=False) for _ in range(10)]
    reads = [partial(socket.send, f"/znode/changes?path={top}") for socket in sockets]
    assert api.peak_bytes(*reads) < MAX_PEAK_BYTES
    assert sockets[0].client.transport.aborted
    assert not sockets[-1].client.transport.aborted


# ---- one large revision


def test_a_page_of_history_keeps_the_first_change_of_a_revision_that_it_cannot_hold(monkeypatch):
    monkeypatch.setattr(changes, "MAX_LISTED", 3)
    api = MeteredHarness()
    api.done("txn", {"then": [{"op": "put", "key": "/a", "text": ""}] * 10})
    _, page = Admin.of(api).json("/znode/history?path=/a")
    assert [change["current"]["stat"]["version"] for change in page["changes"]] == [9, 8, 0]
    assert page["omitted"] == 7


def end_session(api):
    """Delete all ephemerals. Returns their revision, of which the API has not heard yet."""
    api.write(Op.CLOSE_SESSION, b"")
    api.commit()
    return api.member.tree.zxid


@pytest.mark.tier("units")
@pytest.mark.parametrize("is_packed", [False, True])
def test_readers_of_a_revision_that_deleted_large_values(is_packed):
    api, top, paths = MeteredHarness(), "/a", [f"/a/{number:02}" for number in range(40)]
    api.member.tree.history.log.memory_bytes = 256 * MIB
    api.put(top)
    api.create(paths, 3 * VALUE, flags=CreateFlags.EPHEMERAL)
    api.member.tree.history.log.drop_all(api.member.tree.zxid)
    live, admin = watch(api, f"prefix={top}"), Admin.of(api)
    revision = end_session(api)
    if is_packed:
        api.member.tree.history.log.pack_ahead()
    peaks = [api.peak_bytes()]
    late = api.dial()
    peaks.append(api.peak_bytes(partial(late.send, f"watch?prefix={top}&after={revision - 1}")))
    assert events(live) == events(late) == [(revision, "deleted", path) for path in paths]
    past = f"limit=1000&revision={revision - 1}"
    queries = f"range?prefix={top}&{past}&with_text=false", f"list?key={top}&{past}&keys_only=true"
    peaks += [api.peak_bytes(partial(Socket(api, api.dial()).send, query)) for query in queries]
    routes = [f"/znode/{route}?path={top}&{past}" for route in ("children", "subtree", "changes")]
    peaks += [api.peak_bytes(partial(admin_socket(api, admin).send, route)) for route in routes]
    assert [socket.statuses for socket in api.sockets] == [[200]] * 5
    assert max(peaks) < 24 * MIB


@pytest.fixture
def many(monkeypatch):
    """A member, and the paths of more ephemerals than the feed and a portion of changes hold."""
    monkeypatch.setattr(history, "EXTRA_CHANGES", 0)
    monkeypatch.setattr(hits, "REVISION_BYTES", MIB // 8)
    api, paths = MeteredHarness(), [f"/{number:04}" for number in range(2_500)]
    api.create(paths, flags=CreateFlags.EPHEMERAL)
    return api, paths


@pytest.mark.tier("units")
def test_a_revision_of_many_changes_is_one_line_that_is_made_in_steps(many):
    api, paths = many
    clients = [watch(api, query) for query in ("prefix=/", f"key={paths[0]}", "key=/other")]
    revision = end_session(api)
    assert api.cost().steps < 50 * len(paths)
    (line,) = (line for line in clients[0].lines() if line["type"] == "events")
    assert [event["key"] for event in line["events"]] == paths
    assert events(clients[1]) == [(revision, "deleted", paths[0])]
    created = [(api.put("/other"), "created", "/other")]
    assert events(clients[0]) == events(clients[2]) == created


@pytest.mark.tier("ci")
@pytest.mark.parametrize("cause", ["dropped meanwhile", "too long"])
def test_a_line_that_cannot_be_made_ends_its_stream_with_compacted(many, monkeypatch, cause):
    api, _ = many
    client, other = watch(api, "prefix=/"), watch(api, "key=/other")
    revision = end_session(api)
    log = api.member.tree.history.log
    log.pack_ahead()
    if cause == "too long":
        api.site.feed.replay._line_limit_bytes = 1000
    else:
        encoded = replay.EncodedChange
        monkeypatch.setattr(replay, "EncodedChange", lambda *each: log.drop_all(revision) or encoded(*each))
    api.settle()
    _, last = client.lines()
    assert (last["error"]["code"], last["error"]["oldest"]) == ("compacted", revision)
    assert [(api.put("/other"), "created", "/other")] == events(other)
