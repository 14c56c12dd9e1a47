"""What is measured for speed, and how much faster than ZooKeeper each has to be."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Literal


@dataclass(frozen=True, slots=True)
class Data:
    """Znodes that the driver's `mode` creates. `is_private`: their ACL names only the driver's user."""

    keys: int
    mode: Literal["fill", "fill-list"] = "fill"
    size_bytes: int | None = None
    is_private: bool = False

    @property
    def prefix(self) -> str:
        return f"/bench-{self.mode}-{self.keys}-{self.size_bytes or 0}-{self.is_private:d}"


@dataclass(frozen=True, slots=True)
class Workload:
    """A mode of the load driver with its options, or the mode `lock` of bench/lock.py.

    `goal` is the least ratio of znoded's throughput to ZooKeeper's; None: there is no goal.
    `timed` says whether the driver runs for a given time; opening sessions ends by itself. `serializable`: znoded's
    clients ask for the reads that ZooKeeper's always get, which a member answers without asking the others.
    `at`: all connections go to one member with this role. `tls`: they use TLS. `round_trip_ms`: between the members.
    `data`: the znodes that it needs; its sessions then log in. None: the driver's default keys.
    """

    name: str
    title: str
    mode: str
    connections: int
    depth: int = 1
    goal: float | None = None
    timed: bool = True
    serializable: bool = False
    at: Literal["leader", "follower"] | None = None
    tls: bool = False
    round_trip_ms: int = 0
    data: Data | None = None


#: What a new JVM runs, each for an equal time, so that it compiles its code.
JVM_WARM_UP = (
    Workload("", "", "fanout", 99),
    Workload("", "", "create", 99),
    Workload("", "", "get", 99, 16),
    Workload("", "", "set", 99),
    Workload("", "", "mixed", 99),
)

WORKLOADS = (
    Workload("one-writer", "one writer", "set", 1, 1, 1.1),
    Workload("one-reader", "one reader", "get", 1),
    Workload("locks", "lock handovers", "lock", 3, 1, 1.1),
    Workload("reads-1", "reads, one at a time", "get", 100, 1, 1.5),
    Workload("reads-16", "reads, 16 in flight", "get", 100, 16, 4.0),
    Workload("writes-1", "writes, one at a time", "set", 100, 1, 1.2),
    Workload("writes-16", "writes, 16 in flight", "set", 100, 16, 2.0),
    Workload("mixed", "90 % reads", "mixed", 100, 1, 1.4),
    Workload("fanout", "watch fan-out to 2,000", "fanout", 2001, 1, 1.3),
    Workload("sessions", "new sessions", "sessions", 2000, 40, 1.0, timed=False),
    Workload("creates-1", "creates, one at a time", "create", 100, 1, 1.1),
    Workload("creates-16", "creates, 16 in flight", "create", 100, 16),
)

ONE_CLIENT = (
    Workload("cell-one-writer-leader", "one writer at the leader", "set", 1, 1, 1.0, at="leader"),
    Workload("cell-one-writer", "one writer at a follower", "set", 1, 1, 1.2, at="follower"),
    Workload("cell-one-reader-leader", "one linearizable reader at the leader", "get", 1, 1, 0.5, at="leader"),
    Workload("cell-one-reader", "one linearizable reader at a follower", "get", 1, 1, 0.5, at="follower"),
)

LINEARIZABLE_READS = Workload("cell-reads-1", "linearizable reads, one at a time", "get", 99, 1, 1.0)
SERIALIZABLE_READS = Workload(
    "cell-serializable-1", "serializable reads, one at a time", "get", 99, 1, 1.5, serializable=True
)
WRITES = Workload("cell-writes-1", "writes, one at a time", "set", 99, 1, 1.5)


def distant(*workloads: Workload) -> tuple[Workload, ...]:
    """Return these workloads for members that are 1 ms apart, and then for 10 ms."""
    return tuple(
        replace(each, name=f"{each.name}-{ms}ms", title=f"{ms} ms apart: {each.title}", goal=None, round_trip_ms=ms)
        for ms in (1, 10)
        for each in workloads
    )


DISTANT = distant(*ONE_CLIENT, LINEARIZABLE_READS)
DISTANT_READS = tuple(each for each in DISTANT if each.mode == "get")

#: The connections are spread over three members.
CELL_WORKLOADS = (
    *ONE_CLIENT,
    Workload("cell-locks", "lock handovers", "lock", 3, 1, 1.0),
    LINEARIZABLE_READS,
    SERIALIZABLE_READS,
    Workload("cell-reads-16", "linearizable reads, 16 in flight", "get", 99, 16, 2.0),
    WRITES,
    Workload("cell-writes-16", "writes, 16 in flight", "set", 99, 16, 2.0),
    Workload("cell-mixed", "90 % reads", "mixed", 99, 1, 1.3),
    *DISTANT,
)

_IN_COMMON = [replace(each, goal=None) for each in (*ONE_CLIENT, WRITES, LINEARIZABLE_READS, SERIALIZABLE_READS)]
#: What is measured beside etcd. The goals are for ZooKeeper, so these have none.
BESIDE_ETCD = (*_IN_COMMON, *distant(*_IN_COMMON))

_OPEN, _PRIVATE, _LARGE = Data(50), Data(50, is_private=True), Data(8, size_bytes=100_000)
#: What applications send.
TRAFFIC = (
    Workload("acl-reads", "reads under an ACL", "get", 50, data=_PRIVATE),
    Workload("acl-writes", "writes under an ACL", "set", 50, data=_PRIVATE),
    *(Workload(f"list-{n}", f"list {n:,} children", "list", 50, data=Data(n, "fill-list")) for n in (10, 1000)),
    *(
        Workload(f"register-{n}", f"register, list {n:,} and leave", "register", 20, data=Data(n, "fill-list"))
        for n in (10, 10_000)
    ),
    Workload("multis", "multis of 8 to 10", "multi", 20, data=_OPEN),
    Workload("one-multi", "multis of 8 to 10, one client", "multi", 1, data=_OPEN),
    Workload("multi-reads", "multiRead of 50", "multi-read", 20, data=_OPEN),
    Workload("large-writes", "writes of 100 KB", "set", 8, data=_LARGE),
    Workload("large-reads", "reads of 100 KB", "get", 8, data=_LARGE),
    Workload("tls-one-reader", "TLS: one reader", "get", 1, tls=True, data=_PRIVATE),
    Workload("tls-reads-1", "TLS: 50 readers", "get", 50, tls=True, data=_PRIVATE),
    Workload("tls-reads-16", "TLS: 50 readers, 16 in flight", "get", 50, 16, tls=True, data=_PRIVATE),
    Workload("tls-one-writer", "TLS: one writer", "set", 1, tls=True, data=_PRIVATE),
    Workload("tls-writes-1", "TLS: 50 writers", "set", 50, tls=True, data=_PRIVATE),
    Workload("cell-tls-one-writer", "TLS: one writer at the leader", "set", 1, at="leader", tls=True, data=_PRIVATE),
    Workload("cell-tls-writes-1", "TLS: 50 writers", "set", 50, tls=True, data=_PRIVATE),
    Workload("cell-tls-mixed", "TLS: 90 % reads", "mixed", 50, tls=True, data=_PRIVATE),
    Workload("cell-tls-multis", "TLS: multis of 8 to 10", "multi", 20, tls=True, data=_OPEN),
)
CLOSED_LOOPS = (*WORKLOADS, *CELL_WORKLOADS, *TRAFFIC)


def needs_cell(name: str) -> bool:
    """Whether the closed-loop or open-loop workload of this name runs on three members."""
    return name.startswith("cell-")
