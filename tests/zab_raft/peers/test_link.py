"""A link to a member: when it dials, how long it waits, and what it does when it is told to hurry or to stop."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionRefusedError
from twisted.internet.task import Clock
from twisted.logger import Logger, capturedLogs, formatEvent

from znoded.net.rate_limited_log import RateLimitedLog
from znoded.zab_raft.peers.handshake import Refused
from znoded.zab_raft.peers.levels import Levels
from znoded.zab_raft.peers.link import Link
from znoded.zab_raft.peers.placement import Placement


class HandConnection:
    """A connection that was dialled; the test says when it ends."""

    def __init__(self) -> None:
        self.closing = False
        self.on_ended: Callable[[bool, str], None] = lambda by_other, why: None
        self.fault = ""
        self.versions = Levels().versions

    def close(self) -> None:
        self.closing = True


class HandDialler:
    """Dials that the test answers."""

    def __init__(self, address: str) -> None:
        self.reactor = Clock()
        self.dials: list[Deferred[Any]] = []
        self.cancelled = 0
        self.expected_address = address

    def dial(self, address: str) -> Deferred[Any]:
        assert address == self.expected_address
        self.dials.append(Deferred(self._cancelled))
        return self.dials[-1]

    def _cancelled(self, dial: Deferred[Any]) -> None:
        self.cancelled += 1


class Events:
    def __init__(self) -> None:
        self.received: list[tuple[Any, ...]] = []

    def link_opened(self, raft_id: int) -> None:
        self.received.append(("opened", raft_id))

    def link_lost(self, raft_id: int, by_other: bool) -> None:
        self.received.append(("lost", raft_id, by_other))


class Bench:
    """A link under test."""

    def __init__(self, random: Callable[[], float] = lambda: 0.0, address: str = "second:2888") -> None:
        self.dialler = HandDialler(address)
        self.events = Events()
        dialler: Any = self.dialler
        self.link = Link(
            dialler,
            7,
            2,
            address=address,
            events=self.events,
            placement=Placement("", {}),
            random=random,
            log=RateLimitedLog.about(Logger(), Clock(), "links", 6),
        )
        self.link.start()

    def fail(self) -> None:
        self.dialler.dials[-1].errback(ConnectionRefusedError())

    def answer(self) -> HandConnection:
        connection = HandConnection()
        self.dialler.dials[-1].callback(connection)
        return connection

    def pause_s(self) -> float:
        """How long it is until the next dial."""
        before, begun_s = len(self.dialler.dials), self.dialler.reactor.seconds()
        (call,) = self.dialler.reactor.getDelayedCalls()
        self.dialler.reactor.advance(call.getTime() - begun_s)
        assert len(self.dialler.dials) == before + 1
        return round(self.dialler.reactor.seconds() - begun_s, 6)


def test_pauses_double_up_to_a_second() -> None:
    bench = Bench()
    pauses = []
    for _ in range(7):
        bench.fail()
        pauses.append(bench.pause_s())
    assert pauses == [0.05, 0.1, 0.2, 0.4, 0.8, 1.0, 1.0]


@pytest.mark.parametrize(("failure", "count"), [(ConnectionRefusedError(), 1), (Refused("no"), 0)])
def test_that_nobody_is_there_is_logged_once(failure: Exception, count: int) -> None:
    """A refusal was logged where it was met."""
    with capturedLogs() as events:
        bench = Bench()
        for _ in range(3):
            bench.dialler.dials[-1].errback(failure)
            bench.pause_s()
    assert len(events) == count


def test_a_lost_connection_is_logged_with_its_cause_but_not_as_a_flood() -> None:
    with capturedLogs() as events:
        bench = Bench()
        for fault in ("", "packet loss", *[""] * 20):
            connection = bench.answer()
            connection.fault = fault
            connection.on_ended(True, "Connection was closed.")
            bench.pause_s()
    assert [formatEvent(event) for event in events[1:4:2]] == [
        "lost the connection to member 2 at second:2888: Connection was closed; reconnecting",
        "lost the connection to member 2 at second:2888: packet loss; reconnecting",
    ]
    assert len(events) == 6


def test_pauses_differ_by_up_to_half() -> None:
    bench = Bench(lambda: 1.0)
    bench.fail()
    assert bench.pause_s() == 0.025


@pytest.mark.parametrize(("lasted_s", "pause_s"), [(1.0, 0.05), (0.9, 0.4)])
def test_a_connection_that_lasts_makes_the_next_pause_short_again(lasted_s: float, pause_s: float) -> None:
    bench = Bench()
    for _ in range(3):
        bench.fail()
        bench.pause_s()
    connection = bench.answer()
    assert bench.link.connected
    bench.dialler.reactor.advance(lasted_s)
    connection.on_ended(True, "reset")
    assert not bench.link.connected
    assert bench.pause_s() == pause_s
    assert bench.events.received == [("opened", 7), ("lost", 7, True)]


def test_a_member_that_shows_up_is_dialled_at_once() -> None:
    bench = Bench()
    bench.fail()
    bench.link.retry_now()
    assert len(bench.dialler.dials) == 2
    assert not bench.dialler.reactor.getDelayedCalls()
    bench.link.retry_now()  # it is being dialled already
    assert len(bench.dialler.dials) == 2


def test_a_member_without_an_address_is_dialled_once_it_announces_one() -> None:
    bench = Bench(address="")
    assert not bench.dialler.dials
    bench.dialler.expected_address = "second:2888"
    bench.link.retry_now("second:2888")
    bench.answer()
    assert bench.link.connected


def test_the_link_offers_its_connection_while_there_is_one() -> None:
    bench = Bench()
    assert bench.link.lanes is None
    connection = bench.answer()
    assert bench.link.lanes is connection
    connection.on_ended(True, "closed")
    assert bench.link.lanes is None


def test_a_link_that_is_broken_off_is_not_connected() -> None:
    bench = Bench()
    connection = bench.answer()
    bench.link.break_off()
    assert connection.closing
    assert not bench.link.connected
    connection.on_ended(False, "aborted")
    assert bench.events.received[-1] == ("lost", 7, False)
    assert bench.pause_s() == 0.05


@pytest.mark.parametrize("state", ["dialling", "waiting", "open"])
def test_a_stopped_link_does_nothing_more(state: str) -> None:
    bench = Bench()
    connection = None
    if state == "waiting":
        bench.fail()
    elif state == "open":
        connection = bench.answer()
    bench.events.received.clear()
    bench.link.stop()
    if connection:
        assert connection.closing
        connection.on_ended(False, "aborted")
    assert bench.dialler.cancelled == (state == "dialling")
    assert not bench.dialler.reactor.getDelayedCalls()
    assert len(bench.dialler.dials) == 1
    assert not bench.events.received
    assert not bench.link.connected
