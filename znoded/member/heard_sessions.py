"""The leader's end of the members' session reports."""

from __future__ import annotations

from collections.abc import Callable

from znoded.server.sessions.expiry_log import ADDRESSES, ReportedAddresses
from znoded.server.sessions.live import SessionTracker
from znoded.server.sessions.reports import sessions_in


class HeardSessions:
    """`last_index()` is the end of the log. `addresses.applied` has to be called regularly."""

    def __init__(
        self, sessions: SessionTracker, monotonic_ms: Callable[[], int], last_index: Callable[[], int]
    ) -> None:
        self.addresses = ReportedAddresses(sessions)
        self._sessions = sessions
        self._monotonic_ms = monotonic_ms
        self._last_index = last_index

    def reported(self, _raft_id: int, payload: bytes) -> None:
        """A member heard these sessions, or reports the addresses of its clients."""
        if payload.startswith(ADDRESSES):
            self.addresses.reported(payload, self._last_index())
            return
        if not self._sessions.leads():
            return  # it would give a connection here time that the leader does not know of
        now_ms = self._monotonic_ms()
        for session_id in sessions_in(payload):
            live = self._sessions.get(session_id)
            if live is not None:
                live.heard_ms = now_ms
