"""Many tasks on one client, against a real server in memory: with multiplexing, and as against version 0.4."""

from __future__ import annotations

import re
from collections.abc import Coroutine
from typing import Any

import pytest
from twisted.internet.defer import CancelledError, Deferred

from tests.api.harness import ApiHouse
from tests.client.fake_cell import FakeIo, FakeStream
from znoded import multiplex
from znoded.client import ApiError, Client, Events, Held, Progress
from znoded.client.connections import LOCK_PLACES, PLAIN_WAITS

MANY = 260  # more than the connections that one address may have


class Wire(FakeStream):
    """A connection to the house. Bytes move only in `pump`."""

    def __init__(self, world: World) -> None:
        self._received, self._has_ended, self._reader = b"", False, None
        self._world = world
        self._server = world.house.dial()
        self.unsent = b""
        self.is_frozen = self._is_closing = False

    async def write(self, data: bytes) -> None:
        self.unsent += (
            data if self._world.multiplexes else re.sub(rb"/v1/(multiplex|session/keepalives)", b"/v1/new", data)
        )

    def close(self) -> None:
        self._is_closing = True

    def pump(self) -> bool:
        if self.is_frozen:
            return False
        data, self.unsent = self.unsent, b""
        if data and not self._is_closing:
            self._server.channel.dataReceived(data)
        answer = self._server.transport.value()
        self._server.transport.clear()
        if answer and not self._is_closing:
            self.deliver(answer)
        if self._is_closing or self._server.transport.disconnecting:
            self._world.wires.remove(self)
            self._server.drop()
            self.deliver(b"")
            return True
        return bool(data or answer)


class World(FakeIo):
    def __init__(self, multiplexes: bool = True, **options: Any) -> None:
        self.house = ApiHouse()
        super().__init__(self.house.clock, {})
        self.multiplexes = multiplexes
        self.wires: list[Wire] = []
        self.most_wires = 0
        self.client = Client(self, "localhost:2380", **options)
        self.session = self.result(self.client.session())

    async def connect(self, host: str, port: int, tls: Any) -> Wire:
        self.wires.append(Wire(self))
        self.most_wires = max(self.most_wires, len(self.wires))
        return self.wires[-1]

    def settle(self) -> None:
        self.house.settle()
        while sum(wire.pump() for wire in list(self.wires)) or any(w.unsent and not w.is_frozen for w in self.wires):
            self.house.settle()

    def pass_time(self, time_s: float) -> None:
        for _ in range(int(time_s * 4)):
            self.house.clock.advance(0.25)
            self.settle()

    def start(self, work: Coroutine[Any, Any, Any]) -> tuple[Deferred[Any], list[Any]]:
        """The task, and the list that gets its result or exception."""
        outcome: list[Any] = []
        task = Deferred.fromCoroutine(work)
        task.addCallbacks(outcome.append, lambda failure: outcome.append(failure.value))
        return task, outcome

    def result(self, work: Coroutine[Any, Any, Any]) -> Any:
        """What comes of it without any time passing."""
        _, outcome = self.start(work)
        self.settle()
        (result,) = outcome
        return result

    def lock(self, path: str = "/lock", timeout_s: float = 600) -> Coroutine[Any, Any, Held]:
        return self.client.lock(self.session, path, timeout_s=timeout_s)

    @property
    def queue(self) -> list[bytes]:
        return list(self.house.member.tree.children.get(b"/lock", ()))


both = pytest.mark.parametrize("multiplexes", [True, False])


@both
def test_waiters_take_turns_in_order_and_hold_up_nothing(multiplexes: bool) -> None:
    world = World(multiplexes)
    first = world.result(world.lock())
    turns: list[tuple[int, int]] = []

    async def take(number: int) -> None:
        async with await world.lock() as held:
            turns.append((number, held.token))

    for number in range(MANY):
        world.start(take(number))
    world.pass_time(15)
    assert len(world.queue) == 1 + (MANY if multiplexes else PLAIN_WAITS)
    assert not world.session.is_lost
    assert world.result(world.client.get("/lock")) is not None
    assert isinstance(world.result(world.lock("/free")), Held)
    assert world.result(first.release()) is True
    assert [number for number, _ in turns] == list(range(MANY))
    assert turns == sorted(turns, key=lambda turn: turn[1])
    assert world.most_wires <= (3 if multiplexes else 220)


@both
def test_waiters_that_give_up_leave_nothing(multiplexes: bool) -> None:
    world = World(multiplexes, max_plain_waits=10)
    world.result(world.lock())
    holder = world.queue
    timed = [world.start(world.lock(timeout_s=2)) for _ in range(20)]
    cancelled = [world.start(world.lock()) for _ in range(20)]
    world.pass_time(1)
    for task, _ in cancelled:
        task.cancel()
    world.pass_time(2)
    assert {type(outcome[0]) for _, outcome in cancelled} == {CancelledError}
    assert {outcome[0].code for _, outcome in timed} == {"lock_timeout"}
    assert world.queue == holder
    assert not world.house.site.answering


@both
def test_many_sessions_share_keep_alives_and_one_that_ends_is_lost_alone(multiplexes: bool) -> None:
    world = World(multiplexes)
    sessions = [world.result(world.client.session()) for _ in range(30)]
    world.result(world.client.call("session/close", {"session": sessions[7].secret}))
    world.pass_time(4)
    assert [session for session in sessions if session.is_lost] == [sessions[7]]
    world.pass_time(20)
    assert [session for session in sessions if session.is_lost] == [sessions[7]]
    assert all(int(session.id, 16) in world.house.member.tree.sessions for session in sessions[8:])
    assert (world.house.site.requests["session_keepalive", "ok"] == 0) == multiplexes


def test_a_cancel_that_the_server_confirms_needs_no_further_request() -> None:
    world = World()
    world.result(world.lock())
    task, _ = world.start(world.lock())
    world.settle()
    task.cancel()
    world.settle()
    assert len(world.queue) == 1
    assert sum(count for (name, _), count in world.house.site.requests.items() if name == "lock_acquire") == 2


def test_a_lock_that_is_granted_while_its_cancel_is_delayed_is_released() -> None:
    world = World()
    (wire,) = world.wires
    task, _ = world.start(world.lock())
    request, wire.unsent = wire.unsent, b""
    task.cancel()
    cancel, wire.unsent = wire.unsent, b""
    world.settle()
    wire.unsent = request
    world.settle()
    wire.unsent += cancel
    world.settle()
    assert world.house.site.requests["lock_release", "ok"] == 1
    assert not world.queue


def test_a_waiter_leaves_a_silent_connection_and_keeps_its_place() -> None:
    world = World()
    held = world.result(world.lock())
    _, outcome = world.start(world.lock())
    world.pass_time(3 * multiplex.SILENCE_S)
    assert world.house.site.requests["lock_acquire", "superseded"] == 0, "heartbeats keep a connection in use"
    place = world.queue[1]
    world.wires[0].is_frozen = True
    world.pass_time(multiplex.SILENCE_S + 1)
    world.result(held.release())
    assert outcome[0].key.encode() == place
    assert not world.session.is_lost


def test_one_thing_at_a_time_needs_one_connection() -> None:
    world = World()
    world.result(world.result(world.lock()).release())
    world.result(world.client.put("/a", b""))
    world.pass_time(5)
    assert world.most_wires == 1
    world.result(world.client.__aexit__())
    assert not world.wires


def test_a_transaction_is_not_sent_on_a_connection_that_the_server_has_closed() -> None:
    world = World()
    world.wires[0].deliver(b"")
    assert isinstance(world.result(world.client.put("/a", b"")), int)


def test_a_watch_that_is_not_read_holds_up_nothing_and_misses_nothing() -> None:
    world = World()
    slow, quick = world.client.watch(key="/a"), world.client.watch(key="/a")
    for watch in (slow, quick):
        world.result(anext(watch))
    revisions = []
    for _ in range(10):
        revisions.append(world.result(world.client.put("/a", bytes(multiplex.WINDOW_BYTES))))
        assert world.result(anext(quick)).revision == revisions[-1]
    assert world.house.site.feed.lag > 0
    told = [world.result(anext(slow)) for _ in revisions]
    assert [line.revision for line in told if isinstance(line, Events)] == revisions
    for watch in (slow, quick):
        world.result(watch.aclose())
    assert len(world.house.site.feed) == 0


def test_a_request_that_is_too_large_does_not_end_the_others() -> None:
    world = World()
    _, small = world.start(world.client.put("/a", b""))
    refusal = world.result(world.client.put("/b", bytes(world.house.site.body_limit_bytes)))
    assert isinstance(refusal, ApiError)
    assert refusal.code == "value_too_large"
    assert isinstance(small[0], int)


def test_without_multiplexing_watches_never_queue_and_leave_room_for_lock_waits() -> None:
    world = World(False)
    watches = [world.client.watch(key="/a") for _ in range(PLAIN_WAITS + 10)]
    firsts = [world.start(anext(watch)) for watch in watches]
    world.settle()
    assert all(isinstance(outcome[0], Progress) for _, outcome in firsts)
    for _ in range(100):
        world.start(world.lock())
    world.pass_time(11)
    assert len(world.queue) == 1 + LOCK_PLACES
    assert not world.session.is_lost
    for watch in watches:
        world.result(watch.aclose())
    assert len(world.queue) == 100


def test_a_lock_whose_answer_arrives_when_the_session_may_have_expired_is_not_held() -> None:
    world = World()
    _, outcome = world.start(world.lock())
    world.now_s = lambda: world.session.lost_at_s  # as after a pause of the process
    world.settle()
    assert outcome[0].code == "session_expired"
    assert not world.queue
