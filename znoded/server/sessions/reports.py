"""A session report, by which the leader learns which sessions another process heard. See `Leases`."""

from __future__ import annotations

import struct
from collections.abc import Collection

#: The shortest session timeout is two ticks. The more reports there are, the longer a failover that a lease outlasts.
REPORTS_PER_TICK = 8
#: But not more often than that, however short a tick is.
MIN_REPORT_MS = 25
END_OF_TIME_MS = 1 << 55


def report_interval_ms(tick_ms: int) -> float:
    """The time from one regular report to the next."""
    return max(tick_ms / REPORTS_PER_TICK, MIN_REPORT_MS)


def report_of(session_ids: Collection[int], sender: int, sent_ms: int) -> bytes:
    """The report that these sessions were heard. To znoded 0.6 and older the sender is an unknown session."""
    return struct.pack(f">{len(session_ids)}qq", *session_ids, sender) + sent_ms.to_bytes(7)


def read_report(report: bytes) -> tuple[tuple[int, ...], int, int]:
    """The session ids, the sender's random id and its clock. The last two are 0 from znoded 0.6 and older."""
    ids = struct.unpack_from(f">{len(report) // 8}q", report)
    return (ids[:-1], ids[-1], int.from_bytes(report[-7:])) if ids and len(report) % 8 == 7 else (ids, 0, 0)
