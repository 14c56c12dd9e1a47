"""What the clients of both cells see of a move: locks, watches, streams and errors."""

from __future__ import annotations

import pytest

from tests.jute.factory import i4, i8, request, string, strings
from tests.server.harness import Client, auth, create, exists, get_children, get_data, ping, set_data
from tests.tenants.moves.cells import POLICY, SUPER, MemoryCell, abort, move
from znoded.admin.responses.moves import DRAIN
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import EventType, Op
from znoded.jute.primitives import Reader

CREATED, CHANGED, CHILDREN = EventType.NODE_CREATED, EventType.NODE_DATA_CHANGED, EventType.NODE_CHILDREN_CHANGED
EPHEMERAL = 1
PUT = {"then": [{"op": "put", "key": "/t/a", "value": ""}]}


@pytest.fixture
def source() -> MemoryCell:
    source = MemoryCell("A")
    source.onboard()
    source.put("/t/a/b", b"value")
    source.put("/other")
    return source


@pytest.fixture
def target() -> MemoryCell:
    return MemoryCell("B")


def ask(client: Client, *frames: bytes) -> list[int]:
    client.send(*frames)
    client.server.settle()
    return [error for _, error in client.replies()]


def events(client: Client) -> list[tuple[int, bytes]]:
    found = []
    for reader in map(Reader, client.frames()):
        if reader.int() == -1:
            _, _, event_type, _ = reader.long(), reader.int(), reader.int(), reader.int()
            found.append((event_type, reader.ustring()))
    return found


def add_watch(path: bytes, is_recursive: bool) -> bytes:
    return request(1, Op.ADD_WATCH, string(path), i4(is_recursive))


def reconnected(client: Client) -> Client:
    client.drop()
    again = client.server.connect()
    again.resume(client.session_id, client.password)
    return again


def restored(client: Client, zxid: int, data=(), exist=(), persistent=(), recursive=()) -> Client:
    again = reconnected(client)
    again.established()
    lists = (strings(*paths) for paths in (data, exist, (), persistent, recursive))
    again.send(request(-8, Op.SET_WATCHES2, i8(zxid), *lists))
    again.server.settle()
    return again


def test_errors_in_each_phase(source: MemoryCell, target: MemoryCell) -> None:
    def errors(cell: MemoryCell) -> tuple[list[int], list[str | None]]:
        wire = ask(cell.client(), get_data(1, b"/t/a"), get_data(2, b"/t/a/b"), set_data(3, b"/t/a"))
        lock = {"lock": "/t/lock", "session": cell.session()}
        requests = ("get", {"key": "/t/a"}), ("txn", PUT), ("lock/acquire", lock)
        return wire, [cell.ask(*each, user=SUPER)[1].get("error", {}).get("code") for each in requests]

    refused = [ErrorCode.NO_AUTH] * 3
    move(source, target, before="release")
    assert errors(source) == ([0, 0, ErrorCode.NOT_READ_ONLY], [None, "tenant_moving", "tenant_moving"])
    assert errors(target) == (refused, ["tenant_moving"] * 3)
    move(source, target, before="purge")
    assert errors(source) == (refused, ["tenant_moved"] * 3)
    assert [item["key"] for item in source.done("range", {"prefix": "/"})["items"] if "/t/" in item["key"]] == []
    move(source, target)
    assert errors(source) == (refused, ["tenant_moved"] * 3)
    assert errors(target) == ([0, 0, 0], [None] * 3)


def test_the_target_waits_for_a_holder_s_timeout_and_its_lock_delay(source: MemoryCell, target: MemoryCell) -> None:
    source.put("/zookeeper/lock_delay/t/a", b"5000")
    holder, waiter, neighbour = source.client(10_000), source.client(4000), source.client(40_000)
    assert ask(holder, create(1, b"/t/a/lock-", flags=3), create(2, b"/other/lock", flags=EPHEMERAL)) == [0, 0]
    assert ask(waiter, create(1, b"/t/a/lock-", flags=3), exists(2, b"/t/a/lock-0000000001", True)) == [0, 0]
    assert ask(neighbour, create(1, b"/other/e", flags=EPHEMERAL), get_data(2, b"/other", True)) == [0, 0]
    source.pass_time(3)
    ask(holder, ping())
    source.member.sessions.get(holder.session_id).contact_ms = heard_ms = source.member.state.monotonic_ms()
    move(source, target, before="drain")
    assert source.call(DRAIN, name="t", move_id=source.placement.move_id)["sessions"] == 2
    assert (holder.is_closed, waiter.is_closed, neighbour.is_closed) == (True, True, False)

    source.pass_time(9)
    again = reconnected(holder)
    assert (again.is_closed, again.frames()) == (True, [])  # as in a partition, for its other lock is still there
    assert b"/other/lock" in source.tree.nodes
    report = move(source, target)
    assert 15_000 <= source.member.state.monotonic_ms() - heard_ms <= 19_000
    assert "waiting for the lock-delay of 1 lock" in report.lines
    assert (events(waiter), reconnected(holder).established()) == ([], 0)
    assert b"/other/e" in source.tree.nodes
    assert list(target.tree.children[b"/t/a"]) == [b"/t/a/b"]


def test_an_abort_ends_no_session(source: MemoryCell, target: MemoryCell) -> None:
    client = source.client()
    ask(client, create(1, b"/t/e", flags=EPHEMERAL), get_data(2, b"/t/a", True))
    move(source, target, before="release")
    abort(source, target)
    source.put("/t/a")
    assert (events(client), client.is_closed) == ([(CHANGED, b"/t/a")], False)
    assert b"/t/e" in source.tree.nodes


def test_a_native_session_with_a_lock_ends_and_its_waiter_gets_no_lock(source, target) -> None:
    holder, waiter = source.session(4000), source.session(20_000)
    token = source.done("lock/acquire", {"lock": "/t/lock", "session": holder})["token"]
    waiting = source.dial()
    waiting.send("lock/acquire", {"lock": "/t/lock", "session": waiter, "timeout_ms": 60_000})
    source.settle()
    move(source, target, before="drain")
    source.call(DRAIN, name="t", move_id=source.placement.move_id)
    assert source.refused("session/keepalive", {"session": holder}) == "session_expired"
    move(source, target)
    assert waiting.answer()[1]["error"]["code"] == "session_expired"
    assert target.done("lock/acquire", {"lock": "/t/lock", "session": target.session()})["token"] > token


def test_watchers_at_the_source_get_no_event_and_lose_their_sessions(source: MemoryCell, target: MemoryCell) -> None:
    frames = get_data(1, b"/t/a", True), exists(1, b"/t/new", True), add_watch(b"/zookeeper/tenants/t", False)
    watchers, absent, above, top = [source.client() for _ in frames], source.client(), source.client(), source.client()
    frames += add_watch(b"/", True), get_children(1, b"/", True)
    for watcher, frame in zip((*watchers, above, top), frames, strict=True):
        ask(watcher, frame)
    seen_zxid = source.tree.zxid
    move(source, target, before="release")
    above.frames()
    move(source, target)
    for watcher in watchers:
        assert (events(watcher), watcher.is_closed, reconnected(watcher).established()) == ([], True, 0)
    assert (events(top), top.is_closed) == ([(CHILDREN, b"/")], False)
    assert above.is_closed
    assert [path for _, path in events(restored(above, seen_zxid, recursive=[b"/"])) if b"/moves" not in path] == []

    move(target, source)  # even then, a watch from before the move is not taken for a valid one
    late = restored(absent, seen_zxid, data=[b"/t/a"])
    assert (events(late), late.is_closed, absent.session_id in source.tree.sessions) == ([], True, False)


def test_watchers_at_the_target_learn_of_the_arrival_and_not_before(source: MemoryCell, target: MemoryCell) -> None:
    source.tree.move_zxid(1 << 40)
    target.put("/mine")
    waiting, returning, recursive, neighbour = (target.client() for _ in range(4))
    ask(waiting, exists(1, b"/t", True), exists(2, b"/t/a/b", True), exists(3, b"/t/never", True))
    ask(recursive, add_watch(b"/t/a", True))
    seen_zxid = target.tree.zxid
    move(source, target, before="release")
    abort(source, target)
    move(source, target, before="activate")
    returning = restored(returning, seen_zxid, exist=[b"/t/a"])
    assert events(waiting) == events(returning) == events(recursive) == []

    move(source, target)
    assert events(waiting) == [(CREATED, b"/t"), (CREATED, b"/t/a/b")]
    assert events(returning) == [(CREATED, b"/t/a")]
    assert recursive.is_closed
    assert events(restored(recursive, seen_zxid, recursive=[b"/t/a"])) == [(CREATED, b"/t/a"), (CREATED, b"/t/a/b")]
    neighbour = restored(neighbour, seen_zxid, data=[b"/mine"], persistent=[b"/mine"])
    assert events(neighbour) == []
    target.put("/mine")
    target.put("/t/never")
    assert (events(neighbour), events(waiting)) == ([(CHANGED, b"/mine")], [(CREATED, b"/t/never")])


def stream(cell: MemoryCell, query: str):
    client = cell.dial()
    client.send(query)
    cell.settle()
    client.lines()
    return client


def test_streams_end_with_a_reason_and_others_go_on(source: MemoryCell, target: MemoryCell) -> None:
    source.tree.move_zxid(1 << 40)
    revision, before = source.put("/t/a"), target.put("/mine")
    ending = {
        stream(source, "watch?prefix=/t"): "tenant_moved",
        stream(source, "election/observe?election=/t/a"): "tenant_moved",
        stream(source, "watch?prefix=/"): "compacted",
        stream(target, "watch?key=/t/a"): "compacted",
    }
    others = {source: stream(source, "watch?key=/other"), target: stream(target, "watch?key=/mine")}
    move(source, target)
    for client, code in ending.items():
        *lines, last = client.lines()
        assert (last["error"]["code"], [line for line in lines if '"/t' in str(line).replace("'", '"')]) == (code, [])
    for cell, key in (source, "/other"), (target, "/mine"):
        written = cell.put(key)
        assert [line["revision"] for line in others[cell].lines()] == [written]
    assert target.refused(f"watch?prefix=/t&after={revision}") == "compacted"
    assert target.refused("get", {"key": "/t/a", "revision": revision}) == "compacted"
    assert target.done("get", {"key": "/mine", "revision": before})["item"]["mod_revision"] == before
    assert target.done("get", {"key": "/t/a"})["item"]["mod_revision"] == revision


def test_a_ttl_node_gets_its_whole_time_at_the_target(source: MemoryCell, target: MemoryCell) -> None:
    acl = i4(1) + i4(31) + string(b"world") + string(b"anyone")
    ask(source.client(), request(1, Op.CREATE_TTL, string(b"/t/ttl"), string(b""), acl, i4(5), i8(100_000)))
    for _ in range(30):
        target.put("/mine")
    target.pass_time(200, 2)
    move(source, target)
    target.pass_time(90, 2)
    assert b"/t/ttl" in target.tree.nodes
    target.pass_time(90, 2)
    assert b"/t/ttl" not in target.tree.nodes


def test_the_target_overtakes_what_the_source_gave_out_during_the_copy(source: MemoryCell, target: MemoryCell) -> None:
    move(source, target, before="release")
    for _ in range(50):
        source.put("/other")
    seen = source.done("get", {"key": "/t/a"})["revision"]
    move(source, target)
    assert target.put("/t/a") > target.placement.history_zxid > seen


def test_a_client_that_is_pointed_at_the_target_learns_that_its_session_has_expired(source, target) -> None:
    client = source.client()
    stranger = target.connect()
    stranger.shake(client.session_id, client.password, zxid=1 << 40)
    assert (stranger.is_closed, stranger.frames()) == (True, [])  # as in ZooKeeper, where no tenant has moved

    move(source, target)
    assert source.put("/other") > target.tree.zxid
    again = target.connect()
    again.shake(client.session_id, client.password, zxid=source.tree.zxid)
    assert again.established() == 0

    own, ahead = target.client(), target.connect()
    ahead.shake(own.session_id, own.password, zxid=1 << 40)
    assert (ahead.is_closed, ahead.frames(), own.is_closed) == (True, [], False)


def test_a_connection_that_was_routed_by_the_tenant_is_closed_with_the_release(source, target) -> None:
    routed, neighbour = source.client(), source.client()
    for client, tenant in (routed, b"t"), (neighbour, b"other"):
        source.member.sessions.get(client.session_id).connection.tenant = tenant
    move(source, target, before="release")
    assert ask(routed, get_data(1, b"/t/a")) == [0]
    move(source, target, before="drain")
    assert (routed.is_closed, neighbour.is_closed) == (True, False)


def test_a_move_leaves_the_clients_of_similar_paths_alone(source, target) -> None:
    source.put("/tt")
    neighbour = source.client()
    neighbour.connection.tenant = b"tt"
    frames = create(1, b"/tt/e", flags=EPHEMERAL), add_watch(b"/tt", True), add_watch(b"/other/t", True)
    assert ask(neighbour, *frames, add_watch(b"/", False)) == [0] * 4
    move(source, target)
    assert (neighbour.is_closed, b"/tt/e" in source.tree.nodes, b"/tt" in target.tree.nodes) == (False, True, False)


def test_only_who_may_read_a_znode_is_told_of_its_arrival(source, target) -> None:
    op = {"op": "put", "key": "/t/secret", "value": "", "acl": [{"perms": ["read"], "scheme": "auth", "id": ""}]}
    source.done("txn", {"then": [op]}, user="ann:pw")
    clients = {user: target.client() for user in (b"bob:pw", b"ann:pw")}
    for user, client in clients.items():
        ask(client, auth(b"digest", user), exists(1, b"/t/never", True), exists(2, b"/t/secret", True))
    move(source, target)
    assert list(map(events, clients.values())) == [[], [(CREATED, b"/t/secret")]]


def test_a_recursive_watch_from_above_catches_up_on_what_has_arrived_below_it(source, target) -> None:
    clients, seen_zxid = {path: target.client() for path in (b"/", b"/zookeeper")}, target.tree.zxid
    move(source, target)
    for top, expected in (b"/", [b"/t", b"/t/a", b"/t/a/b", POLICY]), (b"/zookeeper", [POLICY]):
        seen = events(restored(clients[top], seen_zxid, recursive=[top]))
        assert {each for each in seen if each[1] in (*target.znodes, POLICY)} == {(CREATED, path) for path in expected}


def test_an_arrival_names_no_child_of_a_znode_that_the_watcher_may_not_list(source, target) -> None:
    acl = [{"perms": ["read", "create"], "scheme": "auth", "id": ""}]
    ops = [{"op": "put", "key": "/t/closed", "value": "", "acl": acl}, {"op": "put", "key": "/t/closed/x", "value": ""}]
    source.done("txn", {"then": ops}, user="ann:pw")
    seen_zxid = target.tree.zxid
    move(source, target)
    for user in b"bob:pw", b"ann:pw":
        client = target.client()
        client.send(auth(b"digest", user), request(-8, Op.SET_WATCHES2, i8(seen_zxid), i4(0) * 4, strings(b"/")))
        assert (b"/t/closed/x" in b"".join(client.frames())) == (user == b"ann:pw")
