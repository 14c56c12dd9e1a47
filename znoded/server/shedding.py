"""Disconnects clients so that they move to other servers: for `znoded rebalance`, or when this member is failing."""

from __future__ import annotations

import random
from collections.abc import Collection, Sequence
from itertools import islice
from typing import Any, Protocol

from twisted.logger import Logger

from znoded.common.backoff import Backoff
from znoded.net.reactor.interface import Reactor
from znoded.server.availability import DRAINING, Availability
from znoded.server.backend import Backend
from znoded.server.connection import OPEN, ClientConnection
from znoded.server.drain import Drain, Drainable
from znoded.server.state import ServerState
from znoded.status.cluster_survey import ClusterSurvey
from znoded.tree.sessions import Session
from znoded.zab_raft.replica.fitness.ranking import FAILING, UNFIT
from znoded.zab_raft.replica.fitness.report import LASTING_S, MAX_PAUSE_S

#: The topics of the two cluster-wide requests (see `ClusterSurvey`) that a rebalance makes.
COUNT, SHED = "count connections", "shed connections"
#: A response offers up to this many movable sessions without ephemerals, and as many with ephemerals.
MAX_OFFERED = 500
#: How long after a drain unanswered connections are aborted. It is short, since their pings are not read meanwhile.
GRACE_MS = 1_000
#: How many of a session's ephemerals are checked to guess whether it holds locks.
MAX_PATHS_CHECKED = 16
SEQUENCE_DIGITS = 10
#: The shortest session timeout that is safe to move. Java's client may wait 2 s to reconnect, and its last ping may
#: already be a third of the timeout old.
MIN_TIMEOUT_MS = 4_000

log = Logger()


class Sheddable(Drainable, Protocol):
    def abort(self) -> None:
        """Close the connection immediately."""


class ApiConnections(Protocol):
    """The interface for counting the HTTP API's connections, and choosing some to close."""

    connections_count: int

    def movable(self) -> Sequence[Sheddable]:
        """Return the connections that are safe to close: no client on them would lose its place in a lock's queue."""


class Shedding:
    """Counts client connections, and closes some to rebalance the cluster or to move clients off a failing member."""

    def __init__(
        self, state: ServerState, availability: Availability, backend: Backend, reactor: Reactor, survey: ClusterSurvey
    ) -> None:
        self.api: ApiConnections | None = None  # set when the HTTP API starts
        self._state = state
        self._availability = availability
        self._backend = backend
        self._reactor = reactor
        self._moved: set[int] = set()
        self._pause = Backoff(LASTING_S, MAX_PAUSE_S)
        survey.on(COUNT, self._count, members_only=True)
        survey.on(SHED, self._shed, members_only=True)

    @property
    def _fault(self) -> str:
        """Why this member cannot take part in moving clients (draining, no leader, no writes); empty if it can."""
        if self._availability.is_draining:
            return DRAINING
        if self._availability.rejects_clients or not self._backend.reaches_leader:
            return "it does not serve clients"
        return "" if self._backend.writable else "it takes no writes"

    def _connections(self) -> list[ClientConnection]:
        admitted = self._state.admission.connections
        return [each for each in admitted if each.state is OPEN and each.owns_session and not each.is_own]

    def _movable(self, connections: list[ClientConnection], min_timeout_ms: int) -> list[Session]:
        """Return the sessions whose timeout is long enough to survive a reconnect.

        Paused connections are skipped, because their last ping may have been long ago.
        """
        sessions = (self._state.tree.sessions.get(each.session_id) for each in connections if each.is_reading)
        return [each for each in sessions if each is not None and each.timeout_ms >= min_timeout_ms]

    def _count(self, request: Any) -> dict[str, Any]:
        """For `znoded rebalance`: return the connection counts, and a sample of sessions that can safely move."""
        connections, api = self._connections(), self.api
        sessions = self._movable(connections, request["min_timeout_ms"])
        groups = [each for each in sessions if not each.ephemerals], [each for each in sessions if each.ephemerals]
        offered = [each for group in groups for each in random.sample(group, min(len(group), MAX_OFFERED))]
        return {
            "fault": self._fault,
            "connections": len(connections),
            "api_connections": api.connections_count if api else None,
            "movable": [[each.id, _classify(each.ephemerals or ())] for each in offered],
        }

    def _shed(self, request: Any) -> dict[str, Any]:
        """For `znoded rebalance`: gradually close the requested client connections, and return which were chosen."""
        if self._fault:
            return {"sessions": [], "api_connections": 0}
        wanted, api = set(request["sessions"]), self.api
        clients = [each for each in self._connections() if each.session_id in wanted and each.is_reading]
        api_count = request["api"].get(str(self._state.number), 0)
        of_api = api.movable() if api and api_count else []
        chosen: list[Sheddable] = [*clients, *random.sample(of_api, min(len(of_api), api_count))]
        if chosen:
            log.info("closing {count} client connections for a rebalance", count=len(chosen))
            self._drain(chosen, request["within_ms"])
        return {"sessions": [each.session_id for each in clients], "api_connections": len(chosen) - len(clients)}

    def tick(self) -> None:
        """If this member is rated as failing (bad network, or lagging), disconnect its clients so that they move.

        Each session is disconnected only once: if its client comes back, it probably cannot reach any other server.
        """
        grade = self._backend.grade
        if grade < UNFIT:
            self._moved.clear()
        if grade < FAILING or self._fault or not self._pause.is_due(self._reactor.seconds()):
            return
        connections = self._connections()
        self._moved = {each for each in self._moved if each in self._state.tree.sessions}
        sessions = {each.id for each in self._movable(connections, MIN_TIMEOUT_MS)} - self._moved
        self._moved |= sessions
        clients = [each for each in connections if each.session_id in sessions]
        if chosen := [*clients, *(self.api.movable() if self.api else ())]:
            text = "closing {count} client connections: this member is unfit, and others serve them faster"
            log.warn(text, event="clients_moved", count=len(chosen))
            self._drain(chosen, GRACE_MS)

    def _drain(self, connections: Sequence[Sheddable], within_ms: int) -> None:
        Drain(self._reactor, connections, within_ms, GRACE_MS).done.addCallback(lambda _: _abort(connections))


def _classify(ephemerals: Collection[bytes]) -> str:
    """Classify a session as holding "locks", "ephemerals" or "nothing". Sequential ephemerals count as locks."""
    if any(path[-SEQUENCE_DIGITS:].isdigit() for path in islice(ephemerals, MAX_PATHS_CHECKED)):
        return "locks"
    return "ephemerals" if ephemerals else "nothing"


def _abort(connections: Sequence[Sheddable]) -> None:
    for each in connections:
        if not each.is_closed:
            each.abort()
