"""The queue of requests for new sessions. A client without a session loses nothing by waiting, so resumes go first."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.server import debug_log
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.connection import OPENING, ClientConnection
from znoded.server.limiter import Limiter
from znoded.server.state import ServerState
from znoded.tree.proposals import new_session

#: New sessions that may be on their way through the log. An attach waits behind no more than these.
MAX_PROPOSED = 1024
#: During a reconnect storm, so many are opened.
STORM_SESSIONS_PER_SECOND = 250
STEP_S = 0.02


def propose_session(
    state: ServerState, backend: Backend, attach: int, timeout_ms: int, assigned: Callable[[int], None]
) -> bool:
    """With its first two arguments, the `OpenSession` of a member."""
    if len(state.sessions) >= state.limits.sessions:
        return False
    session_id = state.next_session_id()
    if not backend.propose([new_session(wall_ms(), session_id, attach, timeout_ms, None)]):
        return False
    assigned(session_id)
    return True


class NewSessions:
    """Opens sessions in the order of their requests."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        limiter: Limiter,
        reactor: Reactor,
        propose: Callable[[ClientConnection, int], None],
    ) -> None:
        """`propose(connection, timeout_ms)` hands a session to the log, or closes the connection."""
        self._state = state
        self._availability = availability
        self._limiter = limiter
        self._reactor = reactor
        self._propose = propose
        self._waiting: OrderedDict[ClientConnection, int] = OrderedDict()  # with the timeout in ms
        #: The connections whose sessions are on their way through the log.
        self.proposed: set[ClientConnection] = set()
        self._is_stepping = False
        self.delayed_count = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def ask(self, connection: ClientConnection, timeout_ms: int) -> None:
        """Open a session for this connection, now or when its turn comes."""
        if not (self._waiting or self._availability.has_storm or len(self.proposed) >= MAX_PROPOSED):
            self._open(connection, timeout_ms)
        elif len(self._waiting) >= self._state.limits.new_sessions_waiting:
            why = f"{len(self._waiting)} clients already wait for a new session (limits.new_sessions_waiting)"
            self._limiter.cut_off(connection, why, "new_sessions_waiting")
        else:
            connection.state = OPENING
            self._waiting[connection] = timeout_ms
            self.delayed_count += 1
            self._step_later()

    def forget(self, connection: ClientConnection) -> None:
        """The connection has its session, or is closed."""
        self.proposed.discard(connection)
        self._waiting.pop(connection, None)

    def displace(self) -> ClientConnection | None:
        """Close the connection that came last, to make room for one that may resume a session; None if none waits."""
        if not self._waiting:
            return None
        connection, _ = self._waiting.popitem()
        self._limiter.cut_off(connection, "it waited for a new session while limits.connections was reached")
        return connection

    def _open(self, connection: ClientConnection, timeout_ms: int) -> None:
        self._propose(connection, timeout_ms)
        if connection.state is OPENING:
            self.proposed.add(connection)

    def _step_later(self) -> None:
        if not self._is_stepping:
            self._is_stepping = True
            self._reactor.callLater(STEP_S, self._step, self._reactor.seconds())

    def _step(self, since_s: float) -> None:
        self._is_stepping = False
        count = min(len(self._waiting), MAX_PROPOSED - len(self.proposed))
        if self._availability.has_storm:
            count = min(count, round((self._reactor.seconds() - since_s) * STORM_SESSIONS_PER_SECOND))
        for _ in range(count):
            connection, timeout_ms = self._waiting.popitem(last=False)
            if connection.has_ended:
                continue
            if self._availability.is_draining or self._availability.turns_clients_away or connection.client_has_closed:
                debug_log.client(connection, "handshake refused: this server stopped serving, or the client gave up")
                connection.abort()
            else:
                self._open(connection, timeout_ms)
        if self._waiting:
            self._step_later()
