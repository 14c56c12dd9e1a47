"""The leader's end of the members' session reports."""

from __future__ import annotations

from znoded.server.sessions.expiry_log import ADDRESSES, ReportedAddresses
from znoded.server.sessions.reports import sessions_in
from znoded.server.state import ServerState
from znoded.zab_raft.replica.replica import Replica


class HeardSessions:
    """The leader's end of the members' session reports. `addresses.applied` has to be called regularly."""

    def __init__(self, state: ServerState, replica: Replica) -> None:
        self.addresses = ReportedAddresses(state.sessions)
        self._state = state
        self._sessions = state.sessions
        self._replica = replica

    def reported(self, _raft_id: int, payload: bytes) -> None:
        """A member heard these sessions, or reports the addresses of its clients."""
        if payload.startswith(ADDRESSES):
            self.addresses.reported(payload, self._replica.last_index)
            return
        if not self._sessions.leads():
            return  # it would give a connection here time that the leader does not know of
        now_ms = self._state.monotonic_ms()
        for session_id in sessions_in(payload):
            live = self._sessions.get(session_id)
            if live is not None:
                live.heard_ms = now_ms
