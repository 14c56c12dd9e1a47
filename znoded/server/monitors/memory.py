"""Tracks the memory limit of a process, and warns when the znodes that it holds nearly fill their part of it."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress

from twisted.logger import Logger

from znoded.common.metrics.metric import PARENT, Metric, gauge
from znoded.config import Config
from znoded.config.memory import tree_capacity_bytes
from znoded.config.schema import MIB
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.process.memory import MemoryLimit
from znoded.tree import keyspace, memory
from znoded.tree.tree import Tree

log = Logger()

INTERVAL_S = 2.0
#: A limit that changes by less than this share counts as unchanged.
MIN_CHANGE = 0.02
#: Warn when the trees use the first fraction of their capacity; warn again only after usage fell below the second.
WARNING_SHARE, REARM_SHARE = 0.8, 0.7


class MemoryMonitor:
    """Polls the process's memory limit, and warns when the znode trees (one per cluster) near their part of it.

    `read_limit()` returns the limit, or None if the check is disabled. It may raise OSError.
    """

    def __init__(
        self, config: Config, reactor: Reactor, read_limit: Callable[[], MemoryLimit | None], trees: Sequence[Tree]
    ) -> None:
        self._config = config
        self._read_limit = read_limit
        self._trees = trees
        self._limit: MemoryLimit | None = None
        self._has_warned = False
        self._timer = Periodic(reactor, self._check)

    def start(self) -> None:
        self._timer.start(INTERVAL_S)

    def stop(self) -> None:
        self._timer.stop()

    @property
    def capacity_bytes(self) -> int:
        """The memory available to this process's trees, or 0 if it is unknown."""
        return tree_capacity_bytes(self._config, self._limit.size_bytes) if self._limit else 0

    def metrics(self) -> Iterator[Metric]:
        limit_bytes = self._limit.size_bytes if self._limit else 0
        yield gauge("memory_limit_bytes", limit_bytes, "bytes", "Memory of each process; 0 if switched off", PARENT)
        yield gauge("memory_room_bytes", self.capacity_bytes, "bytes", "The part of it for the tree", PARENT)
        yield gauge("memory_used_bytes", self._used_bytes(), "bytes", "Estimated memory of the trees here", PARENT)

    def _used_bytes(self) -> int:
        return sum(map(memory.estimate, self._trees))

    def _check(self) -> None:
        with suppress(OSError):  # keep the previous reading
            limit, before = self._read_limit(), self._limit
            if limit and (not before or abs(limit.size_bytes - before.size_bytes) > before.size_bytes * MIN_CHANGE):
                self._limit = limit
                self._log_limit(limit)
        share = self._used_bytes() / self.capacity_bytes if self._limit else 0
        if share >= WARNING_SHARE and not self._has_warned:
            log.warn(
                "the tree takes {share:.0%} of the {room} MiB of memory that it has here. At 100% a voter has writes "
                "refused, and a learner or proxy may run out of memory: delete znodes, or add memory",
                share=share,
                room=self.capacity_bytes // MIB,
            )
        self._has_warned = share >= (REARM_SHARE if self._has_warned else WARNING_SHARE)

    def _log_limit(self, limit: MemoryLimit) -> None:
        setting = self._config.limits.keyspace_bytes
        text = "{size} MiB of memory ({source}) leave {room} MiB for the tree"
        fields = {"size": limit.size_bytes // MIB, "source": limit.source, "room": self.capacity_bytes // MIB}
        if (keyspace.DEFAULT_LIMIT_BYTES if setting is None else setting) > self.capacity_bytes:
            log.warn(text + ", which is less than limits.keyspace_bytes allows", **fields)
        else:
            log.info(text, **fields)
