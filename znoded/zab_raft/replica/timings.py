"""Latency metrics for a replica's commits, elections and checkpoints. Measured once per batch, for monitoring only."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from znoded.common.metrics.histogram import Histogram
from znoded.net.reactor.interface import wall_ms
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Ready
from znoded.zab_raft.replica.loop.coalescing import DelayTimer


class Timings:
    """Collects a replica's latency histograms and election counters. `monotonic_s` is the reactor's clock."""

    def __init__(self, monotonic_s: Callable[[], float]) -> None:
        self._monotonic_s = monotonic_s
        #: The time from appending each entry to this member's log until this member learns of its commit.
        self.commits = Histogram()
        #: The duration of each fsynced log write, recorded by the log thread.
        self.syncs = Histogram()
        #: The duration of each period without a known leader.
        self.elections = Histogram()
        self.checkpoints = Histogram()
        #: The time for which this member, as leader, held proposals back to form larger batches.
        self.batch_delay = DelayTimer(monotonic_s)
        #: Leaders seen after the first one.
        self.leader_changes = 0
        #: The number of periods without a known leader, including the one at startup.
        self.leaderless_count = 1
        #: The log index of the last checkpoint written, and when, in seconds since 1970.
        self.last_checkpoint: tuple[int, int] | None = None
        self._appended: deque[tuple[int, int, float]] = deque()  # first index, last index, when
        self._leaderless_since_s: float | None = monotonic_s()
        self._leader_term = 0
        self._checkpoint_began_s = 0.0

    def appended(self, ready: Ready) -> None:
        """Record when a Ready's entries were appended, and discard the ranges that they or its snapshot overwrite."""
        if ready.snapshot:
            self._appended.clear()
        if entries := ready.entries:
            while self._appended and self._appended[-1][1] >= entries[0].index:
                self._appended.pop()
            self._appended.append((entries[0].index, entries[-1].index, self._monotonic_s()))

    def committed(self, index: int) -> None:
        """Record for each entry up to `index` how long it took from being appended to being committed."""
        now_s = self._monotonic_s()
        while self._appended and self._appended[0][1] <= index:
            first_index, last_index, appended_s = self._appended.popleft()
            self.commits.observe(now_s - appended_s, last_index - first_index + 1)

    def leader_seen(self, leader: int, term: int) -> None:
        """Update the election metrics after a change of leader or term. `leader` is a raft id or `NOBODY`."""
        now_s = self._monotonic_s()
        if leader == NOBODY:
            if self._leaderless_since_s is None:
                self._leaderless_since_s = now_s
                self.leaderless_count += 1
            return
        if term != self._leader_term:  # otherwise the same leader is back
            self.leader_changes += self._leader_term != 0
            self._leader_term = term
            self.elections.observe(0.0 if self._leaderless_since_s is None else now_s - self._leaderless_since_s)
        self._leaderless_since_s = None

    def checkpoint_began(self) -> None:
        self._checkpoint_began_s = self._monotonic_s()

    def checkpoint_stored(self, index: int) -> None:
        """Record how long the checkpoint at `index` took to store, and the wall-clock time at which it finished."""
        self.checkpoints.observe(self._monotonic_s() - self._checkpoint_began_s)
        self.last_checkpoint = (index, wall_ms() // 1000)
