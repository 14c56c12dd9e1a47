"""ZooKeeper's `read_per_namespace` and `write_per_namespace`: request sizes by namespace, that is, top-level znode.

At most `MAX_NAMESPACES` have their own metric series, and the rest share one. A busy one can displace a quiet one.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from dataclasses import dataclass, field

from znoded.common.metrics.metric import PARENT, Metric, Summary, sizes

MAX_NAMESPACES = 100
#: The series shared by all remaining namespaces, including a top-level znode of this name.
OTHER = b"_other"
MAX_NAME_BYTES = 255
#: To evict a namespace, a candidate needs twice its recent samples plus this margin.
MARGIN_SAMPLES = 10
MAX_CANDIDATES = 1000
#: The counts of recent samples are halved at this interval.
HALF_LIFE_S = 60
#: Any candidate can evict a namespace that has been idle for this long.
IDLE_S = 3600


@dataclass(slots=True)
class Usage:
    """The count and size of reads and writes under one top-level znode. `recent` is a decaying sample count."""

    reads: Summary = field(default_factory=Summary)
    writes: Summary = field(default_factory=Summary)
    recent: int = 0
    idle_s: float = 0


class Namespaces:
    """Tracks the usage of the busiest top-level znodes. `nodes()` returns the paths that exist in the tree."""

    def __init__(self, nodes: Callable[[], Container[bytes]]) -> None:
        self._nodes = nodes
        self._by_name: dict[bytes, Usage] = {}
        self._other = Usage()
        #: The recent sample counts of namespaces without their own series.
        self._candidates: dict[bytes, int] = {}
        #: The fewest recent samples with which a candidate can evict a namespace.
        self._needed = 0
        self._age_s = 0.0

    def of(self, path: bytes, samples: int = 1) -> Usage | None:
        """Count sampled, successful requests, and return the `Usage` of their top-level znode; None for "/"."""
        name = path[1:].partition(b"/")[0]
        if not name:
            return None
        usage = self._by_name.get(name) or self._admit(name, samples)
        usage.recent += samples
        usage.idle_s = 0
        return usage

    def _admit(self, name: bytes, samples: int) -> Usage:
        if name == OTHER or len(name) > MAX_NAME_BYTES or b"/" + name not in self._nodes():
            return self._other
        recent = self._candidates.pop(name, 0) + samples
        if len(self._by_name) >= MAX_NAMESPACES and not self._try_evict(recent):
            if len(self._candidates) >= MAX_CANDIDATES:
                del self._candidates[next(iter(self._candidates))]  # the least recently seen
            self._candidates[name] = recent
            return self._other
        usage = self._by_name[name] = Usage(recent=recent - samples)
        return usage

    def _try_evict(self, recent: int) -> bool:
        if recent < self._needed:
            return False
        nodes = self._nodes()

        def needed(name: bytes) -> int:
            usage = self._by_name[name]
            return 0 if usage.idle_s >= IDLE_S or b"/" + name not in nodes else 2 * usage.recent + MARGIN_SAMPLES

        weakest = min(self._by_name, key=needed)
        self._needed = needed(weakest)
        if recent < self._needed:
            return False
        del self._by_name[weakest]
        return True

    def end_period(self, elapsed_s: float) -> None:
        """Let `elapsed_s` pass. The counts that rank top-level znodes by activity halve every `HALF_LIFE_S`."""
        self._needed = 0
        self._age_s += elapsed_s
        if self._age_s >= HALF_LIFE_S:
            halvings = int(self._age_s / HALF_LIFE_S)
            for usage in self._by_name.values():
                usage.recent >>= halvings
                usage.idle_s += self._age_s
            self._candidates = {name: recent >> halvings for name, recent in self._candidates.items()}
            self._age_s = 0

    # ---- between a worker and its parent, which alone decides on the series

    def take_reads(self) -> dict[bytes, Usage]:
        """Return the usage of each top-level znode with reads since the last call, and reset all counts."""
        taken = {name: usage for name, usage in {**self._by_name, OTHER: self._other}.items() if usage.reads.count}
        self._by_name, self._other = {}, Usage()
        return taken

    def add_reads(self, taken: dict[bytes, Usage]) -> None:
        """Add a worker's reads, by top-level znode, to this process's totals. Writes are counted here anyway."""
        for name, usage in taken.items():
            if own := self.of(b"/" + name, usage.recent):
                own.reads += usage.reads

    def metrics(self, is_public: Callable[[bytes], bool]) -> Iterator[Metric]:
        """Yield read and write sizes by top-level znode. Those that fail `is_public` are summed under `_other`."""
        nodes = self._nodes()
        self._by_name = {name: usage for name, usage in self._by_name.items() if b"/" + name in nodes}
        shown, other = {}, Usage(self._other.reads, self._other.writes)
        for name, usage in sorted(self._by_name.items()):
            if is_public(name):
                shown[name] = usage
            else:
                other.reads += usage.reads
                other.writes += usage.writes
        for name, usage in {**shown, OTHER: other}.items():
            key = name.decode(errors="replace")
            if usage.reads.count:
                yield sizes("read_per_namespace", usage.reads, "bytes", "Reads by top-level znode", PARENT, key=key)
            if usage.writes.count:
                yield sizes("write_per_namespace", usage.writes, "bytes", "Writes by top-level znode", PARENT, key=key)
