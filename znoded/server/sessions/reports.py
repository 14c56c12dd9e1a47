"""A session report, by which the leader learns which sessions another process heard: their ids. See `Leases`."""

from __future__ import annotations

import struct
from collections.abc import Collection

#: The shortest session timeout is two ticks. The more reports there are, the longer a failover that a lease outlasts.
REPORTS_PER_TICK = 8
#: But not more often than that, however short a tick is.
MIN_REPORT_MS = 25


def report_interval_ms(tick_ms: int) -> float:
    """The time from one regular report to the next."""
    return max(tick_ms / REPORTS_PER_TICK, MIN_REPORT_MS)


def report_of(session_ids: Collection[int]) -> bytes:
    """The report that these sessions were heard."""
    return struct.pack(f">{len(session_ids)}q", *session_ids)


def sessions_in(report: bytes) -> tuple[int, ...]:
    """The ids in a report; bytes behind the last whole one say nothing."""
    return struct.unpack_from(f">{len(report) // 8}q", report)
