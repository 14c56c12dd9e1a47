"""Encodes and decodes session reports, which tell the leader the sessions active at another process. See `Leases`."""

from __future__ import annotations

import struct
from collections.abc import Collection

#: The number of regular session reports per tick; the shortest session timeout is two ticks. More frequent reports let
#: a lease survive a longer failover.
REPORTS_PER_TICK = 8
#: The minimum interval between regular reports, however short a tick is.
MIN_REPORT_MS = 25
END_OF_TIME_MS = 1 << 55


def report_interval_ms(tick_ms: int) -> float:
    """Return the interval between regular session reports to the leader."""
    return max(tick_ms / REPORTS_PER_TICK, MIN_REPORT_MS)


def report_of(session_ids: Collection[int], sender: int, sent_ms: int) -> bytes:
    """Encode a report to the leader that these sessions are active. `sender` is the reporting process's random id.

    `sender` is encoded like one more session id, so that znoded 0.6 and older ignore it as an unknown session.
    """
    return struct.pack(f">{len(session_ids)}qq", *session_ids, sender) + sent_ms.to_bytes(7)


def read_report(report: bytes) -> tuple[tuple[int, ...], int, int]:
    """Decode a report of active sessions into (ids, sender, send time). Up to znoded 0.6, the last two are 0."""
    ids = struct.unpack_from(f">{len(report) // 8}q", report)
    return (ids[:-1], ids[-1], int.from_bytes(report[-7:])) if ids and len(report) % 8 == 7 else (ids, 0, 0)
