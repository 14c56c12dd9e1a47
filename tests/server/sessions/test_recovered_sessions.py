"""Sessions over a restart: what the log held counts, not what this process saw."""

from __future__ import annotations

from unittest import mock

import pytest
from twisted.internet.defer import Deferred

from tests.jute.factory import i4
from tests.server import harness
from tests.server.harness import Client, HandReplica, ServerHarness, close, create, ping, set_data
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.tree.commands import HEAD, encode_command

STEP_S = 0.25


class RecordedReplica(HandReplica):
    """A log that the next member starts from."""

    log: list[bytes] = []
    starts = 0

    def start(self, application) -> Deferred[None]:
        RecordedReplica.starts += 1
        self.term = RecordedReplica.starts
        self._index = len(self.log)
        application.machine.apply_batch(1, list(self.log))
        return super().start(application)

    def commit(self, count: int | None = None) -> None:
        self.log += self.collected[:count]
        super().commit(count)


@pytest.fixture(autouse=True)
def recorded_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RecordedReplica, "log", [])
    monkeypatch.setattr(RecordedReplica, "starts", 0)
    monkeypatch.setattr(harness, "HandReplica", RecordedReplica)


def look(server: ServerHarness) -> None:
    """Fire the timer of silent sessions, as if the time since the last look had passed without a pause."""
    clock = server.member._session_clock
    clock.start()
    clock._check()


def pass_time(server: ServerHarness, time_ms: int) -> None:
    """Let the member's clock go on, and its timer of silent sessions fire."""
    now_ms = server.member.state.monotonic_ms() + time_ms
    server.member.state.monotonic_ms = lambda: now_ms  # type: ignore[method-assign]
    look(server)
    server.replica.commit()  # the probe
    let_time_pass(server, STEP_S, 1)


def taken_over(server: ServerHarness, owner: Client) -> Client:
    """The same session on another connection."""
    client = server.connect()
    client.shake(owner.session_id, owner.password)
    server.replica.commit()
    client.established()
    return client


def test_a_session_that_was_taken_over_before_a_restart_still_ends() -> None:
    before = ServerHarness()
    client = taken_over(before, before.client())
    client.send(create(1, b"/lock", flags=1))
    before.replica.commit()
    after = ServerHarness()
    assert b"/lock" in after.member.tree.nodes
    pass_time(after, 60_000)
    assert b"/lock" not in after.member.tree.nodes
    assert not after.member.tree.sessions


def test_an_end_that_apply_refuses_comes_due_again() -> None:
    server = ServerHarness()
    client = server.client()
    server.member.tree.term += 1  # the end is decided under another term
    pass_time(server, 60_000)
    assert client.session_id in server.member.tree.sessions
    assert client.connection.is_reading
    server.member.tree.term -= 1
    pass_time(server, 60_000)
    assert not server.member.tree.sessions


def test_a_session_id_is_not_given_out_again_when_the_clock_was_set_back() -> None:
    with mock.patch("time.time", return_value=1_790_000_000.0):
        before = ServerHarness()
        first = before.client()
        first.send(close(1))
        before.replica.commit()
        after = ServerHarness()
        assert after.client().session_id != first.session_id


@pytest.mark.parametrize("mark", [0, 0xFFFFFF])
def test_what_the_last_process_proposed_is_not_taken_for_this_ones(mark: int) -> None:
    """It is still on its way to the leader when its member is back, and the client too."""
    before = ServerHarness()
    owner = before.client()
    lost = before.connect()
    lost.shake(owner.session_id, owner.password)
    (attach,) = before.replica.collected
    time_ms, session_id, number, *_ = HEAD.unpack_from(attach)
    write = encode_command(time_ms, session_id, number, 1, Op.CREATE, b"", create(0, b"/lost")[12:])

    after = ServerHarness()
    after.member.handshake._mark = mark
    client = after.connect()
    client.shake(owner.session_id, owner.password)
    after.replica.collected.insert(0, attach)
    after.replica.commit()
    client.send(set_data(1, b"/nothing"))
    after.replica.collected.insert(0, write)
    after.replica.commit()
    # The greater mark has the session. The other one's client is sent away, and may come again.
    assert client.transport.aborted == (mark == 0)
    assert [frame[12:16] for frame in client.frames()[1:]] == ([] if mark == 0 else [i4(ErrorCode.NO_NODE)])


def test_a_client_that_was_not_served_in_time_is_heard_before_its_session_ends(monkeypatch) -> None:
    """The process was busy or stopped, and what clients sent meanwhile is served after the timer."""
    server = ServerHarness()
    client = server.client(timeout_ms=4_000)
    now_ms = server.member.state.monotonic_ms() + 7_000
    server.share_clock(monkeypatch)
    with mock.patch.object(server.member.state, "monotonic_ms", return_value=now_ms):
        look(server)
        client.send(ping())
        let_time_pass(server, STEP_S, 3)
    assert client.session_id in server.member.tree.sessions


def test_a_client_is_not_answered_any_more_once_its_session_is_to_end() -> None:
    """It would take an answer for a sign that it has the session for another timeout."""
    server = ServerHarness()
    client = server.client(timeout_ms=4_000)
    now_ms = server.member.state.monotonic_ms() + 7_000
    with mock.patch.object(server.member.state, "monotonic_ms", return_value=now_ms) as clock:
        look(server)
        server.replica.commit()  # the probe
        clock.return_value += 250
        server.clock.advance(STEP_S)
        assert not client.connection.is_reading
        client.connection.resume_reading()
        assert not client.connection.is_reading, "whatever else it waited for"
        server.replica.commit()
    assert client.transport.aborted


def test_a_session_does_not_end_while_a_pause_is_not_over_for_its_client() -> None:
    """The process was stopped between the tick and the decision, and what clients sent is served after that."""
    server = ServerHarness()
    client = server.client(timeout_ms=4_000)
    now_ms = server.member.state.monotonic_ms() + 7_000
    with mock.patch.object(server.member.state, "monotonic_ms", return_value=now_ms) as clock:
        look(server)
        server.replica.commit()  # the probe
        clock.return_value += 5 * server.member.config.tick_ms
        server.clock.advance(STEP_S)
        server.replica.commit()
        assert client.session_id in server.member.tree.sessions
        clock.return_value += 4_000 + server.member.config.tick_ms
        pass_time(server, 0)
        assert client.session_id not in server.member.tree.sessions


def test_a_session_ends_however_short_the_tick_is_and_late_the_process() -> None:
    """Being late by more than two such ticks is no pause."""
    server = ServerHarness(tick_ms=10)
    client = server.client(timeout_ms=200)
    let_time_pass(server, 0.03, 30)
    assert client.session_id not in server.member.tree.sessions


@pytest.mark.parametrize("tick_ms", [1, 10])
def test_no_timer_is_left_when_a_member_with_a_short_tick_stops(tick_ms: int) -> None:
    server = ServerHarness(tick_ms=tick_ms)
    let_time_pass(server, 0.001, 410)
    server.member.stop()
    assert server.clock.getDelayedCalls() == []


def let_time_pass(server: ServerHarness, step_s: float, steps: int) -> None:
    """Let the timers fire, which see the time of the test's clock."""
    start_ms = server.member.state.monotonic_ms()
    start_s = server.clock.seconds()
    server.member.state.monotonic_ms = lambda: start_ms + round((server.clock.seconds() - start_s) * 1000)  # type: ignore[method-assign]
    for _ in range(steps):
        server.clock.advance(step_s)
        server.replica.commit()
