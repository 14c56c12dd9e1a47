"""Every op and route, with every role and with none: what the roles forbid can be neither read nor changed.

Each place is tried at a znode that exists and at one that does not, and both must be refused alike.
"""

from __future__ import annotations

import json
from urllib.parse import urlencode

import pytest

from tests.admin.harness import Admin
from tests.api.harness import HttpClient
from tests.jute.factory import acl, i4, i8, multi, request, string, strings, vector
from tests.server.harness import OPEN_ACL, create, get_data, set_data
from tests.tenants.harness import POLICIES, TenantHarness, identity
from znoded.api.schema import DOCUMENT
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.server.connection import WRITES
from znoded.server.requests.answers import Answers
from znoded.status.commands import BY_NAME

R, W, A = 1, 2, 3
USERS = (None, "stranger", "reader", "writer", "admin", "deploy")
#: A place, and the highest of read, write and admin that each user has there.
PLACES = {
    b"/t/hidden": {"reader": R, "writer": W, "admin": A},
    b"/t/config/veiled": {"deploy": W},
    b"/zookeeper/quota/t/hidden": {"reader": R, "writer": R, "admin": A},
    b"/zookeeper/lock_delay/t/hidden": {"reader": R, "writer": R, "admin": A},
}
NO_AUTH = i4(ErrorCode.NO_AUTH)


def _create(path, flags=0):
    return string(path + b"/new") + string(b"") + OPEN_ACL + i4(flags)


WIRE = {
    **{op: (R, lambda path: string(path) + b"\0") for op in (Op.EXISTS, Op.GET_DATA)},
    **{op: (R, lambda path: string(path) + b"\1") for op in (Op.GET_CHILDREN, Op.GET_CHILDREN2)},
    **dict.fromkeys((Op.GET_ACL, Op.GET_ALL_CHILDREN_NUMBER), (R, string)),
    Op.ADD_WATCH: (R, lambda path: string(path) + i4(1)),
    **dict.fromkeys((Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER), (W, _create)),
    Op.CREATE_TTL: (W, lambda path: _create(path, 5) + i8(1000)),
    Op.SET_DATA: (W, lambda path: string(path) + string(b"v") + i4(99)),
    Op.DELETE: (W, lambda path: string(path) + i4(99)),
    Op.SET_ACL: (A, lambda path: string(path) + OPEN_ACL + i4(99)),
    Op.CHECK: (R, lambda path: string(path) + i4(99)),
}
#: Tried by the tests of indirect ways, or without a look at any znode.
OTHER_OPS = {Op.MULTI, Op.MULTI_READ, Op.SET_WATCHES, Op.SET_WATCHES2, Op.GET_EPHEMERALS}
PATHLESS_OPS = {Op.SYNC, Op.PING, Op.WHO_AM_I, Op.CHECK_WATCHES, Op.REMOVE_WATCHES}


class Scene(TenantHarness):
    """Each place has a value, an ephemeral, a lock and a past, all from before the policy and with the open ACL."""

    def __init__(self):
        super().__init__()
        self.write(*(create(1, top) for top in (b"/zookeeper/lock_delay", b"/t", b"/t/config")))
        self.write(create(1, b"/zookeeper/lock_delay/t"), create(1, b"/zookeeper/quota/t"))
        self.began = self.member.state.zxid
        for path in PLACES:
            self.write(create(1, path, b"old"), create(1, path + b"/x__lock__", flags=3), set_data(1, path, b"new"))
        self.past = self.member.state.zxid - 1
        roles = {role: [identity(role)] for role in ("reader", "writer", "admin")}
        self.policy(roles=roles, prefixes={"/t/config": {"roles": {"writer": [identity("deploy")]}}})
        self.admin = Admin.of(self)

    def wire(self, client, op, record):
        client.send(request(1, op, record))
        self.settle()
        return b"".join(client.frames())

    def http(self, user, route, fields=None, **query):
        client = HttpClient(self.admin if route.startswith("/") else self, "127.0.0.1", "192.0.2.1")
        client.send(f"{route}?{urlencode(query)}" if query else route, fields, user=f"{user}:pw" if user else "")
        self.settle()
        return client

    def state(self):
        return dict(self.member.tree.nodes), dict(self.member.tree.acls)


@pytest.fixture
def scene():
    return Scene()


def cases(user):
    return [(path + tail, rights.get(user, 0)) for path, rights in PLACES.items() for tail in (b"", b"/missing")]


def test_the_tables_have_every_op(scene):
    answers = Answers(scene.member.state, limiter=None, backend=None, receipts=None)
    assert {*answers.by_op, *WRITES, Op.CHECK} == {*WIRE, *OTHER_OPS, *PATHLESS_OPS}
    pathless = {
        "session/create",
        "session/keepalives",
        "session/keepalive",
        "session/close",
        "openapi.json",
        "multiplex",
        "lock/release",
    }
    tried = {route for _, route, _ in api_requests("/", "", 0)} | {"watch", "election/observe"}
    assert {path.removeprefix("/v1/") for path in DOCUMENT["paths"]} == tried | pathless


@pytest.mark.parametrize("user", USERS)
def test_each_op_alone_and_in_a_multi(scene, user):
    client = scene.user(user)
    for path, has in cases(user):
        for op, (needs, record) in WIRE.items():
            before, verdicts = scene.state(), []
            if op != Op.CHECK:
                verdicts.append(scene.wire(client, op, record(path))[-4:] == NO_AUTH)
            if op in (Op.GET_DATA, Op.GET_CHILDREN):
                verdicts.append(NO_AUTH in scene.wire(client, Op.MULTI_READ, multi((op, record(path)))))
            elif op == Op.CHECK or (op in WRITES and op != Op.SET_ACL):
                verdicts.append(NO_AUTH in scene.wire(client, Op.MULTI, multi((op, record(path)))))
            assert set(verdicts) == {has < needs}, (op, path)
            assert has >= needs or scene.state() == before


def test_a_permitted_read_lets_no_other_through_behind_it(scene):
    scene.write(create(1, b"/u"), create(1, b"/u/a"), create(1, b"/u2"), create(1, b"/u2/a"))
    for name in (b"u", b"u2"):
        scene.policy(name, roles={"reader": [identity("reader")] if name == b"u" else []})
    reader, stranger = scene.user("reader"), scene.user(None)
    allowed = {
        b"/u/a": 0,
        b"/u2/a": -102,
        b"/t/hidden": 0,
        b"/t/config": -102,
        b"/zookeeper": 0,
        POLICIES + b"/t": -102,
    }
    reads = b"".join(get_data(1, path) * 2 for path in allowed)
    scene.member.pipeline.serve([(reader.connection, reads + get_data(1, b"/u/a") * 2), (stranger.connection, reads)])
    assert [error for _, error in reader.replies()[:12:2]] == list(allowed.values())
    assert stranger.replies()[0] == (1, -102)


def api_requests(key, session, past):
    reads = [("get", {"key": key}), ("list", {"key": key}), ("range", {"prefix": key})]
    return [
        *((R, route, {**fields, **when}) for route, fields in reads for when in ({}, {"revision": past})),
        (R, "lock/info", {"lock": key}),
        (R, "fence/check", {"lock": key, "token": 1}),
        (R, "txn", {"then": [{"op": "get", "key": key}]}),
        (R, "txn", {"compare": [{"key": key, "target": "version", "is": "=", "number": -1}]}),
        (W, "txn", {"then": [{"op": "set", "key": key, "value": "", "version": 99}]}),
        (W, "txn", {"then": [{"op": "delete", "key": key, "version": 99}]}),
        *(
            (W, "txn", {"then": [{"op": op, "key": key + "/a/b", "value": "", "parents": True}]})
            for op in ("create", "put")
        ),
        (W, "lock/acquire", {"lock": key, "session": session, "timeout_ms": 0}),
        (W, "election/campaign", {"election": key, "session": session, "timeout_ms": 0}),
        (W, "delete", {"key": key}),
        (W, "delete", {"key": key + "/a", "recursive": True}),
    ]


@pytest.mark.tier("units")
@pytest.mark.parametrize("user", USERS)
def test_each_route(scene, user):
    session = scene.session()
    for path, has in cases(user):
        key = path.decode()
        for needs, route, fields in api_requests(key, session, scene.past):
            before = scene.state()
            status, answer = scene.http(user, route, fields).answer()
            is_only_missing = has == R and status == 404 and "recursive" in fields
            assert (status == 403 or is_only_missing) == (has < needs), (route, fields, answer)
            assert status != 400, answer
            assert has >= needs or scene.state() == before
        gets = [("watch", {"key": key}), ("watch", {"prefix": key}), ("election/observe", {"election": key})]
        gets += [
            (route, {"path": key})
            for route in ("/znode/history", "/locks/history", "/ui/api/znode", "/ui/api/children", "/ui/api/lock")
        ]
        gets += [(route, {"path": key, "revision": scene.past}) for route in ("/znode", "/znode/children")]
        for route, query in gets:
            client = scene.http(user, route, **query)
            assert (client.transport.value().split()[1] == b"403") == (has < R), (route, query)
            client.drop()


def indirect_ways(scene, user, top):
    """What each way shows that does not name a place: through ancestors, watches, the past and lists."""
    client, shown = scene.user(user), {}
    paths = strings(*PLACES)
    shown["setWatches"] = scene.wire(client, Op.SET_WATCHES, i8(0) + paths * 3)
    shown["exists catch-up"] = scene.wire(client, Op.SET_WATCHES, i8(0) + strings() + paths + strings())
    for name, zxid in (("replay", scene.began), ("made-up replay", -1)):
        shown[name] = scene.wire(client, Op.SET_WATCHES2, i8(zxid) + strings() * 4 + strings(top.encode()))
    live, replayed = scene.http(user, "watch", prefix=top), scene.http(user, "watch", prefix=top, after=scene.began)
    shown["replayed stream"] = replayed.transport.value()
    scene.write(*(set_data(1, path) for path in PLACES))
    shown["recursive watch"], shown["stream"] = b"".join(client.frames()), live.transport.value()
    shown["range"] = scene.http(user, "range", prefix=top).transport.value()
    shown["past range"] = scene.http(user, "range", prefix=top, revision=scene.past).transport.value()
    return shown


@pytest.mark.parametrize("user", USERS)
def test_indirect_ways_show_exactly_what_the_roles_allow(scene, user):
    for way, shown in indirect_ways(scene, user, "/").items():
        needs_listing = way not in ("setWatches", "exists catch-up", "recursive watch")
        assert (b"hidden" in shown) == (user in PLACES[b"/t/hidden"]), way
        assert (b"veiled" in shown) == (user == "deploy" and not needs_listing), way  # it may not list /t


@pytest.mark.parametrize("user", USERS)
def test_indirect_ways_from_a_prefix_show_it_to_its_roles(scene, user):
    for way, shown in indirect_ways(scene, user, "/t/config").items():
        assert (b"veiled" in shown) == (user == "deploy"), way


@pytest.mark.parametrize("user", USERS)
def test_lists_and_counts_leave_out_what_is_forbidden(scene, user):
    client = scene.user(user)
    counts = [scene.wire(client, Op.GET_ALL_CHILDREN_NUMBER, string(path))[-4:] for path in (b"", b"/", b"/t")]
    scene.write(create(1, b"/t/config/more"))
    assert counts == [scene.wire(client, Op.GET_ALL_CHILDREN_NUMBER, string(path))[-4:] for path in (b"", b"/", b"/t")]
    is_member = user in PLACES[b"/t/hidden"]
    for route in ("/sessions", "/ui/api/locks"):
        shown = scene.http(user, route).transport.value()
        assert (b"hidden" in shown, b"veiled" in shown) == (is_member, False), route
    assert len(scene.http(user, "/ui/api/tenants").answer()[1]["tenants"]) == is_member
    listed = {child["name"]: child for child in scene.http(user, "list", key="/").answer()[1]["children"]}
    assert (listed["t"]["item"] is not None) == is_member
    assert (scene.wire(client, Op.GET_DATA, string(POLICIES + b"/t") + b"\0")[-4:] == NO_AUTH) == (user != "admin")


def test_words_and_commands_name_no_path_that_needs_a_role(scene):
    scene.write(create(1, b"/open", flags=1))
    for path in (*PLACES, b"/open"):
        scene.wire(scene.root, Op.GET_DATA, string(path) + b"\1")
    for word in ("dump", "wchc", "wchp"):
        client = scene.connect()
        client.send(word.encode())
        for shown in (client.transport.value().decode(), json.dumps(BY_NAME[word].answer(scene.member.words))):
            assert ("/open" in shown, "hidden" in shown, "veiled" in shown) == (True, False, False)


def test_a_revoked_role_ends_watches_streams_replays_and_the_list_of_ephemerals(scene):
    client = scene.user("writer")
    scene.wire(client, Op.CREATE, _create(b"/t/hidden", 1))
    scene.wire(client, Op.ADD_WATCH, string(b"/t") + i4(1))
    stream = scene.http("writer", "watch", prefix="/", after=scene.began)
    assert "hidden" in stream.text()
    assert b"hidden" in scene.wire(client, Op.GET_EPHEMERALS, string(b"/"))
    scene.policy(roles={"writer": []})
    scene.write(set_data(1, b"/t/hidden"))
    assert b"hidden" not in scene.wire(client, Op.GET_EPHEMERALS, string(b"/"))
    assert "hidden" not in stream.text() + scene.http("writer", "watch", prefix="/", after=scene.began).text()


def test_a_role_by_address_reaches_streams(scene):
    scene.policy(roles={"reader": ["ip:127.0.0.0/8"]})
    stream = scene.http(None, "watch", prefix="/t")
    scene.write(set_data(1, b"/t/hidden"))
    assert "hidden" in stream.text()


def test_only_the_admin_role_sees_the_hashes_in_an_acl(scene):
    entries = vector(acl(31, b"world", b"anyone"), acl(1, b"digest", b"u:HASH"))
    scene.wire(scene.root, Op.SET_ACL, string(b"/t") + entries + i4(-1))
    for user in ("writer", "admin"):
        shown = [scene.http(user, route, path="/t").transport.value() for route in ("/znode", "/ui/api/znode")]
        shown.append(scene.wire(scene.user(user), Op.GET_ACL, string(b"/t")))
        assert [b"HASH" in each for each in shown] == [user == "admin"] * 3
