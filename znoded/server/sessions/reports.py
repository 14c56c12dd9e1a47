"""Encodes and decodes session reports, which tell the leader the sessions active at another process. See `Leases`."""

from __future__ import annotations

import struct
from collections.abc import Collection

from znoded.tree.sessions import MARK_BITS, MEMBER_BITS

#: The number of regular session reports per tick; the shortest session timeout is two ticks. More frequent reports let
#: a lease survive a longer failover.
REPORTS_PER_TICK = 8
#: The minimum interval between regular reports, however short a tick is.
MIN_REPORT_MS = 25
END_OF_TIME_MS = 1 << 55
#: The low bits of an attach, and of a report's sender, identify a process.
SERVER_BITS = MEMBER_BITS + MARK_BITS
#: Ends the ids of a report that has orphans or a backlog. No session has this id.
_EXTENDED = -1


def report_interval_ms(tick_ms: int) -> float:
    """Return the interval between regular session reports to the leader."""
    return max(tick_ms / REPORTS_PER_TICK, MIN_REPORT_MS)


def server_of(number: int) -> int:
    """Return the id of the process that an attach, or the sender of a report, names: its member number and mark."""
    return number & (1 << SERVER_BITS) - 1


def report_of(
    session_ids: Collection[int], sender: int, sent_ms: int, orphans: Collection[int] = (), has_backlog: bool = False
) -> bytes:
    """Encode a report to the leader that these sessions are active. `sender` is the reporting process's random id.

    The sender has given up the sessions `orphans`. `has_backlog` means that new connections wait in its queues. All but
    the time is encoded like more session ids, which older releases ignore as unknown; an orphan's id is inverted.
    """
    numbers = [*session_ids]
    if orphans or has_backlog:
        numbers += *(~each for each in orphans), len(orphans) << 1 | has_backlog, _EXTENDED
    return struct.pack(f">{len(numbers)}qq", *numbers, sender) + sent_ms.to_bytes(7)


def read_report(report: bytes) -> tuple[tuple[int, ...], int, int, list[int], bool]:
    """Decode a report into the arguments of `report_of`. Up to znoded 0.6, the sender and the time are 0."""
    numbers = struct.unpack_from(f">{len(report) // 8}q", report)
    if not numbers or len(report) % 8 != 7:
        return numbers, 0, 0, [], False
    ids, sender, sent_ms = numbers[:-1], numbers[-1], int.from_bytes(report[-7:])
    if len(ids) < 2 or ids[-1] != _EXTENDED:
        return ids, sender, sent_ms, [], False
    end = max(len(ids) - 2 - (ids[-2] >> 1), 0)
    return ids[:end], sender, sent_ms, [~each for each in ids[end:-2]], bool(ids[-2] & 1)
