"""Sends clients away from a member that has no leader or has stalled, so that they look for another one.

Without a leader, those that are content to read what the member knows may stay.
"""

from __future__ import annotations

from twisted.logger import Logger

from znoded.server.connection import ClientConnection, State
from znoded.server.member_state import MemberState

log = Logger()

#: Without a leader for so many ticks a member is cut off and sends its clients away; but not before an election can
#: have ended.
LEADERLESS_TICKS = 1.5
LEADERLESS_ELECTIONS = 2
#: A client is sent away sooner, when the leader has been silent for this part of its session's timeout: there may be
#: one elsewhere that counts, and the client needs the rest of the time to get there.
LEADERLESS_TIMEOUT_SHARE = 0.5


class LeaderMonitor:
    """Keeps `is_cut_off` of a member up to date; `look` has to be called regularly."""

    def __init__(self, member: MemberState) -> None:
        self._member = member
        self._leaderless_since_ms: int | None = member.monotonic_ms()
        self._stall = ""

    def start(self) -> None:
        """The member begins to serve: the time that its recovery took does not count."""
        self._leaderless_since_ms = self._member.monotonic_ms()

    def look(self, now_ms: int) -> None:
        """A leader that is heard and cannot be told anything is as good as none: no write or read gets anywhere."""
        member = self._member
        self._look_for_stall()
        if member.backend.reaches_leader:
            self._leaderless_since_ms = None
            if member.is_cut_off:
                member.is_cut_off = False
                member.abort_clients(lambda connection: connection.is_read_only)
            return
        if self._leaderless_since_ms is None:
            self._leaderless_since_ms = now_ms
        patience_ms = max(
            LEADERLESS_TICKS * member.config.tick_ms, LEADERLESS_ELECTIONS * member.config.cell.election_ms
        )
        if not member.is_cut_off and now_ms - self._leaderless_since_ms > patience_ms:
            member.is_cut_off = True
            log.warn(
                "no leader for {ms} ms (quorum lost or network partition); closing client connections{of_cell}",
                ms=now_ms - self._leaderless_since_ms,
                of_cell=self._of_cell,
            )
            member.abort_clients(lambda connection: not connection.is_serializable or connection.state is State.OPENING)
        if member.is_cut_off:
            # Those that are content with what is known here stay; but not for longer than their sessions do elsewhere.
            leaderless_ms = now_ms - self._leaderless_since_ms
            member.abort_clients(lambda each: each.live is not None and leaderless_ms > each.live.timeout_ms)
        else:
            member.abort_clients(self._risks_its_session)

    def _look_for_stall(self) -> None:
        """A stalled member would answer pings and miss events: a lock's next owner would never learn of it."""
        before, self._stall = self._stall, self._member.backend.stall
        if self._stall:
            if not before:
                log.error("Closing client connections{of_cell}: {stall}", of_cell=self._of_cell, stall=self._stall)
            self._member.abort_clients(lambda connection: connection.state in (State.OPENING, State.OPEN))
        elif before:
            kind = "proxy" if self._member.config.is_proxy else "member"
            log.info("This {kind} has caught up and serves clients{of_cell} again", kind=kind, of_cell=self._of_cell)

    @property
    def _of_cell(self) -> str:
        return f" of cell {self._member.cell_name}" if self._member.cell_name else ""

    def _risks_its_session(self, connection: ClientConnection) -> bool:
        if connection.live is None or connection.is_serializable:
            return False
        return self._member.backend.leader_silent_ms > LEADERLESS_TIMEOUT_SHARE * connection.live.timeout_ms
