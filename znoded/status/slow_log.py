"""Logs slow fsyncs, checkpoints and requests. It reads the histograms from a timer, so requests pay nothing for it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from twisted.logger import Logger

from znoded.common.metrics.histogram import Histogram
from znoded.config import Config
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.status.stats import ServerStats
from znoded.zab_raft.replica.timings import Timings

CHECK_S = 1.0
#: The minimum time between two warnings about the same kind of operation.
QUIET_S = 10.0
SLOW_CHECKPOINT_MS = 5_000

log = Logger()


class TimedOperation(NamedTuple):
    """A kind of operation to log when slower than `threshold_ms` (0: never), with `advice` for the operator."""

    name: str
    durations: Histogram
    threshold_ms: int
    advice: str


def measured_operations(timings: Timings, stats: ServerStats, config: Config) -> list[TimedOperation]:
    """Return the operations that a member logs when they are slow: fsyncs, checkpoints, reads and writes."""
    return [
        TimedOperation(
            "fsync", timings.syncs, config.logging.slow_fsync_ms, "check the disk, or use another for log.dir"
        ),
        TimedOperation("checkpoint", timings.checkpoints, SLOW_CHECKPOINT_MS, "check the disk of the data directory"),
        *measured_requests(stats, config),
    ]


def measured_requests(stats: ServerStats, config: Config) -> list[TimedOperation]:
    """Return the thresholds and histograms for logging slow reads and writes, at members and proxies alike."""
    request_ms = config.logging.slow_request_ms
    return [
        TimedOperation("read", stats.reads, request_ms, "check for elections, network delay and CPU starvation"),
        TimedOperation("write", stats.writes, request_ms, "check for slow fsyncs, elections and CPU starvation"),
    ]


class SlowLog:
    """Periodically logs a warning if an fsync, request or other operation has taken longer than its threshold.

    `measured()` lists the kinds of operation. It is called for each check, because startup may replace a histogram.
    """

    def __init__(self, reactor: Reactor, measured: Callable[[], Iterable[TimedOperation]]) -> None:
        self._measured = measured
        self._seconds: Callable[[], float] = reactor.seconds
        self._quiet_until_s: dict[str, float] = {}
        self._timer = Periodic(reactor, self._check)

    def start(self) -> None:
        self._timer.start(CHECK_S, now=False)

    def stop(self) -> None:
        """Stop checking. Safe to call before `start`."""
        self._timer.stop()

    def _check(self) -> None:
        now_s = self._seconds()
        for name, durations, threshold_ms, advice in self._measured():
            if now_s < self._quiet_until_s.get(name, now_s):
                continue  # the histogram keeps its maximum for the next warning
            took_ms = round(durations.take_recent_max_s() * 1000)
            if 0 < threshold_ms <= took_ms:
                self._quiet_until_s[name] = now_s + QUIET_S
                log.warn(
                    "slow {operation}: the slowest took {took_ms} ms (threshold {threshold_ms} ms); {advice}",
                    event="slow_operation",
                    operation=name,
                    took_ms=took_ms,
                    threshold_ms=threshold_ms,
                    advice=advice,
                )
