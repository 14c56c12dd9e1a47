"""How the leader learns whose clients the other members heard: a report is the ids of their sessions.

Only the leader ends sessions, so a report that is lost or late could end a healthy one.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable

from znoded.server.backend import Backend
from znoded.server.connection import ClientConnection
from znoded.server.sessions import LiveSession

#: A member tells its leader so many times in a tick whom it heard. The shortest session timeout is two ticks.
REPORTS_PER_TICK = 4
#: But not more often than that, however short a tick is.
REPORT_MS_LEAST = 25
#: What was told within this time before the connection to the leader was lost may be lost with it: a connection that
#: was cut silently takes what it is given for 5 s (`UNACKNOWLEDGED_MS`), and it is dialled anew after that.
TELL_AGAIN_MS = 10_000


def report_interval_ms(tick_ms: int) -> float:
    """The time from one regular report to the next."""
    return max(tick_ms / REPORTS_PER_TICK, REPORT_MS_LEAST)


def sessions_in(report: bytes) -> tuple[int, ...]:
    """The ids in a report; bytes behind the last whole one say nothing."""
    return struct.unpack_from(f">{len(report) // 8}q", report)


class SessionReports:
    """What one member has to tell its leader. Times are those of the member's monotonic clock."""

    def __init__(self, cell: Backend) -> None:
        self._cell = cell
        self._last_report_ms = 0
        self._heard_unconnected: set[int] = set()
        #: The sessions that were `kept_alive` lately, and when.
        self._kept_alive_ms: dict[int, int] = {}

    def report(self, connections: Iterable[ClientConnection], now_ms: int) -> None:
        """The regular report: who was heard since the last one, by any of the member's connections or without one."""
        if self._cell.leads:
            self._last_report_ms = now_ms  # what is heard by a leader is no news for the next one, which grants all
            return
        if not self._cell.reaches_leader:
            return
        since_ms, self._last_report_ms = self._last_report_ms, now_ms
        heard = [
            connection.session_id
            for connection in connections
            if connection.live is not None and connection.live.heard_ms >= since_ms
        ]
        self._tell([*heard, *self._heard_unconnected])
        self._heard_unconnected.clear()
        self._kept_alive_ms = {
            session_id: heard_ms
            for session_id, heard_ms in self._kept_alive_ms.items()
            if since_ms - heard_ms < TELL_AGAIN_MS
        }

    def report_readers(self, connections: Iterable[ClientConnection]) -> None:
        """Tell the leader at once, if that is another member, that the clients of these connections were heard."""
        if self._cell.leads or not self._cell.reaches_leader:
            return
        self._tell([connection.session_id for connection in connections if connection.live is not None])

    def report_now(self, session_ids: list[int]) -> None:
        """These sessions were heard by connections that do not have them yet, or that are not read from."""
        if self._cell.leads:
            return
        if self._cell.reaches_leader:
            self._tell(session_ids)
        else:
            self._heard_unconnected.update(session_ids)

    def kept_alive(self, live: LiveSession) -> None:
        """A session was heard otherwise than by a connection of its own."""
        if self._cell.leads:
            return
        self._kept_alive_ms[live.session_id] = live.heard_ms
        if self._cell.reaches_leader:
            self._tell([live.session_id])  # before it confirms the read of whoever was heard
        else:
            self._heard_unconnected.add(live.session_id)

    def report_kept_alive_again(self) -> None:
        """There may be a way to a leader again, which has yet to learn of those."""
        if self._cell.reaches_leader:
            self._tell(list(self._kept_alive_ms))

    def connection_lost(self, connection: ClientConnection) -> None:
        """A client's connection is gone: what was heard by it since the last report is still to be told."""
        live = connection.live
        if live is not None and live.heard_ms >= self._last_report_ms and not self._cell.leads:
            self._heard_unconnected.add(live.session_id)

    def distrust_recent(self, now_ms: int) -> None:
        """The connection to the leader is a new one: whoever was heard lately is in the next regular report."""
        self._last_report_ms = min(self._last_report_ms, now_ms - TELL_AGAIN_MS)

    def forget_all(self) -> None:
        """This member leads now: its grant covers all that it heard, and to a later leader that would be news."""
        self._heard_unconnected.clear()
        self._kept_alive_ms.clear()

    def _tell(self, heard: list[int]) -> None:
        if heard:
            self._cell.tell_leader(struct.pack(f">{len(heard)}q", *heard))
