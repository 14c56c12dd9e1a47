"""Non-Raft messages between members: surveys (cluster-wide status queries) and session reports."""

from __future__ import annotations

from collections import deque
from functools import partial

from znoded.common.session_reports import Activity, ClientReport
from znoded.server.state import ServerState
from znoded.status.cluster_survey import NOT_CONNECTED, Neighbour, Place
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.replica import Replica

#: The maximum number of reports that wait for the leader to apply its log. Beyond it, the oldest are dropped.
MAX_WAITING_REPORTS = 10_000


def other_members(replica: Replica) -> list[Neighbour]:
    """Return the other members, including learners, as targets for status queries. Empty until this one has joined."""
    if replica.standalone or not replica.has_joined:
        return []
    return [member_neighbour(replica, raft_id) for raft_id in replica.bus.recipients(FrameKind.SURVEY)]


def member_neighbour(replica: Replica, raft_id: int) -> Neighbour:
    """Return the member `raft_id` as a target for status queries. It need not be in the membership yet."""
    member = replica.membership.members.get(raft_id)
    number = member.number if member else None
    fault = "" if replica.is_connected(raft_id) else NOT_CONNECTED
    send = partial(replica.bus.send_to, raft_id, FrameKind.SURVEY)
    return Neighbour(raft_id, Place.ABOVE, f"member {number}", send, fault, number)


class SessionReportReceiver:
    """Receives, at the leader, other processes' reports of active sessions and of their clients."""

    def __init__(self, state: ServerState, replica: Replica) -> None:
        self._state = state
        self._sessions = state.sessions
        self._replica = replica
        #: Per report of clients: the last log index at its arrival, and the time of its arrival.
        self._waiting: deque[tuple[int, ClientReport, int]] = deque(maxlen=MAX_WAITING_REPORTS)

    def reported(self, _raft_id: int, payload: bytes) -> None:
        """Handle a report, which lists either recently active sessions or their clients."""
        if clients := ClientReport.decode(payload):
            self._waiting.append((self._replica.last_index, clients, self._state.monotonic_ms()))
            self.tick()
        # A follower must not extend a session without the leader's knowledge.
        elif self._sessions.leads() and (report := Activity.decode(payload)):
            self._sessions.receive_report(report, self._state.monotonic_ms())

    def tick(self) -> None:
        """Store the reported clients in order, each once this member has applied the log that may have its session."""
        while self._waiting and self._waiting[0][0] <= self._replica.applied_index:
            self._sessions.receive_clients(*self._waiting.popleft()[1:])
