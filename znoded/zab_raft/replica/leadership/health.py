"""Whether a member makes progress: a hung or full disk stops it while it still answers heartbeats and pings.

Each timeout here is extended by the cluster's `Pace`: a member that is as slow as the others has no fault of its own.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.logger import Logger

from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.pace import LATENCIES, Pace
from znoded.zab_raft.replica.loop.read_barrier import Then

_log = Logger()

#: A write that takes so many election timeouts hangs; a member that lags so long and applies nothing is stalled.
STALL_ELECTIONS = 3
#: A leader whose disk is full hands over again after so many election timeouts: the first time may have failed, or it
#: became leader only later. Not sooner: another one's disk may be full, too. One whose disk has been at the same write
#: for so long hands over as well.
BAD_DISK_ELECTIONS = 5


class DiskMonitor:
    """Counts the ticks for which the log has been full, or at the same write."""

    def __init__(self, election_ticks: int) -> None:
        self.has_room = True
        self._election_ticks = election_ticks
        self._write: object | None = None
        self._ticks = 0
        self._slack_ticks = 0
        self._excused_ticks = 0

    @property
    def hangs(self) -> bool:
        return self.has_room and self._ticks >= STALL_ELECTIONS * self._election_ticks + self._slack_ticks

    @property
    def is_time_to_hand_over(self) -> bool:
        """Not for a write that the others take as long for."""
        period_ticks = BAD_DISK_ELECTIONS * self._election_ticks
        return self._ticks >= period_ticks + self._excused_ticks and self._ticks % period_ticks == 0

    def room_changed(self, has_room: bool) -> None:
        self.has_room = has_room
        self._ticks = 0

    def tick(self, oldest_write: object | None, pace: Pace) -> None:
        """`oldest_write` is the one that the log thread is at."""
        hung = self.hangs
        is_stuck = not self.has_room or (oldest_write is not None and oldest_write is self._write)
        self._write = oldest_write
        self._ticks = self._ticks + 1 if is_stuck else 0
        self._slack_ticks = pace.slack_ticks
        self._excused_ticks = max(pace.slack_ticks, LATENCIES * pace.waiting_ticks) if self.has_room else 0
        if self.hangs and not hung:
            _log.error("The disk hangs: a write to the log has not finished for several election timeouts")
        elif hung and not self.hangs:
            _log.info("The disk responds again")


class StallDetector:
    """Finds out that the cluster has committed what this member does not apply, whatever the cause.

    A member that has applied nothing for an election timeout asks for a linearizable read. In an idle cluster that is
    confirmed at once. If it is not, and still nothing is applied, the member `is_stalled` until a read is confirmed.
    """

    def __init__(self, election_ticks: int, confirm_reads: Callable[[Then], None]) -> None:
        self.is_stalled = False
        self._election_ticks = election_ticks
        self._confirm_reads = confirm_reads
        self._is_asking = False
        self._applied_index = 0
        self._ticks = 0

    def tick(self, node: Node, reaches_leader: bool) -> None:
        """Without a leader, or while all wait for the next commit, no member makes progress."""
        applied_index = node.applied_index
        has_moved, self._applied_index = applied_index != self._applied_index, applied_index
        self._ticks = 0 if has_moved or not reaches_leader else self._ticks + 1
        if max(node.committed_index, node.raft.confirmed_index) <= applied_index < node.last_index:
            self._ticks = min(self._ticks, self._election_ticks)
        if self._ticks >= STALL_ELECTIONS * self._election_ticks + node.raft.pace.slack_ticks:
            self.is_stalled = True
        if reaches_leader and not self._is_asking and (self.is_stalled or self._ticks >= self._election_ticks):
            self._is_asking = True
            self._confirm_reads(self._answered)

    def _answered(self, is_confirmed: bool) -> None:
        self._is_asking = False
        if is_confirmed:
            self.is_stalled = False
            self._ticks = 0
