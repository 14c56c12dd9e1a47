"""Snapshot transfer: the leader streams its checkpoint to a follower, which installs it in place of its own."""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from typing import Any

from twisted.internet.defer import Deferred, inlineCallbacks
from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.zab_raft.core.messages import InstallSnapshot, Snapshot
from znoded.zab_raft.core.node import Node, Ready
from znoded.zab_raft.core.progress import Mode, Progress
from znoded.zab_raft.errors import CheckpointFailed, LogDamaged
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.replica.checkpoints.checkpoints import Checkpoints, ReceivedSnapshot
from znoded.zab_raft.replica.checkpoints.spool import SpoolingSource
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.loop.log_writer import LogWriter
from znoded.zab_raft.replica.machine import StateMachine
from znoded.zab_raft.replica.members.cluster_state import ClusterState, read_cluster_state
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.storage.log import Restart

_log = Logger()


class SyncCounts:
    """Counts how often this leader synced a member from the log or from a snapshot, for the metrics.

    As in ZooKeeper, a member counts once per term and connection, even if it was already up to date.
    """

    def __init__(self) -> None:
        self.from_log = 0
        self.from_snapshot = 0
        self._term = 0
        self._counted: set[int] = set()  # raft ids

    def connected(self, raft_id: int) -> None:
        """Note that a member has reconnected, so that the metrics count its next sync as a new one."""
        self._counted.discard(raft_id)

    def snapshot_started(self, term: int, raft_id: int) -> None:
        self.from_snapshot += 1
        self._counted_in(term).add(raft_id)

    def tick(self, term: int, others: Mapping[int, Progress], is_connected: Callable[[int], bool]) -> None:
        """At the leader, add to the metric `from_log` each follower that has newly begun to replicate from the log."""
        counted = self._counted_in(term)
        for raft_id, progress in others.items():
            if raft_id not in counted and progress.mode is Mode.REPLICATE and is_connected(raft_id):
                counted.add(raft_id)
                self.from_log += 1

    def _counted_in(self, term: int) -> set[int]:
        if term != self._term:
            self._term, self._counted = term, set()
        return self._counted


class SnapshotTransfer:
    """Sends this member's checkpoint, and installs the leader's."""

    def __init__(
        self,
        node: Node,
        driver: Driver,
        checkpoints: Checkpoints,
        *,
        machine: StateMachine,
        members: MembershipTracker,
        peers: Peers,
        log: LogWriter,
        events: EventLog,
        counts: SyncCounts,
    ) -> None:
        self.counts = counts
        #: True from the start of a snapshot's installation until the state machine has loaded it.
        self.is_replaced = False
        self._node = node
        self._driver = driver
        self._checkpoints = checkpoints
        self._checkpointer = checkpoints.checkpointer
        self._store = checkpoints.checkpointer.store
        self._machine = machine
        self._members = members
        self._peers = peers
        self._log = log
        self._events = events
        self._verifying_for: set[int] = set()  # the members that wait for a snapshot to be verified
        self._sources: dict[int, SpoolingSource] = {}  # by member; a stream closes its source when it ends

    # ---- sending

    @inlineCallbacks
    def send(self, message: InstallSnapshot) -> Generator[Deferred[Any], Any, None]:
        """Stream the current checkpoint to a follower. It may be newer than the snapshot named in `message`."""
        if message.to in self._verifying_for:
            return  # already requested in an earlier term
        self._verifying_for.add(message.to)
        try:
            source, cluster = yield self._checkpointer.in_thread(self._open_source)
        except CheckpointFailed as error:
            _log.error(
                "{error}; the snapshot for member {member} is delayed",
                error=error,
                member=self._members.number(message.to),
            )
            self.finished(message.to, False)
            if self._store.damage and not self._checkpointer.is_stuck and not self._driver.closed:
                self._checkpointer.begin()
            return
        finally:
            self._verifying_for.discard(message.to)
        node = self._node
        progress = node.progress.get(message.to)
        if self._driver.failed or progress is None or progress.mode is not Mode.SNAPSHOT:
            source.close()
            return
        snapshot = Snapshot(source.index, source.term, cluster.configuration)
        self._events.snapshot_started(message.to, source.index)
        self.counts.snapshot_started(node.term, message.to)
        self._sources[message.to] = source
        self._peers.send_snapshot(message._replace(term=node.term, snapshot=snapshot), source)

    def tick(self) -> None:
        """Keep Raft from timing out the snapshots that are being sent, and update the metrics of follower syncs.

        Raft cannot see whether a transfer has stalled. `SnapshotStream`, which sends the data, has its own timeout.
        """
        self._sources = {raft_id: source for raft_id, source in self._sources.items() if source.is_open}
        if leadership := self._node.raft.leadership:
            for raft_id in (*self._verifying_for, *self._sources):
                leadership.snapshot_in_progress(raft_id)
            others = {raft_id: each for raft_id, each in self._node.progress.items() if raft_id != self._node.id}
            self.counts.tick(self._node.term, others, self._peers.connected)

    def _open_source(self) -> tuple[SpoolingSource, ClusterState]:
        source = self._store.source()
        cluster = ClusterState.read(source.read)
        if cluster is None:
            raise CheckpointFailed(f"the checkpoint at index {source.index} has no cluster metadata")
        return SpoolingSource(source), cluster

    def progressed(self, raft_id: int) -> None:
        """Notify the Raft core that a member has received another part of its snapshot."""
        if not self._driver.failed:
            self._node.snapshot_progressed(raft_id)

    def finished(self, raft_id: int, delivered: bool) -> None:
        """Log the end of a snapshot transfer to a member, and report the outcome to the Raft core."""
        if not self._driver.failed:
            self._events.snapshot_finished(raft_id, delivered)
            self._node.snapshot_finished(raft_id, delivered)
            self._driver.wake()

    # ---- receiving

    def wants(self, message: InstallSnapshot) -> bool:
        """Return whether to accept an offered snapshot: not if it is stale, or another is being installed."""
        node = self._node
        if self._driver.failed or self._checkpoints.arrival or message.sender in node.raft.conflicts:
            return False
        if message.term >= node.term and message.snapshot.index > node.committed_index:
            return not self._checkpoints.lost_files
        self._driver.guarded(node.step, message)  # the response shows the leader what this member already has
        self._driver.wake()
        return False

    def arrived(self, message: InstallSnapshot, path: str) -> None:
        """Pass a fully received snapshot to the Raft core, which decides whether to install it."""
        if not self.wants(message):
            return
        self._checkpoints.arrival = ReceivedSnapshot(message.snapshot, path)
        self._driver.guarded(self._node.step, message)
        self._driver.run_once()
        if not self._log.queue.holds_snapshot:
            self._checkpoints.arrival = None

    def install(self, ready: Ready) -> None:
        """Replace the checkpoint with the snapshot in `ready`, then restart the log. A crash in between is safe."""
        arrival = self._checkpoints.arrival
        if arrival is None or arrival.snapshot != ready.snapshot:
            raise LogDamaged(f"the data of snapshot {ready.snapshot} is missing")
        self.is_replaced = True
        self._checkpointer.idle.addCallback(
            lambda _none: self._checkpointer.in_thread(self._store.install, arrival.path)
        ).addCallback(lambda _none: self._load(ready)).addErrback(self._install_failed)

    @inlineCallbacks
    def _load(self, ready: Ready) -> Generator[Deferred[Any], Any, None]:
        """Load the installed snapshot into the state machine, then begin a new log at the snapshot's index.

        A large state takes seconds to read. Meanwhile nothing is applied or stored, but the leader gets responses.
        """
        with self._store.reading() as stored:
            read_table = yield self._checkpointer.in_thread(self._machine.read_ahead, stored)
            if self._driver.failed:
                return
            self._members.load(read_cluster_state(read_table))
            self._machine.load(read_table)
        self.is_replaced = False
        self._log.thread.append(Restart.after_snapshot(ready))

    def _install_failed(self, failure: Failure) -> None:
        self._driver.fail(failure.value or RuntimeError("cannot install the snapshot"))

    def installed(self) -> None:
        """Finish installing a durable snapshot: resume queued log writes, and accept snapshots again."""
        self._checkpoints.arrival = None
        self._events.snapshot_installed(self._store.index)
        self._log.queue.installed()
