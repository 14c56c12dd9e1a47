"""The loop that takes each Ready of the Raft core to the disk, the other members and the state machine.

    propose -> own proposals -> leader -> core -> Ready -> log thread, other members -> committed -> state machine

All that comes in during one turn of the reactor is stepped first, then the core is asked once what is to be done.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from znoded.net.reactor.interface import Reactor, call_soon_of
from znoded.zab_raft.core.conf_change import ConfChange
from znoded.zab_raft.core.messages import NOBODY, AppendRequest, Entry, EntryKind, InstallSnapshot, Message
from znoded.zab_raft.core.node import Node, Ready
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.checkpoints.snapshot_transfer import SnapshotTransfer
from znoded.zab_raft.replica.driver import Lifecycle
from znoded.zab_raft.replica.leadership.elections import Elections
from znoded.zab_raft.replica.leadership.upgrade import Upgrade
from znoded.zab_raft.replica.loop.commit_notices import CommitNotices
from znoded.zab_raft.replica.loop.group_commit import CROWD_COMMANDS, GroupCommit
from znoded.zab_raft.replica.loop.log_reads import LogCatchUp, Replay
from znoded.zab_raft.replica.loop.log_writer import Retention, WriteQueue
from znoded.zab_raft.replica.loop.proposals import Proposals
from znoded.zab_raft.replica.loop.read_barrier import ReadBarrier
from znoded.zab_raft.replica.loop.throttle import Throttle
from znoded.zab_raft.replica.machine import StateMachine
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.recovery.digests import Digests
from znoded.zab_raft.replica.removal_notice import RemovalNotice
from znoded.zab_raft.replica.timings import Timings
from znoded.zab_raft.storage.checkpointer import Checkpointer
from znoded.zab_raft.storage.log import Batch, Readies, Restart

READIES_IN_TURN = 4
#: What is more, or comes later, is done in the next turn, so that others have theirs: a member that applies a long log
#: still answers heartbeats and probes.
TURN_S = 0.02


class ReadyLoop:
    """`wake()` asks for another turn soon."""

    def __init__(
        self,
        reactor: Reactor,
        node: Node,
        life: Lifecycle,
        machine: StateMachine,
        peers: Peers,
        proposals: Proposals,
        throttle: Throttle,
        group_commit: GroupCommit,
        notices: CommitNotices,
        reads: ReadBarrier,
        write_queue: WriteQueue,
        retention: Retention,
        checkpointer: Checkpointer,
        snapshots: SnapshotTransfer,
        catch_up: LogCatchUp,
        replay: Replay,
        members: MembershipTracker,
        elections: Elections,
        upgrade: Upgrade,
        digests: Digests,
        timings: Timings,
        wake: Callable[[], None],
    ) -> None:
        self._reactor = reactor
        self._node = node
        self._life = life
        self._machine = machine
        self._peers = peers
        self._proposals = proposals
        self._throttle = throttle
        self._group_commit = group_commit
        self._notices = notices
        self._reads = reads
        self._write_queue = write_queue
        self._retention = retention
        self._checkpointer = checkpointer
        self._snapshots = snapshots
        self._catch_up = catch_up
        self._replay = replay
        self._members = members
        self._elections = elections
        self._upgrade = upgrade
        self._digests = digests
        self._timings = timings
        self._wake = wake
        self._call_soon = call_soon_of(reactor)
        self._removal_notice = RemovalNotice(reactor, node, life, peers.connected, wake)

    def turn(self) -> None:
        """A turn at once leaves the one that is due: else both had another one follow, and they would add up."""
        if not self._life.failed:
            self._life.guarded(self._do_turn, self._node)
            self._life.waiters.poke()

    def _do_turn(self, node: Node) -> None:
        proposals = self._proposals
        self._elections.look(node)
        if proposals.own.to_give:
            proposals.hand_over(node, self._peers.send)
        waiting = len(proposals.waiting)
        if self._group_commit.is_over(waiting, proposals.batch_clients) or (waiting and proposals.may_go_on(node)):
            proposals.propose(node)
            if proposals.removal:
                self._removal_notice.proposed(proposals.removal)
                proposals.removal = None
        self._reads.ask(node)
        self._take_readies(node)
        if node.applied_index < node.committed_index:
            self._replay.read_wanted()
        if (leadership := node.raft.leadership) and leadership.entries_wanted:
            self._catch_up.read_wanted(leadership)
        if proposals.waiting and proposals.may_go_on(node):
            self._wake()
        self._elections.look(node)

    def _take_readies(self, node: Node) -> None:
        end_s = self._reactor.seconds() + TURN_S
        for _ in range(READIES_IN_TURN):
            if self._life.failed or not (ready := node.ready()):
                return
            self._take(node, ready)
            if not ready.committed and not ready.snapshot:
                return  # it was all there is, and the core was told nothing since
            if self._reactor.seconds() >= end_s:
                break
        self._wake()

    def _take(self, node: Node, ready: Ready) -> None:
        for message in ready.messages:
            self._send(message)
        if ready.must_store:
            self._write_queue.add(ready)
        self._timings.took(ready)
        if len(ready.entries) >= CROWD_COMMANDS:
            self._call_soon(self._work_ahead)  # not at once: the log thread has to get going first
        if ready.committed:
            for entries in self._digests.split(ready.committed):
                self._apply(node, entries)
                self._digests.applied(node)
            self._notices.committed()
        if ready.reads:
            self._reads.confirmed(ready.reads)
        if ready.failed_reads:
            self._reads.failed(ready.failed_reads)

    def _send(self, message: Message) -> None:
        if isinstance(message, InstallSnapshot):
            self._snapshots.send(message)
        elif not self._peers.send(message.to, FrameKind.RAFT, message) and isinstance(message, AppendRequest):
            self._node.unreachable(message.to)

    def _work_ahead(self) -> None:
        """A crowd waits for the disk, so that little else is to be done."""
        if not self._life.failed:
            self._life.guarded(self._machine.work_ahead)

    # ---- the log

    def written(self, batch: Batch) -> None:
        """A write is durable."""
        if self._life.failed:
            return
        if isinstance(batch, Restart):
            self._life.guarded(self._restarted, batch)
        elif isinstance(batch, Readies):
            self._retention.written(batch.last_index, len(batch.payload))
            self._life.guarded(self._readies_written, batch)
        self.turn()

    def _readies_written(self, batch: Readies) -> None:
        self._write_queue.written(batch)  # first, so that the disk works meanwhile
        for ready in batch.readies:
            self._stored(ready)

    def _stored(self, ready: Ready) -> None:
        if ready.messages_after_sync:
            for message in self._node.after_sync(ready):
                self._send(message)
        self._node.stored(ready)

    def _restarted(self, restart: Restart) -> None:
        """The log begins behind the snapshot: the member goes on from there."""
        self._snapshots.log_restarted()
        self._stored(restart.ready)
        self._members.changed()
        self._proposals.own.give_again()  # some of it may have been applied unseen
        self._snapshots.installed()

    # ---- applying

    def _apply(self, node: Node, entries: Sequence[Entry]) -> None:
        """Apply commands in runs: an entry that is none ends one."""
        first, run = entries[0].index, []
        command_kind = EntryKind.COMMAND  # looked up once: every write comes by
        for entry in entries:
            if entry.kind is command_kind:
                run.append(entry.data)
                continue
            self._apply_commands(node, first, run)
            first, run = entry.index + 1, []
            if entry.kind is EntryKind.CONFIGURATION:
                self._apply_change(node, entry)
            else:
                self._apply_term_start(node, entry)
        self._apply_commands(node, first, run)
        self._checkpointer.grown()

    def _apply_commands(self, node: Node, first_index: int, commands: list[bytes]) -> None:
        if commands:
            self._machine.apply_batch(first_index, commands)
            node.applied(first_index + len(commands) - 1)
            self._proposals.own.applied(commands)
            if self._throttle.count and self._throttle.release():
                self._wake()

    def _apply_change(self, node: Node, entry: Entry) -> None:
        change = ConfChange.decode(entry.data)
        self._members.bind(change)
        leader_was_voter = node.leader in node.configuration.deciders
        own_address = self._members.addresses.get(node.id)
        if change.context:
            self._apply_commands(node, entry.index, [change.context])
        else:
            node.applied(entry.index)
        self._members.changed()
        self._members.note_move(own_address)
        if leader_was_voter and node.leader not in (NOBODY, *node.configuration.deciders):
            self._elections.replace_leader(node)
        self._wake()  # another quorum may have committed what gathered proposals waited for

    def _apply_term_start(self, node: Node, entry: Entry) -> None:
        node.applied(entry.index)
        if node.role is Role.LEADER:
            self._upgrade.before_term(node)
        self._proposals.term_started(node, entry.term)
        self._members.note_standing()
        self._wake()
