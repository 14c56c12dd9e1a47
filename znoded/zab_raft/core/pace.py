"""How slow the cluster's disks are, for the timeouts that wait for one."""

from __future__ import annotations

#: A timeout that waits for a disk is extended by so many times the recent latency.
LATENCIES = 3
#: A longer latency, in election timeouts, counts as this one.
MAX_LATENCY_ELECTIONS = 30
#: The same for an election's back-off, when the disks were fast before the vote.
FIRST_LATENCY_ELECTIONS = 3


class Pace:
    """The recent commit latency in whole ticks: 0 on good disks. It rises at once, and halves with each fast commit.

    It is the latency of a quorum, so it excuses no member that is slower than the others. An idle cluster forgets it.
    """

    def __init__(self, election_ticks: int) -> None:
        #: For how long the entry that is being timed has waited for its commit.
        self.waiting_ticks = 0
        self._max_ticks = MAX_LATENCY_ELECTIONS * election_ticks
        self._first_ticks = FIRST_LATENCY_ELECTIONS * election_ticks
        self._latency_ticks = 0
        self._timed_index = self._committed = self._idle_ticks = 0

    @property
    def slack_ticks(self) -> int:
        """What to add to a timeout that waits for a disk."""
        return LATENCIES * self._latency_ticks

    @property
    def commit_ticks(self) -> int:
        """The recent latency, or the wait for the next commit if that is longer."""
        return max(self._latency_ticks, self.waiting_ticks)

    def tick(self, committed: int, last_index: int) -> None:
        """A tick under a leader. One entry is timed at a time."""
        if committed > self._committed:
            self._committed = committed
            self._add(self.waiting_ticks)
        if committed < self._timed_index <= last_index:
            self.waiting_ticks += 1
        else:
            self._timed_index, self.waiting_ticks = last_index, 0
            self._idle_ticks += 1
            if self._idle_ticks > self._max_ticks:
                self._latency_ticks = 0

    def interrupt(self) -> None:
        """The leader is lost: the time until the next one says nothing about the disks."""
        self._timed_index = self.waiting_ticks = 0

    def vote_stored(self, ticks: int) -> int:
        """This member's vote took so long to store. Returns the election's back-off: the others' may take as long.

        One slow write may have been a pause that is over, so it counts in full only after a slow commit or vote.
        """
        limit_ticks = max(self._latency_ticks, self._first_ticks)
        self._add(ticks)
        return LATENCIES * min(ticks, limit_ticks)

    def _add(self, ticks: int) -> None:
        self._idle_ticks = 0
        self._latency_ticks = min(max(ticks, self._latency_ticks // 2), self._max_ticks)
