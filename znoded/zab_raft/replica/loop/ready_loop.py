"""The loop that passes the output of the Raft core to the disk, the other members and the state machine.

A proposal is forwarded to the leader, whose Raft core appends it. The entry is sent to the other members, and a Ready
has it written to the log. A later Ready reports it as committed, and the state machine applies it.
All input of one reactor iteration is stepped into the core first, so that its output is handled as one batch.
"""

from __future__ import annotations

from znoded.zab_raft.core.messages import AppendRequest, InstallSnapshot, Message
from znoded.zab_raft.core.node import Node, Ready
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import RAFT
from znoded.zab_raft.replica.checkpoints.snapshot_transfer import SnapshotTransfer
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.leadership.elections import Elections
from znoded.zab_raft.replica.loop.applier import Applier
from znoded.zab_raft.replica.loop.group_commit import LARGE_BATCH_COMMANDS
from znoded.zab_raft.replica.loop.invariants import Invariants
from znoded.zab_raft.replica.loop.log_reads import LogReads
from znoded.zab_raft.replica.loop.log_writer import LogWriter
from znoded.zab_raft.replica.loop.proposals import Proposals
from znoded.zab_raft.replica.loop.read_barrier import ReadBarrier
from znoded.zab_raft.replica.timings import Timings
from znoded.zab_raft.storage.log import Batch, Readies, Restart

MAX_READIES_PER_ITERATION = 4
#: The time budget of one iteration. Readies beyond either limit wait for the next iteration, so that a member that
#: applies a long log still answers heartbeats and probes.
MAX_ITERATION_S = 0.02


class ReadyLoop:
    """Sends, stores and applies the Raft core's output. The `Driver` calls `run_once`; the log calls `written`."""

    def __init__(
        self,
        node: Node,
        driver: Driver,
        *,
        peers: Peers,
        proposals: Proposals,
        reads: ReadBarrier,
        log: LogWriter,
        log_reads: LogReads,
        snapshots: SnapshotTransfer,
        elections: Elections,
        applier: Applier,
        timings: Timings,
    ) -> None:
        self._node = node
        self._driver = driver
        self._peers = peers
        self._proposals = proposals
        self._reads = reads
        self._log = log
        self._log_reads = log_reads
        self._snapshots = snapshots
        self._elections = elections
        self._applier = applier
        self._timings = timings
        self._invariants = Invariants(node)
        self._seconds = driver.reactor.seconds

    def run_once(self) -> None:
        node, raft, proposals = self._node, self._node.raft, self._proposals
        if raft.has_election_news:
            self._elections.check_leader(node)
        if proposals.own.unsent:
            proposals.send_to_leader(node)
        if raft.leadership:
            proposals.lead(node)
        if self._reads.collected:
            self._reads.request_index(node)
        self._process_output(node)
        if raft.log.applied < raft.log.committed:
            self._log_reads.read_unapplied()
        if (leadership := raft.leadership) and leadership.entries_wanted:
            self._log_reads.read_for_followers(leadership)
        if raft.has_election_news or (proposals.waiting and proposals.can_resume(node)):
            self._driver.wake()

    def _process_output(self, node: Node) -> None:
        end_s = self._seconds() + MAX_ITERATION_S
        for _ in range(MAX_READIES_PER_ITERATION):
            if not self._driver.failed and (messages := node.take_messages()):
                self._invariants.check_state()
                for message in messages:
                    self._send(message)
            if self._driver.failed or not (ready := node.ready(self._applier.admit)):
                return
            self._process(node, ready)
            if not ready.committed and not ready.snapshot:
                return  # nothing was fed back to the core, so it has no more output
            if self._seconds() >= end_s:
                break
        self._driver.wake()

    def _process(self, node: Node, ready: Ready) -> None:
        self._invariants.check_state()
        if ready.must_store:
            self._timings.appended(ready)
            if len(ready.entries) >= LARGE_BATCH_COMMANDS:
                self._driver.call_soon(self._applier.work_ahead)  # deferred, so that the log thread starts first
            self._log.queue.add(ready)
        if ready.committed:
            self._timings.committed(ready.committed[-1].index)
            self._applier.apply(node, ready.committed)
        if ready.reads:
            self._reads.confirmed(ready.reads)
        if ready.failed_reads:
            self._reads.failed(ready.failed_reads)

    def _send(self, message: Message) -> None:
        self._invariants.check_promise(message)
        if isinstance(message, InstallSnapshot):
            self._snapshots.send(message)
        elif not self._peers.send(message.to, RAFT, message) and isinstance(message, AppendRequest):
            self._node.unreachable(message.to)

    # ---- the log

    def written(self, batch: Batch) -> None:
        """Handle a durable log write: notify the Raft core, and send the messages that waited for the fsync."""
        if self._driver.failed:
            return
        if isinstance(batch, Restart):
            self._driver.guarded(self._restarted, batch)
        elif isinstance(batch, Readies):
            self._log.retention.written(batch.last_index, len(batch.payload))
            self._driver.guarded(self._readies_written, batch)
        self._driver.run_once()

    def _readies_written(self, batch: Readies) -> None:
        self._log.queue.written(batch)  # first, so that the disk works meanwhile
        for ready in batch.readies:
            self._stored(ready)

    def _stored(self, ready: Ready) -> None:
        self._invariants.stored(ready)
        if ready.messages_after_sync:
            for message in self._node.after_sync(ready):
                self._send(message)
        self._node.stored(ready)

    def _restarted(self, restart: Restart) -> None:
        """Resume normal operation once the log has been restarted after an installed snapshot."""
        self._stored(restart.ready)
        self._applier.state_replaced()
        self._snapshots.installed()
