"""The member's own session: writes like a client's, through whatever happens to the member."""

from __future__ import annotations

from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from tests.server.harness import ServerHarness
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.jute.records import Acl, CreateRequest, SetDataRequest
from znoded.server.sessions import local_session
from znoded.server.sessions.local_session import Busy, LocalSession, NotWritten, OutcomeUnknown
from znoded.tree.commands import encode_identities
from znoded.tree.txn_records import Kind, TxnOp, TxnReply, TxnRequest

TIMEOUT_MS = 5_000
ANYONE = encode_identities(())


def put(path: bytes, data: bytes = b"") -> bytes:
    op = TxnOp(Kind.PUT, path, data, None, 0, -1, None, False)
    return TxnRequest(0, (), (op,), ()).encode()


class LocalHarness(ServerHarness):
    """A member that writes for itself."""

    def __init__(self, **keys: Any) -> None:
        super().__init__(**keys)
        self.now_ms = self.member.state.monotonic_ms()
        self.member.state.monotonic_ms = lambda: self.now_ms  # type: ignore[method-assign]
        self.session = LocalSession(
            self.member.state, self.member.availability, self.member.connections, self.clock, TIMEOUT_MS
        )

    def open(self) -> None:
        self.session.start()
        self.pass_time(0)
        self.replica.commit()
        self.pass_time(0)

    def pass_time(self, time_ms: int) -> None:
        self.now_ms += time_ms
        self.clock.advance(time_ms / 1000)
        self.clock.advance(0)

    def write(self, record: bytes) -> list[Any]:
        """What becomes of a write: filled when it is known."""
        outcome: list[Any] = []
        done: Deferred[Any] = self.session.write(record, ANYONE)
        done.addBoth(lambda result: outcome.append(result.type if isinstance(result, Failure) else result))
        return outcome


@pytest.fixture
def server() -> LocalHarness:
    server = LocalHarness()
    server.open()
    return server


def test_a_write_is_answered_with_its_zxid(server: LocalHarness) -> None:
    outcome = server.write(put(b"/a"))
    assert outcome == []
    server.replica.commit()
    server.pass_time(0)
    (written,) = outcome
    assert (written.error, written.zxid) == (0, server.member.state.zxid)
    assert TxnReply.decode(Reader(written.body)).holds


def test_it_counts_for_no_limit_of_those_who_connect() -> None:
    server = LocalHarness(**{"limits.connections": 1, "limits.connections_per_address": 1})
    server.open()
    client = server.client()
    assert client.established
    assert not client.is_closed


def test_writes_wait_for_the_session(server: LocalHarness) -> None:
    waiting = LocalHarness()
    outcome = waiting.write(put(b"/a"))
    waiting.open()
    waiting.replica.commit()
    waiting.pass_time(0)
    assert outcome[0].error == 0


def test_what_was_not_sent_in_time_was_not_written() -> None:
    server = LocalHarness()
    server.member.availability.serving = False
    server.session.start()
    outcome = server.write(put(b"/a"))
    for _ in range(TIMEOUT_MS // 500):
        assert outcome == []
        server.pass_time(500)
    assert outcome == [NotWritten]


def test_what_was_sent_and_not_answered_in_time_is_unknown(server: LocalHarness) -> None:
    outcome = server.write(put(b"/a"))
    for _ in range(TIMEOUT_MS // 500):
        assert outcome == []
        server.pass_time(500)
    assert outcome == [OutcomeUnknown]
    server.pass_time(500)
    server.replica.commit()
    server.pass_time(0)
    assert b"/a" in server.member.tree.nodes
    later = server.write(put(b"/b"))
    server.replica.commit()
    server.pass_time(0)
    assert later[0].error == 0


def test_a_session_that_is_lost_is_followed_by_another(server: LocalHarness) -> None:
    outcome = server.write(put(b"/a"))
    (connection,) = server.member.admission
    connection.abort()
    server.pass_time(0)
    assert outcome == [OutcomeUnknown]
    later = server.write(put(b"/b"))
    server.pass_time(500)
    server.replica.commit()
    server.pass_time(0)
    server.replica.commit()
    server.pass_time(0)
    assert later[0].error == 0


def test_it_is_kept_alive(server: LocalHarness) -> None:
    (connection,) = server.member.admission
    live = connection.live
    assert live is not None
    live.contact_ms = 0
    server.pass_time(500)
    assert live.contact_ms > 0


def test_more_than_the_member_takes_waits_and_is_written_in_order() -> None:
    server = LocalHarness(**{"limits.outstanding_per_connection": 2})
    server.open()
    outcomes = [server.write(put(b"/a", b"%d" % number)) for number in range(7)]
    assert len(server.replica.collected) == 2
    for _ in range(10):
        server.replica.commit()
        server.pass_time(0)
    zxids = [outcome[0].zxid for outcome in outcomes]
    assert zxids == sorted(zxids)
    assert server.member.tree.nodes[b"/a"][4:5] == b"6"


def test_only_so_much_may_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_session, "MAX_WAITING_WRITES", 2)
    server = LocalHarness()
    for _ in range(2):
        server.write(put(b"/a"))
    with pytest.raises(Busy):
        server.session.write(put(b"/a"), ANYONE)


def test_a_write_that_is_given_up_does_not_answer_the_next(server: LocalHarness) -> None:
    done = server.session.write(put(b"/a"), ANYONE)
    done.addErrback(lambda _cancelled: None)
    done.cancel()
    outcome = server.write(put(b"/b"))
    server.replica.commit()
    server.pass_time(0)
    assert outcome[0].zxid == server.member.state.zxid


def test_a_member_that_stops_closes_it(server: LocalHarness) -> None:
    server.session.stop()
    server.write(put(b"/a"))
    assert not server.replica.collected
    server.pass_time(0)
    server.pass_time(1_000)
    assert not list(server.member.admission)


def test_the_bytes_that_wait_are_limited_and_freed_by_each_timeout(monkeypatch):
    monkeypatch.setattr(local_session, "MAX_WAITING_BYTES", 100)
    server = LocalHarness()
    server.member.availability.serving = False
    server.session.start()
    outcomes = [server.write(bytes(size)) for size in (10, 20)]
    server.pass_time(500)
    outcomes.append(server.write(bytes(65)))
    with pytest.raises(Busy, match=r"\b3 .* 95 "):
        server.write(bytes(6))
    server.pass_time(TIMEOUT_MS - 500)
    assert outcomes == [[NotWritten], [NotWritten], []]
    server.write(bytes(35))
    with pytest.raises(Busy):
        server.write(bytes(1))
    server.session.stop()


def test_each_write_has_its_own_operation_and_identities(server):
    ann, errors = encode_identities([(b"ip", b"192.0.2.8")]), []
    create = CreateRequest(b"/a", b"", (Acl(31, b"ip", b"192.0.2.8"),), 0)
    server.session.write(create.encode(), ANYONE, Op.CREATE)
    for identities in ann, ANYONE, ann:
        done = server.session.write(SetDataRequest(b"/a", b"x", -1).encode(), identities, Op.SET_DATA)
        done.addCallback(lambda written: errors.append(written.error))
    server.replica.commit()
    assert errors == [0, ErrorCode.NO_AUTH, 0]


def test_it_connects_when_clients_may_and_asks_for_the_longest_timeout():
    server = LocalHarness()
    server.replica.stall = "its disk hangs"
    server.session.start()
    assert not list(server.member.admission)
    server.replica.stall = ""
    server.pass_time(500)
    outcome = server.write(put(b"/a"))
    for _ in range(TIMEOUT_MS // 500):  # the session is not committed
        server.pass_time(500)
    server.replica.commit()
    assert (outcome, server.replica.collected) == ([NotWritten], [])
    assert [live.timeout_ms for live in server.member.sessions] == [server.member.config.session_timeout_max_ms]


def test_a_lost_session_fails_only_the_writes_that_were_sent_and_are_still_awaited():
    server = LocalHarness(**{"limits.outstanding_per_connection": 3})
    server.open()
    overdue = server.write(put(b"/a"))
    server.pass_time(TIMEOUT_MS)
    assert overdue == [OutcomeUnknown]
    outcomes = [server.write(put(b"/b%d" % number)) for number in range(6)]
    (connection,) = server.member.admission
    connection.abort()
    for _ in range(8):
        server.pass_time(500)
        server.replica.commit()
    assert (outcomes[0], outcomes[-1][0].zxid) == ([OutcomeUnknown], server.member.state.zxid)


def test_a_write_that_the_member_held_back_is_sent_when_it_reads_again(server):
    (connection,) = server.member.admission
    connection.transport.pauseProducing()
    server.write(put(b"/a"))
    assert server.replica.collected == []
    connection.transport.resumeProducing()
    server.pass_time(0)
    assert len(server.replica.collected) == 1
