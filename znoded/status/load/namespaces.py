"""ZooKeeper's `read_per_namespace` and `write_per_namespace`: the sizes of requests by top-level znode.

Only so many namespaces have a series. The others are summed in one, and compete for a place.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from dataclasses import dataclass, field

from znoded.metrics.metric import PARENT, Metric, Summary, sizes

NAMESPACES = 100
#: The series of all the others. A top-level znode of this name is one of them.
OTHER = b"_other"
NAME_BYTES = 255
#: To take the place of a namespace, another needs twice its recent samples and this many more.
MARGIN_SAMPLES = 10
CANDIDATES = 1000
#: Recent samples count half after this time.
HALF_LIFE_S = 60
#: A namespace without a request for this long gives its place to any other.
IDLE_S = 3600


@dataclass(slots=True)
class Usage:
    """Of one namespace."""

    reads: Summary = field(default_factory=Summary)
    writes: Summary = field(default_factory=Summary)
    recent: int = 0
    idle_s: float = 0


class Namespaces:
    """`nodes()` are the paths of the tree."""

    def __init__(self, nodes: Callable[[], Container[bytes]]) -> None:
        self._nodes = nodes
        self._by_name: dict[bytes, Usage] = {}
        self._other = Usage()
        #: The recent samples of some that have no place.
        self._candidates: dict[bytes, int] = {}
        #: A candidate with fewer cannot get one.
        self._needed = 0
        self._age_s = 0.0

    def of(self, path: bytes) -> Usage | None:
        """Where a sampled request that succeeded counts. As in ZooKeeper, one for the root counts nowhere."""
        name = path[1:].partition(b"/")[0]
        return self._named(name, 1) if name else None

    def _named(self, name: bytes, samples: int) -> Usage:
        usage = self._by_name.get(name) or self._admit(name, samples)
        usage.recent += samples
        usage.idle_s = 0
        return usage

    def _admit(self, name: bytes, samples: int) -> Usage:
        if name == OTHER or len(name) > NAME_BYTES or b"/" + name not in self._nodes():
            return self._other
        recent = self._candidates.pop(name, 0) + samples
        if len(self._by_name) >= NAMESPACES and not self._make_room(recent):
            if len(self._candidates) >= CANDIDATES:
                del self._candidates[next(iter(self._candidates))]  # the one that was seen longest ago
            self._candidates[name] = recent
            return self._other
        usage = self._by_name[name] = Usage(recent=recent - samples)
        return usage

    def _make_room(self, recent: int) -> bool:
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
        """Let the past fade."""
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
        """What was counted since the last call."""
        taken = {name: usage for name, usage in {**self._by_name, OTHER: self._other}.items() if usage.reads.count}
        self._by_name, self._other = {}, Usage()
        return taken

    def add_reads(self, taken: dict[bytes, Usage]) -> None:
        """Those of a worker. Its writes are applied here too, and counted then."""
        for name, usage in taken.items():
            self._named(name, usage.recent).reads += usage.reads

    def metrics(self, is_public: Callable[[bytes], bool]) -> Iterator[Metric]:
        """A namespace whose name is not public is among the others. A deleted one loses its series."""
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
