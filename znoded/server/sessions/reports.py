"""The timing and the senders of session reports, which tell the leader of a process' active sessions. See `Leases`."""

from __future__ import annotations

from znoded.tree.sessions import MARK_BITS, MEMBER_BITS

#: The number of regular session reports per tick; the shortest session timeout is two ticks. More frequent reports let
#: a lease survive a longer failover.
REPORTS_PER_TICK = 8
#: The minimum interval between regular reports, however short a tick is.
MIN_REPORT_MS = 25
#: The leader counts a session as active for this long after a report of it, so that not every read needs one.
REPORT_GRACE_MS = 20
END_OF_TIME_MS = 1 << 55
#: The low bits of an attach, and of a report's sender, identify a process.
SERVER_BITS = MEMBER_BITS + MARK_BITS


def report_interval_ms(tick_ms: int) -> float:
    """Return the interval between regular session reports to the leader."""
    return max(tick_ms / REPORTS_PER_TICK, MIN_REPORT_MS)


def server_of(number: int) -> int:
    """Return the id of the process that an attach, or the sender of a report, names: its member number and mark."""
    return number & (1 << SERVER_BITS) - 1
