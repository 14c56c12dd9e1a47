"""Estimates the cluster's disk latency, to extend the Raft timeouts that include a disk write."""

from __future__ import annotations

#: A timeout that includes a disk write is extended by this multiple of the recent latency.
LATENCY_FACTOR = 3
#: The cap on the latency estimate, in election timeouts.
MAX_LATENCY_ELECTIONS = 30
#: The cap on the latency used for an election's back-off if the disks were fast before the vote, in election timeouts.
FIRST_LATENCY_ELECTIONS = 3


class Pace:
    """Tracks the recent commit latency in whole ticks, which is 0 on fast disks.

    The estimate rises at once after a slow commit, halves with each fast commit, and is reset in an idle cluster. A
    commit needs only a quorum, so a single slow member extends no timeout.
    """

    def __init__(self, election_ticks: int) -> None:
        #: How long the entry that is being timed has waited for its commit.
        self.waiting_ticks = 0
        self._max_ticks = MAX_LATENCY_ELECTIONS * election_ticks
        self._first_ticks = FIRST_LATENCY_ELECTIONS * election_ticks
        self._latency_ticks = 0
        self._timed_index = self._committed = self._idle_ticks = 0

    @property
    def slack_ticks(self) -> int:
        """The number of ticks to add to a timeout that includes a disk write."""
        return LATENCY_FACTOR * self._latency_ticks

    @property
    def commit_ticks(self) -> int:
        """The recent commit latency, or the time that the pending commit has taken so far if that is longer."""
        return max(self._latency_ticks, self.waiting_ticks)

    def tick(self, committed: int, last_index: int) -> None:
        """Update the latency by timing one entry's commit at a time. Call on each tick while a leader is known."""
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
        """Abandon the current measurement when the leader is lost: an election's duration says nothing about disks."""
        self._timed_index = self.waiting_ticks = 0

    def vote_stored(self, ticks: int) -> int:
        """Record how long this member's vote took to store, and return the ticks by which to delay the next election.

        The other voters may need as long to store theirs. One slow write may have been a brief pause, so the delay is
        capped unless an earlier commit or vote was slow too.
        """
        limit_ticks = max(self._latency_ticks, self._first_ticks)
        self._add(ticks)
        return LATENCY_FACTOR * min(ticks, limit_ticks)

    def _add(self, ticks: int) -> None:
        self._idle_ticks = 0
        self._latency_ticks = min(max(ticks, self._latency_ticks // 2), self._max_ticks)
