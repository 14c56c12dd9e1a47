"""A replica's settings, and the system dependencies that a simulation can replace."""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import NamedTuple

from twisted.python.threadpool import ThreadPool

from znoded.common.addresses import host_of, is_loopback, is_wildcard, listens_at
from znoded.zab_raft.core.options import Options
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import parse_members
from znoded.zab_raft.peers.bootstrap import Table
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.checkpointer import checkpoint_pool
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.log_thread import LogThread
from znoded.zab_raft.storage.options import StorageOptions

#: Roughly how many bytes of entries are applied in one step, which blocks all other work for some milliseconds.
APPLYING_BYTES = 1 << 17
#: A standalone server has no heartbeats to answer, so it may apply a whole batch in one step.
STANDALONE_APPLYING_BYTES = 1 << 20
#: The core's fallback timeout for a snapshot transfer. Normally the stream times out first and notifies the core.
SNAPSHOT_MS = 30_000
LOG_BACKLOG_BYTES = 32 << 20
#: The total size of the writes that may queue under backpressure.
WAITING_BYTES = 256 << 20


def bootstrap_table(membership: Membership) -> Table:
    """Summarise the configured members. Members without data exchange this, to agree on the cluster to bootstrap."""
    return Table(
        digest=sha256(membership.encode()).digest(),
        voters=frozenset(membership.members[raft_id].number for raft_id in membership.voters),
        addresses={member.number: member.peer for member in membership.members.values()},
    )


@dataclass(frozen=True, slots=True)
class ReplicaOptions:
    """A replica's settings. `membership` has the configured members (none if standalone), and `table` their summary.

    The last `log_tail_bytes` of the log before the checkpoint are kept for lagging members, on disk and in memory.
    Memory holds at most another `log_backlog_bytes` of applied entries; older ones are read from disk when needed.
    """

    storage: StorageOptions
    membership: Membership
    table: Table
    heartbeat_ms: int = 100
    election_ms: int = 1_000
    log_tail_bytes: int = 32 << 20
    batch_delays: bool = True
    log_backlog_bytes: int = LOG_BACKLOG_BYTES
    waiting_bytes: int = WAITING_BYTES
    #: The operator's cap on the feature level; 0 for none. See `Levels.hold`.
    hold_level: int = 0
    priority: int = 0
    zone: str = ""
    #: Whether the installer set this member up: see `znoded.common.bootstrap_marks`.
    is_installed: bool = False

    @property
    def time_scale(self) -> float:
        """The multiplier for the periods that measure members' health: the election timeout in seconds, at least 1."""
        return max(1.0, self.election_ms / 1000)

    @property
    def standalone(self) -> bool:
        """Whether this is a standalone server: the only voter, with no peer port."""
        return not self.membership.members

    @property
    def own_address(self) -> str:
        """This member's peer address in its configuration; empty if it has none."""
        return self.table.addresses.get(self.storage.member, "")

    @property
    def lacks_own_host(self) -> bool:
        """Whether this member's configured host is of no use to peers: a wildcard, or loopback with remote peers."""
        is_local = {number: is_loopback(host_of(peer)) for number, peer in self.table.addresses.items()}
        return is_wildcard(self.own_address) or (
            is_local.get(self.storage.member, False) and not all(is_local.values())
        )

    def listens_at(self, address: str) -> bool:
        """Return whether `address` is this member's peer address. With a wildcard host, only the port counts."""
        return listens_at(self.own_address, address)

    def with_own_line(self, line: str) -> ReplicaOptions:
        """Return a copy with this member's addresses taken from a peer's `server.N` line for it. Raises BadServers."""
        members = self.membership.by_number
        for named in parse_members(line):
            own = members[self.storage.member]
            members[own.number] = replace(own, peer=named.peer, client=named.client)
        membership = Membership.initial(members.values())
        return replace(
            self, membership=membership, table=bootstrap_table(membership)._replace(migrates=self.table.migrates)
        )

    @property
    def tail_bytes(self) -> int:
        """How much of the log before the checkpoint is kept; 0 if standalone, since no member can lag."""
        return 0 if self.standalone else self.log_tail_bytes

    @property
    def core(self) -> Options:
        return Options(
            election_ticks=max(2, self.election_ms // self.heartbeat_ms),
            snapshot_ticks=max(100, SNAPSHOT_MS // self.heartbeat_ms),
            applying_bytes=STANDALONE_APPLYING_BYTES if self.standalone else APPLYING_BYTES,
            # Must fit the log's reserved space: a full disk may need a checkpoint, which waits for these entries.
            ahead_bytes=min(Options().window_bytes, self.storage.segment_bytes // 2),
            applied_bytes=self.tail_bytes + self.log_backlog_bytes,
        )


class Environment(NamedTuple):
    """A replica's files, threads, randomness and CPU clock. A simulation replaces them."""

    files: Files = Files()
    make_log_thread: Callable[..., LogThread] = LogThread
    make_pool: Callable[[], ThreadPool] = checkpoint_pool
    random_below: Callable[[int], int] = random.SystemRandom().randrange
    cpu_s: Callable[[], float] = time.process_time
    #: Called when the start has finished changing and loading the data directory.
    on_loaded: Callable[[DataDirectory, Log, Checkpoint], None] = lambda directory, log, store: None
