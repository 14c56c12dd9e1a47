"""The read gate makes reads linearizable: each waits until all commands committed before it arrived are applied here.

One read-index request to the leader (a "round") confirms many reads. While one round is in flight, the next collects
reads. Input that follows a held read is held too, so that a connection's requests keep their order.

Before each round, the leader is told of the active sessions, unless it just was, so that it restarts their timeouts. A
client that gets a reply, such as a lock holder, can rely on a full session timeout from when it sent the request.
"""

from __future__ import annotations

from collections.abc import Callable

from znoded.net.reactor.interface import Reactor
from znoded.server.connection import OPEN, UNTIL_CONFIRMED, ClientConnection
from znoded.zab_raft.replica.loop.coalescing import BatchWindow, DelayTimer

#: The delay before retrying a confirmation that failed because there was no leader.
RETRY_S = 0.05
#: Reading from a connection pauses once this much of its input is held.
HELD_BYTES_LIMIT = 256 * 1024
#: After a round with at least this many connections, the next round briefly waits for the same number of readers, but
#: for no more than `FULL_ROUND_CONNECTIONS`.
BURST_CONNECTIONS = 16
FULL_ROUND_CONNECTIONS = 32
#: Roughly the time to answer one read and receive the next.
WAIT_PER_READ_S = 50e-6


class ReadGate:
    """Holds clients' reads until the leader has confirmed that the local state is current enough to serve them."""

    def __init__(
        self,
        reactor: Reactor,
        serve: Callable[[list[tuple[ClientConnection, bytes]], bool, float], None],
        confirm: Callable[[Callable[[bool], None]], None],
        report: Callable[[], None],
        delays: bool,
    ) -> None:
        """Create a gate that passes held requests to `serve` once the leader has confirmed that this server is current.

        `confirm(callback)` makes that read-index request, and `report()` first sends the leader the active sessions.
        `delays` allows a short wait before the request, so that more reads can share it.
        """
        self.delay = DelayTimer(reactor.seconds)
        self._delays = delays
        self.confirm = confirm
        self._report = report
        self._reactor = reactor
        self._serve = serve
        self._readers = BatchWindow(
            reactor, BURST_CONNECTIONS, FULL_ROUND_CONNECTIONS, WAIT_PER_READ_S, self.start_round
        )
        self._collecting: list[ClientConnection] = []
        #: The current round: each connection, and how many of its buffered bytes arrived before the round began.
        self._in_flight: list[tuple[ClientConnection, int]] = []
        #: When the first connection joined `_collecting`, and the same for the round in flight.
        self._collecting_since_s = self._in_flight_since_s = 0.0

    @property
    def is_empty(self) -> bool:
        """Whether no connection has reads that wait for the leader's confirmation."""
        return not self._collecting and not self._in_flight

    def hold(self, connection: ClientConnection, data: bytes) -> None:
        """Hold `data` and the connection's later input until the leader confirms. Call `start_round` afterwards."""
        connection.buffer(data, UNTIL_CONFIRMED)
        if not self._collecting:
            self._collecting_since_s = self._reactor.seconds()
        self._collecting.append(connection)

    def start_round(self) -> None:
        """Send one read-index request for all waiting reads, unless one is in flight or the batch may still grow."""
        if not self._collecting or self._in_flight:
            return
        is_ready = self._readers.is_ready(len(self._collecting))
        self.delay.note(not is_ready)
        if is_ready:
            self._in_flight = [(connection, len(connection.buffered or b"")) for connection in self._collecting]
            self._in_flight_since_s = self._collecting_since_s
            self._report()
            self._collecting = []
            self.confirm(self._on_confirmation)

    def _on_confirmation(self, is_confirmed: bool) -> None:
        if not is_confirmed:
            self._reactor.callLater(RETRY_S, self.confirm, self._on_confirmation)
            return
        in_flight, self._in_flight = self._in_flight, []
        held_s = self._reactor.seconds() - self._in_flight_since_s
        if self._delays:
            self._readers.expect(len(in_flight) + len(self._collecting))
        confirmed, unconfirmed = [], []
        for connection, size_bytes in in_flight:
            if connection.state is OPEN and connection.buffered:
                buffered = connection.take_buffered()
                confirmed.append((connection, buffered[:size_bytes]))
                unconfirmed.append((connection, buffered[size_bytes:]))
        self._serve(confirmed, True, held_s)
        for connection, rest in unconfirmed:
            if rest or not connection.is_reading:
                connection.serve_rest(rest)
        self.start_round()
