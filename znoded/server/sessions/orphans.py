"""Finds the sessions that this process no longer serves, although their clients may be alive, to tell the leader.

The leader takes a session to be at the process that its attach names, or that last reported it. That is wrong once the
process has sent the client away, as after a lost quorum. The client then has to reconnect like that of a dead server,
and `ExpiryHold` treats it so. A client that left or fell silent by itself is no orphan.
"""

from __future__ import annotations

from znoded.server.sessions.live import NO_SERVER, LiveSession, SessionTracker
from znoded.server.sessions.reports import server_of

#: Orphans are repeated after this many intervals between regular reports.
REPEAT_STEPS = 3


class Orphans:
    """Collects the sessions that this process gives up, for its reports to the leader."""

    def __init__(self, sessions: SessionTracker, server_id: int) -> None:
        self._sessions = sessions
        self.server_id = server_id
        self._new: list[LiveSession] = []
        #: The orphans that were reported, and since when.
        self._repeated: dict[LiveSession, int] = {}
        self._next_report_ms = 0

    def claim(self, live: LiveSession) -> None:
        """Record that a session's client has turned to this process, with a resume or a call of the HTTP API."""
        live.server = self.server_id

    def add(self, live: LiveSession) -> None:
        """Give a session up, if it is this process's and has no connection here."""
        if live.server_id == self.server_id and self._sessions.get(live.session_id) is live:
            self._give_up(live)

    def find_again(self, now_ms: int) -> None:
        """Collect all sessions that a new leader would wrongly take for this process's.

        They include those of the HTTP API that have not called here lately: their clients may use any server.
        """
        own = self.server_id
        for live in self._sessions:
            if live.server == own:
                if now_ms - live.contact_ms > live.timeout_ms // 2:
                    self._give_up(live)
            elif live.server and server_of(live.attach) == own:
                self._give_up(live)

    def _give_up(self, live: LiveSession) -> None:
        if live.connection is None and live.former is None:
            live.server = NO_SERVER
            if not self._sessions.leads():
                self._new.append(live)

    def to_report(self, now_ms: int) -> list[int]:
        """Return the ids of the orphans if any is new, or if it is time to repeat them; otherwise an empty list.

        Each is repeated for one session timeout, since a report can be lost, and a new leader ignores the first ones.
        """
        if not (self._new or (self._repeated and now_ms >= self._next_report_ms)):
            return []
        self._next_report_ms = now_ms + REPEAT_STEPS * self._sessions.step_ms
        self._repeated |= dict.fromkeys(self._new, now_ms)
        self._new.clear()
        self._repeated = {
            live: since_ms
            for live, since_ms in self._repeated.items()
            if live.server == NO_SERVER and now_ms - since_ms < live.timeout_ms
        }
        return [live.session_id for live in self._repeated]
