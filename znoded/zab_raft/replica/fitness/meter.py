"""Measures this member's health: disk latency, reactor lag, and whether it keeps up with the cluster's commits."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from statistics import median_low

from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.replica.fitness.ranking import MARGIN_MS
from znoded.zab_raft.replica.fitness.report import WINDOW_S, Report
from znoded.zab_raft.replica.loop.log_writer import LogWriter
from znoded.zab_raft.replica.options import ReplicaOptions
from znoded.zab_raft.storage.checkpointer import Checkpointer

_log = Logger()

#: Election timeouts without progress after which a log write counts as hung, or applying as stalled.
#: The cluster's `Pace` is added, because a member that is as slow as the others is not at fault.
STALL_ELECTIONS = 3
#: Election timeouts without progress after which a checkpoint counts as hung.
HUNG_ELECTIONS = 20
#: Jitters the sampling interval. A fixed interval could align with a CPU quota's period and miss the throttling.
GOLDEN_RATIO = 0.618034
#: An idle member's sampling interval is this many times as long, since each sample wakes the process.
IDLE_STRIDE = 5


class Meter:
    """Samples this member's health for its `Report`. `cpu_s()` is the CPU time of this process and its workers."""

    def __init__(
        self,
        node: Node,
        reactor: Reactor,
        options: ReplicaOptions,
        log: LogWriter,
        checkpointer: Checkpointer,
        cpu_s: Callable[[], float],
    ) -> None:
        self.hangs = False
        #: Whether this member has stopped applying committed entries. Stays true until it has caught up.
        self.is_stalled = False
        self.lacks_memory = False
        #: When the data files were last seen in place; None if they are lost, or were not checked yet.
        self.files_seen_s: float | None = None
        self.has_lost_files = False
        #: How many samples were clearly late, or saw a log write.
        self.eventful_samples = 0
        self._node = node
        self._reactor = reactor
        self._options = options
        self._log = log
        self._checkpointer = checkpointer
        self._cpu_s = cpu_s
        self._timer: IDelayedCall | None = None
        self._phase = 0.0
        self._is_idle = False
        #: Recent samples: (time, CPU time, timer lag, duration of the current log write or None).
        self._samples: deque[tuple[float, float, float, float | None]] = deque([(reactor.seconds(), cpu_s(), 0, None)])
        self._progress: dict[str, tuple[object, int]] = {}
        self._goal_index = self._fsync_ms = 0
        self._held_until_s = 0.0

    def start(self) -> None:
        """Start sampling CPU time, reactor lag and log write time, about once a heartbeat."""
        phase, self._phase = self._phase, (self._phase + GOLDEN_RATIO) % 1
        delay_s = (0.5 + phase) * self._options.heartbeat_ms / 1000 * (IDLE_STRIDE if self._is_idle else 1)
        self._timer = self._reactor.callLater(delay_s, self._sample, self._reactor.seconds() + delay_s)

    def stop(self) -> None:
        if self._timer and self._timer.active():
            self._timer.cancel()

    def set_idle(self, is_idle: bool) -> None:
        """Sample rarely while the member is idle. Call this at every tick.

        An idle tick repeats the last sample, so that one late sample weighs no more than at the full rate.
        """
        was_idle, self._is_idle = self._is_idle, is_idle
        if is_idle:
            self._samples.append(self._samples[-1])
        elif was_idle:
            self.stop()
            self.start()

    def _sample(self, due_s: float) -> None:
        self.start()
        now_s, samples = self._reactor.seconds(), self._samples
        lag_s, write_s = now_s - due_s, self._log.queue.write_s(since_s=samples[-1][0])
        self.eventful_samples += 1000 * lag_s > MARGIN_MS or write_s is not None
        samples.append((now_s, self._cpu_s(), lag_s, write_s))
        while samples[1][0] < now_s - WINDOW_S * self._options.time_scale:
            samples.popleft()

    def tick(self, leaders_commit: int, reaches_leader: bool, has_slow_disk: bool) -> Report:
        """Check whether the disk hangs or applying has stalled, and return this member's health measurements.

        Without a leader, unapplied entries are not a stall, and the fsync time is frozen to stay comparable: only some
        members write then. An idle disk keeps its last fsync time; if that is slow or missing, a test write is made.
        """
        node, log, raft = self._node, self._log, self._node.raft
        stall_ticks = STALL_ELECTIONS * raft.options.election_ticks + raft.pace.slack_ticks
        self._note_hang(self._stuck_ticks("log", log.queue.began_s if log.has_space else None) >= stall_ticks)
        applied, committed = node.applied_index, max(node.committed_index, raft.confirmed_index, leaders_commit)
        is_stuck = (
            self._stuck_ticks("apply", applied if reaches_leader and applied < committed else None) >= stall_ticks
        )
        if is_stuck or applied >= self._goal_index:
            self.is_stalled, self._goal_index = is_stuck, committed
        is_late = self._stuck_ticks("goal", self._goal_index if applied < self._goal_index else None) > 0
        # A slow disk holds applying up for a part of each write, which would otherwise never count as lasting.
        now_s = self._reactor.seconds()
        if has_slow_disk and node.waits_for_disk:
            self._held_until_s = now_s + WINDOW_S * self._options.time_scale
        is_late |= now_s < self._held_until_s
        is_hung = (
            self._stuck_ticks("checkpoint", self._checkpointer.steps) >= HUNG_ELECTIONS * raft.options.election_ticks
        )
        times_s, cpu_s, lags_s, writes_s = zip(*self._samples, strict=True)
        measured_s = [each for each in writes_s if each is not None]
        if measured_s and (reaches_leader or self._options.standalone):
            self._fsync_ms = max(1, round(1000 * median_low(measured_s)))
        elif reaches_leader and (has_slow_disk or not self._fsync_ms):
            node.store_vote_again()
        return Report(
            committed_index=node.committed_index,
            fsync_ms=self._fsync_ms,
            commit_ms=raft.pace.commit_ticks * self._options.heartbeat_ms,
            lag_ms=round(1000 * median_low(lags_s)),
            high_lag_ms=round(1000 * sorted(lags_s)[len(lags_s) * 3 // 4]),
            cpu_percent=round(100 * (cpu_s[-1] - cpu_s[0]) / (times_s[-1] - times_s[0] or 1)),
            priority=self._options.priority,
            is_full=not log.has_space,
            hangs=self.hangs and committed > raft.log.stable_index,
            cannot_checkpoint=is_hung or self._checkpointer.has_failed,
            lacks_memory=self.lacks_memory,
            is_behind=is_late or self.is_stalled or (self.hangs and node.is_far_ahead_of_disk),
            zone=self._options.zone,
            has_files=self._has_files(),
            has_lost_files=self.has_lost_files,
        )

    def _has_files(self) -> bool:
        seen_s = self.files_seen_s
        return seen_s is not None and self._reactor.seconds() - seen_s < WINDOW_S * self._options.time_scale

    def _stuck_ticks(self, work: str, position: object) -> int:
        """Return for how many ticks in a row the task named `work` has been at `position`; 0 if None (idle)."""
        before, ticks = self._progress.get(work, (None, 0))
        ticks = ticks + 1 if position is not None and position == before else 0
        self._progress[work] = position, ticks
        return ticks

    def _note_hang(self, hangs: bool) -> None:
        if hangs and not self.hangs:
            _log.error("The disk hangs: a write to the log has not finished for several election timeouts")
        elif self.hangs and not hangs:
            _log.info("The disk responds again")
        self.hangs = hangs
