"""The read gate of a cluster's member: a read waits until all that was committed before it arrived is applied here.

One round of questions is with the leader, the next one collects meanwhile: the cost is for a round, not for a read.
What a connection sends behind a read that waits, waits with it, so that its requests keep their order.

Who is answered may count on a session timeout from the moment at which it asked, as the holder of a lock does. So the
leader is told whom this member heard before it confirms anything.
"""

from __future__ import annotations

from collections.abc import Callable

from znoded.net.reactor.interface import Reactor
from znoded.server.connection import OPEN, UNTIL_CONFIRMED, ClientConnection
from znoded.zab_raft.replica.loop.coalescing import BatchWindow, DelayTimer

#: How long to wait, without a leader, before it is asked for again.
RETRY_S = 0.05
#: A connection is read from until so much of it waits.
HELD_BYTES_LIMIT = 256 * 1024
#: Behind a round for so many connections the next waits a moment for them, but for no more than fill a round.
BURST_CONNECTIONS = 16
FULL_ROUND_CONNECTIONS = 32
#: About what it takes to answer a read and to get the next.
WAIT_PER_READ_S = 50e-6


class ReadGate:
    """Holds what connections sent until their member has confirmed that its state is new enough for it."""

    def __init__(
        self,
        reactor: Reactor,
        serve: Callable[[list[tuple[ClientConnection, bytes]], bool, float], None],
        confirm: Callable[[Callable[[bool], None]], None],
        report: Callable[[], None],
        delays: bool,
    ) -> None:
        """`confirm(then)` calls `then(True)` when all that was committed before is applied, `then(False)` if never.

        `serve` is the pipeline's. `report` tells the leader who was heard. Unless `delays` are on, no round
        waits for more readers.
        """
        self.delay = DelayTimer(reactor.seconds)
        self._delays = delays
        self.confirm = confirm
        self._report = report
        self._reactor = reactor
        self._serve = serve
        self._readers = BatchWindow(reactor, BURST_CONNECTIONS, FULL_ROUND_CONNECTIONS, WAIT_PER_READ_S, self.ask)
        self._collecting: list[ClientConnection] = []
        #: With each connection, how many of the bytes that it keeps came before the leader was asked.
        self._asked: list[tuple[ClientConnection, int]] = []
        #: Since when the first of those that collect, and of those asked for, has waited.
        self._collecting_since_s = self._asked_since_s = 0.0

    @property
    def is_empty(self) -> bool:
        """Whether no connection waits here."""
        return not self._collecting and not self._asked

    def hold(self, connection: ClientConnection, data: bytes) -> None:
        """Have `data`, and what the connection sends behind it, served when it is confirmed. `ask` has to follow."""
        connection.keep(data, UNTIL_CONFIRMED)
        if not self._collecting:
            self._collecting_since_s = self._reactor.seconds()
        self._collecting.append(connection)

    def ask(self) -> None:
        """Begin the next round with all that is held, unless one is under way or more readers are expected."""
        if not self._collecting or self._asked:
            return
        has_come = self._readers.has_come(len(self._collecting))
        self.delay.note(not has_come)
        if has_come:
            self._asked = [(connection, len(connection.kept or b"")) for connection in self._collecting]
            self._asked_since_s = self._collecting_since_s
            self._report()
            self._collecting = []
            self.confirm(self._answered)

    def _answered(self, is_confirmed: bool) -> None:
        if not is_confirmed:
            self._reactor.callLater(RETRY_S, self.confirm, self._answered)
            return
        asked, self._asked = self._asked, []
        held_s = self._reactor.seconds() - self._asked_since_s
        if self._delays:
            self._readers.expect(len(asked) + len(self._collecting))
        confirmed, behind = [], []
        for connection, size_bytes in asked:
            if connection.state is OPEN and connection.kept:
                kept = connection.take_kept()
                confirmed.append((connection, kept[:size_bytes]))
                behind.append((connection, kept[size_bytes:]))
        self._serve(confirmed, True, held_s)
        for connection, rest in behind:
            if rest or not connection.is_reading:
                connection.serve_behind(rest)
        self.ask()
