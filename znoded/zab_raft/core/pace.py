"""Estimates the cluster's disk latency, to extend the Raft timeouts that include a disk write."""

from __future__ import annotations

#: A timeout that includes a disk write is extended by this multiple of the recent latency.
LATENCY_FACTOR = 3
#: The cap on the latency estimate, in election timeouts.
MAX_LATENCY_ELECTIONS = 30
#: The cap on the latency used for an election's back-off if the disks were fast before the vote, in election timeouts.
FIRST_LATENCY_ELECTIONS = 3


class Pace:
    """Estimates how many ticks a commit takes, so that Raft's timeouts can grow on slow disks. Fast disks give 0.

    The estimate rises at once after a slow commit, halves with each fast commit, and is reset in an idle cluster. A
    commit needs only a quorum, so a single slow member does not raise it.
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
        """How many ticks a commit takes: the estimate, or the wait of a still uncommitted entry if that is longer."""
        return max(self._latency_ticks, self.waiting_ticks)

    def tick(self, committed: int, last_index: int) -> None:
        """Measure how long entries take to commit, one at a time. Call this on each tick while a leader is known."""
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
        """Stop timing the pending commit when the leader is lost: an election's duration says nothing about disks."""
        self._timed_index = self.waiting_ticks = 0

    def vote_stored(self, ticks: int) -> int:
        """Record how long this member's vote took to store, and return the ticks by which to delay the next election.

        The other voters may need as long to store theirs, so the delay is a multiple of `ticks`. One slow write may be
        a brief pause, so at most a few election timeouts of it count, unless earlier writes were slower still.
        """
        limit_ticks = max(self._latency_ticks, self._first_ticks)
        self._add(ticks)
        return LATENCY_FACTOR * min(ticks, limit_ticks)

    def _add(self, ticks: int) -> None:
        self._idle_ticks = 0
        self._latency_ticks = min(max(ticks, self._latency_ticks // 2), self._max_ticks)
