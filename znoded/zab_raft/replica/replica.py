"""A member's replica: its status, what can be asked of it, and the assembly of its parts."""

from __future__ import annotations

import random
from collections.abc import Callable, Generator, Iterable
from functools import cached_property, partial
from typing import Any

from twisted.internet.defer import Deferred, fail, inlineCallbacks, succeed
from twisted.internet.interfaces import IDelayedCall
from twisted.python.threadpool import ThreadPool

from znoded.net.reactor.interface import Reactor, call_soon_of
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.errors import Reason, Refused
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.errors import CheckpointFailed, FilesChanged
from znoded.zab_raft.membership.changes import MemberStatus
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import TO_LEADER, FrameKind
from znoded.zab_raft.replica.bus import PeerBus
from znoded.zab_raft.replica.checkpoints.checkpoints import Checkpoints
from znoded.zab_raft.replica.checkpoints.snapshot_transfer import SnapshotTransfer, SyncCounts
from znoded.zab_raft.replica.checkpoints.watchdog import CheckpointWatchdog
from znoded.zab_raft.replica.driver import Lifecycle
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.leadership.elections import Elections
from znoded.zab_raft.replica.leadership.handover import LossyLeader
from znoded.zab_raft.replica.leadership.health import DiskMonitor, StallDetector
from znoded.zab_raft.replica.leadership.upgrade import Upgrade
from znoded.zab_raft.replica.loop.backpressure import Backpressure
from znoded.zab_raft.replica.loop.commit_notices import CommitNotices
from znoded.zab_raft.replica.loop.group_commit import GroupCommit
from znoded.zab_raft.replica.loop.log_reads import LogCatchUp, Replay
from znoded.zab_raft.replica.loop.log_writer import Retention, WriteQueue
from znoded.zab_raft.replica.loop.note_schedule import NoteSchedule
from znoded.zab_raft.replica.loop.own_proposals import ChangeRequest
from znoded.zab_raft.replica.loop.proposals import Proposals
from znoded.zab_raft.replica.loop.read_barrier import ReadBarrier
from znoded.zab_raft.replica.loop.ready_loop import ReadyLoop
from znoded.zab_raft.replica.loop.throttle import Throttle
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.options import CellOptions
from znoded.zab_raft.replica.peer_events import TRANSFER_REQUEST, PeerEvents, Receivers
from znoded.zab_raft.replica.recovery.digests import Digests, DigestStatus
from znoded.zab_raft.replica.recovery.repair import REJOINS, note_failure
from znoded.zab_raft.replica.running import BUSY_LIMIT_S, signs_of_life
from znoded.zab_raft.replica.startup.startup import MakePeers, Startup
from znoded.zab_raft.replica.startup.state import Recovered
from znoded.zab_raft.replica.timings import Timings
from znoded.zab_raft.storage.checkpoint import Checkpoint, CheckpointSource
from znoded.zab_raft.storage.checkpointer import Checkpointer, checkpoint_pool
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log_thread import LogThread, tell_room
from znoded.zab_raft.storage.seed import copy_checkpoint

#: How long a member that stops waits for its proposals, and then for another leader.
STOP_TIMEOUT_S = 2.0
#: So many commands may wait while the disk of a standalone member is full.
ATTACHES_LIMIT = 1_000
#: While so much waits for a full disk, no more is taken from proxies.
MAX_ACCEPTED_BYTES = 16 << 20

MakeLogThread = Callable[..., LogThread]


class Replica:
    """One member's replicated log and state machine, in a cell of one or more.

    A standalone member is a cell of one voter that opens no peer port.

    `writable` is false before it has started, while the disk is full, and from `stop` or a fatal error on; without a
    leader, what is proposed waits.
    """

    def __init__(
        self,
        reactor: Reactor,
        options: CellOptions,
        make_peers: MakePeers,
        files: Files | None = None,
        make_log_thread: MakeLogThread = LogThread,
        make_pool: Callable[[], ThreadPool] = checkpoint_pool,
        random_below: Callable[[int], int] = random.SystemRandom().randrange,
    ) -> None:
        self.writable = False
        self.standalone = options.standalone
        self.backlog_limit_bytes = options.storage.backlog_limit_bytes
        self.timings = Timings(reactor.seconds)
        self.sync_counts = SyncCounts()
        self.digests = DigestStatus()
        self.bus = PeerBus(lambda: self._running.id, self._recipients, lambda *frame: self._peers.send(*frame))
        self._reactor = reactor
        self._call_soon = call_soon_of(reactor)
        self._options = options
        self._application: Application  # from `start` on
        self._make_log_thread = make_log_thread
        self._make_pool = make_pool
        self._random_below = random_below
        self._life = life = Lifecycle(reactor, self._on_failed)
        self._events = EventLog(reactor, lambda raft_id: self._members.number(raft_id), options.standalone)
        self._disk = DiskMonitor(options.core.election_ticks)
        self._reads = ReadBarrier()
        self._stalls = StallDetector(options.core.election_ticks, self._reads.add)
        self._peer_events = PeerEvents(lambda: self._receivers, life, self.bus, self._wake, self.transfer_leadership)
        self._startup = Startup(options, files or Files(), make_peers, self._peer_events, random_below, self._outdated)
        # From `_run` on:
        self._node: Node | None = None
        self._receivers: Receivers | None = None
        self._members: MembershipTracker
        self._checkpoints: Checkpoints
        self._checkpointer: Checkpointer
        self._snapshots: SnapshotTransfer
        self._loop: ReadyLoop
        self._backpressure: Backpressure
        self._tick_timer: IDelayedCall | None = None
        self._is_open = False
        self._turn_is_due = False
        self._keep_alive_at_s = 0.0  # no heartbeat is missed before then

    # ---- the parts

    @cached_property
    def _proposals(self) -> Proposals:
        return Proposals(self._application.leader, self._application.membership, lambda: self._members.synced())

    @cached_property
    def _throttle(self) -> Throttle:
        application, limits = self._application, (self.backlog_limit_bytes, self._options.waiting_bytes)
        return Throttle(self._proposals.own, application.flow_of, application.weight_of, *limits)

    @cached_property
    def _digests(self) -> Digests:
        return Digests(
            self.digests,
            self._application.machine,
            self._application.digests,
            self._options.core.election_ticks,
            lambda raft_id, kind, record: self._peers.send(raft_id, kind, record),
            self._compute_digest,
            lambda: self._checkpointer.verify(),
            lambda: self._checkpoints.keep_evidence(),
            lambda raft_id: self._members.number(raft_id),
            self._life.fail,
        )

    @property
    def directory(self) -> DataDirectory:
        """There from `start` on."""
        return self._startup.directory

    @property
    def _store(self) -> Checkpoint:
        return self._startup.store

    @property
    def _peers(self) -> Peers:
        return self._startup.peers

    @property
    def _running(self) -> Node:
        if self._node is None:
            raise Refused(Reason.NO_LEADER, "the member has not joined its cluster yet")
        return self._node

    def _assemble(self, recovered: Recovered) -> None:
        """Make the parts that need the core."""
        node, reactor, life, events, timings = recovered.node, self._reactor, self._life, self._events, self.timings
        options, directory, store, peers = self._startup.options, self.directory, self._store, self._peers
        machine, leader, planner = self._application.machine, self._application.leader, self._application.membership
        proposals, wake, turn = self._proposals, self._wake, self._turn
        self._upgrade = Upgrade(peers, machine, leader, proposals)
        self._members = members = MembershipTracker(
            node,
            recovered.cell,
            peers,
            directory,
            options,
            lambda: self.roster,
            lambda: self.leads,
            self._application.membership_command,
        )
        self._elections = elections = Elections(
            reactor, node, life, members, proposals, peers, leader, events, timings, self._random_below, wake, turn
        )
        self._lossy_leader = LossyLeader(options.core.election_ticks, peers.lossy, elections.hand_over)
        retention = Retention(options.tail_bytes)
        for write in recovered.writes:
            retention.written(*write)
        timings.syncs = recovered.log.syncs
        self._log_thread = log_thread = self._make_log_thread(
            recovered.log, reactor, lambda batch: self._loop.written(batch), self._room_changed, life.fail
        )
        self._notes = NoteSchedule(recovered.log, log_thread.note)
        self._write_queue = write_queue = WriteQueue(log_thread.append, lambda ready: self._snapshots.install(ready))
        make_checkpointer = partial(
            Checkpointer, reactor, options.storage, store, machine, on_fatal=life.fail, pool=self._make_pool()
        )
        self._checkpoints = Checkpoints(
            node,
            life,
            directory,
            store,
            make_checkpointer,
            members,
            log_thread,
            retention,
            self._disk,
            events,
            timings,
            lambda: self._snapshots.is_arriving,
            wake,
        )
        self._checkpointer = checkpointer = self._checkpoints.checkpointer
        self._snapshots = snapshots = SnapshotTransfer(
            node,
            life,
            store,
            checkpointer,
            machine,
            planner,
            members,
            peers,
            log_thread,
            write_queue,
            events,
            self.sync_counts,
            wake,
            turn,
        )
        self._reading_pool = self._make_pool()
        self._catch_up = LogCatchUp(reactor, node, life, directory.log_path, self._reading_pool, events, wake)
        self._watchdog = CheckpointWatchdog(options.core.election_ticks, checkpointer, events, elections.hand_over)
        group_commit = GroupCommit(reactor, node, wake, options.batch_delays, timings.batch_delay)
        notices = CommitNotices(reactor, node, life, turn, options.batch_delays)
        self._loop = ReadyLoop(
            reactor,
            node,
            life,
            machine,
            peers,
            proposals,
            self._throttle,
            group_commit,
            notices,
            self._reads,
            write_queue,
            retention,
            checkpointer,
            snapshots,
            self._catch_up,
            Replay(reactor, node, life, directory.log_path, self._reading_pool, wake),
            members,
            elections,
            self._upgrade,
            self._digests,
            timings,
            wake,
        )
        self.bus.on(FrameKind.CONFIGURED, members.file_reported)
        self.bus.on(FrameKind.APPLICANT, members.take_applicant)
        tell_rate = partial(self.bus.send, FrameKind.WRITE_RATE)
        self._backpressure = Backpressure(node, options, self._throttle, checkpointer, peers, tell_rate, events)
        self.bus.on(FrameKind.WRITE_RATE, self._backpressure.reported)
        self._receivers = Receivers(
            node, proposals, notices, self._digests, members, elections, snapshots, leader, self._backpressure
        )
        self._node = node

    def _recipients(self, kind: FrameKind) -> Iterable[int]:
        node = self._running
        return {node.leader} - {NOBODY} if kind in TO_LEADER else self.roster.members.keys() - {node.id}

    def _compute_digest(self) -> Deferred[int | None] | None:
        if self._snapshots.is_arriving or self._life.closed:
            return None
        return self._checkpointer.digest(*self._application.machine.digest_input())

    # ---- status

    @property
    def mode(self) -> str:
        """ZooKeeper's word for what the member is now."""
        if self.standalone:
            return "standalone"
        if self._node is None:
            return "follower"
        if self._node.role is Role.LEADER:
            return "leader"
        return "observer" if self._node.id in self._node.configuration.learners else "follower"

    @property
    def cluster_id(self) -> str:
        """In hexadecimal. A restore or a recovery makes a new one."""
        return self.directory.meta.cell

    @property
    def term(self) -> int:
        return self._node.term if self._node else 0

    @property
    def last_index(self) -> int:
        return self._node.last_index if self._node else 0

    @property
    def applied_index(self) -> int:
        return self._node.applied_index if self._node else 0

    @property
    def leads(self) -> bool:
        """This member leads, and everything of earlier terms is applied here."""
        return self._node is not None and self._proposals.leads(self._node)

    @property
    def leader(self) -> int:
        """The number of the member that leads. 0 also if none is known: see `has_leader`."""
        return self._members.number(self._node.leader) if self._node else 0

    @property
    def required_level(self) -> int:
        """The feature level that every peer of this member supports. The state's own follows it."""
        return self._peers.levels.required

    @property
    def has_entered(self) -> bool:
        """It is in its cell: `start` does not wait for the others any more."""
        return self._node is not None

    @property
    def waits_for_peers(self) -> bool:
        """Its directory and its peer port are open, and `start` waits for the others."""
        return self._is_open and not self.has_entered

    @property
    def lacks_role(self) -> str:
        """Why the cluster cannot count on this member yet, although it is meant to; empty if it can."""
        node = self._node
        if node is None:
            return "this member waits until its cluster accepts it" if self._startup.knows_cluster else ""
        if self._startup.floor is not None:
            return "this member is being repaired and has not caught up yet"
        if not self.configuration.members or node.id in self.configuration.learners & self.roster.voters:
            return "this member joins the cluster and does not vote yet"
        return ""

    @property
    def has_leader(self) -> bool:
        return self._node is not None and self._node.leader != NOBODY

    @property
    def reaches_leader(self) -> bool:
        """There is a leader, and what is meant for it has a way there."""
        return self._node is not None and self.has_leader and self._members.is_connected(self._node.leader)

    @property
    def disk_slack_ms(self) -> int:
        """What to add to a timeout that waits for a commit: 0 on good disks."""
        return self._node.raft.pace.slack_ticks * self._options.heartbeat_ms if self._node else 0

    @property
    def stall(self) -> str:
        """Why this member must not serve clients: it falls behind the cluster or differs from it. Empty if it may."""
        if self._startup.floor is not None and not self.applied_index:
            return "this member is being repaired and waits for a snapshot from the leader"
        if not self._stalls.is_stalled:
            return self.digests.doubt
        cause = self.disk_fault or ("" if self._disk.has_room else "the disk is full")
        if not cause and self._backpressure.refuses_entries:
            cause = "its checkpoint is too far behind"
        if not cause and (fault := self._peers.fault(self._running.leader)):
            cause = f"check the link to the leader, member {self.leader}: {fault}"
        return f"this member has stalled and does not apply what the cluster commits{cause and ': '}{cause}"

    @property
    def disk_fault(self) -> str:
        """Says that a write to the log hangs; empty if none does."""
        return "the disk hangs, a write to the log does not finish" if self._disk.hangs else ""

    @property
    def outstanding(self) -> int:
        """How many of the proposals made here are not applied yet."""
        return len(self._proposals.own) + self._throttle.count if self._node else 0

    @property
    def outstanding_bytes(self) -> int:
        """Their size."""
        return self._proposals.own.size_bytes + self._throttle.size_bytes if self._node else 0

    @property
    def has_unapplied(self) -> bool:
        """Something is on its way through the log. What waits under backpressure is not."""
        return self._node is not None and (bool(self._proposals.own) or self.applied_index < self.last_index)

    @property
    def backlog_bytes(self) -> int:
        """The size of the log after the checkpoint."""
        return self._node.raft.log.stored.backlog_bytes if self._node else 0

    @property
    def has_backpressure(self) -> bool:
        """Writes are slowed down, because a checkpoint is behind."""
        return self._node is not None and self._backpressure.is_limited

    @property
    def roster(self) -> Membership:
        """The members, as of the last applied entry; none if standalone, even where the state came from a cluster."""
        return self._application.membership.roster if self._node and not self.standalone else Membership()

    @property
    def configuration(self) -> Configuration:
        """The configuration of the core, as of the last applied entry."""
        return self._members.cell.configuration

    @property
    def founding_roster(self) -> Membership:
        """The members that the cell began with."""
        return self._members.cell.founding_roster

    def members(self) -> list[MemberStatus]:
        """What this member knows of all, for the operator: at the leader, also how far each one is."""
        if self._node is None:
            raise Refused(Reason.NO_LEADER, "the member has not joined its cluster yet")
        return self._members.statuses()

    def level_of(self, raft_id: int) -> int:
        """The feature level that another member supports; 0 while there is no connection to it."""
        return self._peers.level_of(raft_id) if self._peers.connected(raft_id) else 0

    def file_reports(self) -> dict[int, bytes]:
        """What the connected members said last with `report_file`, by member number."""
        return self._members.file_reports() if self._node else {}

    # ---- life

    @inlineCallbacks
    def start(self, application: Application) -> Generator[Deferred[Any], Any, None]:
        """Open the directory, enter the cell if it is blank, and begin to take part.

        Fires when the member is in its cell: there may be no leader yet. A standalone member leads by then, and has
        applied its whole log. Fails with `StorageError` or `OSError`.
        """
        self._application = application
        yield self._startup.open(self._application)
        self._is_open = True
        self._run((yield self._startup.enter(self._application)))
        if self.standalone:
            yield self._life.wait_until(self._has_begun_term, timeout_s=None)
            if self._life.error:
                yield self.stop()
                raise self._life.error

    def _run(self, recovered: Recovered) -> None:
        self._assemble(recovered)
        self._log_thread.start()
        self._checkpointer.start()
        self._reading_pool.start()
        self._members.changed()
        self._schedule_tick()
        self.writable = not self._life.closed
        if self._running.configuration.voters == {self._running.id}:
            self._running.campaign()  # nobody else could
        self._turn()

    def _has_begun_term(self) -> bool:
        return self.leads and not self._proposals.waiting and self.applied_index == self.last_index

    def drained(self) -> Deferred[None]:
        """Fires when the proposals made here are applied, or after `STOP_TIMEOUT_S`.

        A standalone member waits for a slow disk. Nobody waits for a checkpoint: what backpressure holds stays undone.
        """
        if self._node is None:
            return succeed(None)
        own = self._proposals.own
        if self.standalone:
            return self._life.wait_until(lambda: not own or not self._disk.has_room, timeout_s=None)
        return self._life.wait_until(lambda: not own, STOP_TIMEOUT_S)

    @inlineCallbacks
    def stop(self) -> Generator[Deferred[Any], Any, None]:
        """Take no more commands; have those that were taken applied, hand the leadership over, and close everything.

        Without a quorum, what was proposed stays undone.
        """
        self.writable = False
        self._life.close()
        if not self._is_open:
            return
        self._is_open = False
        if self._node:
            yield self.drained()
            self._elections.resign()
            yield self._life.wait_until(lambda: not self._elections.is_handing_over, STOP_TIMEOUT_S)
            self._elections.withdraw()
        if self._tick_timer and self._tick_timer.active():
            self._tick_timer.cancel()
        yield self._peers.stop()
        if self._node:
            yield self._log_thread.stop()
            self._life.halt()
            yield self._checkpointer.idle
            yield self._checkpointer.begin()
            self._checkpointer.stop()
            self._reading_pool.stop()
        self._reads.fail_all()
        self._startup.close()

    def fail(self, error: BaseException) -> None:
        """Nothing more is sent, stored or applied."""
        self._life.fail(error)

    def _on_failed(self, error: BaseException) -> None:
        self.writable = False
        if self._node:
            self._elections.withdraw()
        restart = self._application.restart
        if restart is None or not isinstance(error, REJOINS | FilesChanged):
            self._application.on_fatal(error)  # first: it sets a deadline, and the disk may hang
            note_failure(self.directory, error)
        elif note_failure(self.directory, error):
            restart(str(error))
        else:
            self._application.on_fatal(error)

    def _outdated(self, error: BaseException) -> None:
        self._call_soon(lambda: self._life.fail(error))  # not within the handshake that found it out

    # ---- turns and ticks

    def _wake(self) -> None:
        """Have a turn soon, together with all else that comes in meanwhile."""
        if not self._turn_is_due:
            self._turn_is_due = True
            self._call_soon(self._woken)

    def _woken(self) -> None:
        self._turn_is_due = False
        self._turn()

    def _turn(self) -> None:
        if self._node:
            self._loop.turn()

    def _schedule_tick(self) -> None:
        # From now, not from when the last one was due: ticks that were missed are not made up for.
        self._tick_timer = self._reactor.callLater(self._options.heartbeat_ms / 1000, self._tick)

    def _tick(self) -> None:
        self._schedule_tick()
        if self._life.failed:
            return
        node = self._running
        self._life.guarded(node.tick)
        self._reads.tick()
        self._notes.tick(node.applied_index)
        if node.checkpoint_wanted and not self._checkpointer.is_stuck:
            self._checkpointer.begin()
        self._backpressure.tick(self.writable)
        self._members.admit(node)
        if self.leads:
            self._upgrade.tick(node)
        self._life.guarded(self._digests.tick, node, self.leads)
        # A disk that hangs is as good as a full one: others commit without it, and only its member waits for it.
        self._disk.tick(self._write_queue.oldest, node.raft.pace)
        self._elections.tick(self._disk.hangs or not self._disk.has_room or self._watchdog.cannot_checkpoint)
        if self._disk.is_time_to_hand_over:
            self._elections.hand_over()
        if not self.standalone:
            self._lossy_leader.tick(node)
            self._watchdog.tick(node)
            self._snapshots.tick()
            self._catch_up.tick()
            self._stalls.tick(node, node.leader != NOBODY and self._members.is_connected(node.leader))
        self._startup.look_at_repair(node, self._checkpointer.in_thread)
        self._turn()

    def keep_alive(self) -> None:
        """Called often from long work on the reactor: while the tick is overdue, send heartbeats in its place."""
        if self.standalone or (now_s := self._reactor.seconds()) < self._keep_alive_at_s or self._tick_timer is None:
            return
        due_s, grace_s = self._tick_timer.getTime(), self._options.heartbeat_ms / 2000
        self._keep_alive_at_s = due_s + grace_s
        if now_s < due_s + grace_s or now_s - due_s > BUSY_LIMIT_S or self._life.failed:
            return
        self._keep_alive_at_s = now_s + grace_s
        for message in signs_of_life(self._running):
            self._peers.send(message.to, FrameKind.RAFT, message)
        self._peers.push()

    def _room_changed(self, has_room: bool) -> None:
        self._disk.room_changed(has_room)
        self.writable = has_room and not self._life.closed
        tell_room(has_room, self.directory.log_path)
        self._life.waiters.poke()
        if not has_room:
            self._elections.hand_over()

    # ---- the checkpoint

    def read_stored(self, table: bytes, key: bytes, part: slice) -> bytes | None:
        """A part of a value in the checkpoint, which may be newer than the last one that is known to be stored.

        None too if it cannot be read now, as while a snapshot takes its place.
        """
        return None if self._node and self._snapshots.is_replaced else self._store.get(table, key, part)

    @inlineCallbacks
    def backup(self, path: str) -> Generator[Deferred[Any], Any, None]:
        """Make a new data directory `path` with all that is applied now; fires when it is there.

        It is a seed. Fails with `CheckpointFailed` or `OSError`.
        """
        yield self._store_applied()
        yield self._checkpointer.in_thread(copy_checkpoint, self.directory, self._store, path)

    def backup_source(self) -> Deferred[CheckpointSource]:
        """Fires with a verified view of all that is applied now, to be closed. Fails with `CheckpointFailed`."""
        return self._store_applied().addCallback(lambda _none: self._checkpointer.in_thread(self._store.source))

    def _store_applied(self) -> Deferred[None]:
        if self._node is None:
            return fail(CheckpointFailed("the member has not joined its cluster yet: there is nothing to back up"))
        return self._checkpoints.store_applied()

    # ---- requests

    def propose(self, commands: list[bytes]) -> bool:
        """Have commands committed and applied, in the order of the calls; False, and nothing done, if not `writable`.

        They are with the leader as soon as there is one, and again with the next one, until they are applied here.
        Under backpressure they may wait first, and only those of one `Flow` keep their order.
        """
        if not self.writable:
            return False
        self._throttle.add(commands)
        self._wake()
        return True

    def propose_ahead_of_reads(self, commands: list[bytes]) -> bool:
        """As `propose`, by a leader at once: whoever asks for a read from here on is answered with what they did.

        False, and none of them proposed, if it does not lead or its log takes nothing for now.
        """
        if not self.writable or not self._proposals.propose_ahead_of_reads(self._running, commands):
            return False
        self._wake()
        return True

    def propose_accepted(self, commands: list[bytes]) -> bool:
        """As `propose`, also on a full disk: like those under way here, they go into the log's reserved space."""
        if self.writable or self._life.closed or self._node is None or self.outstanding_bytes >= MAX_ACCEPTED_BYTES:
            return self.propose(commands)
        self._throttle.add(commands)
        self._wake()
        return True

    def propose_attach(self, command: bytes) -> bool:
        """Have a command committed without which a client cannot even read.

        A standalone member takes it while its disk is full too, since its clients have nowhere else to go: most often
        it finds room in the segment that is being filled. False, and nothing done, if too many found none.
        """
        if self.writable or not self.standalone:
            return self.propose([command])
        if self._life.closed or self._node is None or len(self._proposals.own) >= ATTACHES_LIMIT:
            return False
        self._throttle.add([command])
        self._wake()
        return True

    def propose_change(self, command: bytes) -> bool:
        """Have the members changed as this command says, in order with the others'. False if not `writable`.

        The command, or one of the machine's `refused_change`, comes to be applied. A standalone member proposes it
        as an ordinary command, which the machine refuses.
        """
        if self.standalone:
            return self.propose([command])
        if not self.writable:
            return False
        self._throttle.add_change(ChangeRequest(command))
        self._wake()
        return True

    def confirm_reads(self, then: Callable[[bool], None]) -> None:
        """Call `then(True)` once all that was committed anywhere before this call is applied here.

        `then(False)` if there is no leader to confirm that.
        """
        self._reads.add(then)
        self._wake()

    def tell_leader(self, payload: bytes) -> None:
        """Report the sessions that were heard here, if there is a leader."""
        self.bus.send(FrameKind.TELL, payload)

    def tell_members(self, payload: bytes) -> None:
        """Report what tenants used here to all other members."""
        self.bus.send(FrameKind.USAGE, payload)

    def report_file(self, report: bytes) -> None:
        """Tell the leader which members this member's file lists, unless the leader is too old for that."""
        self.bus.send(FrameKind.CONFIGURED, report)

    def require_level(self, level: int) -> None:
        """Refuse peers that do not support this feature level, without waiting for their word. Raises OSError."""
        self._peers.levels.require(level)

    def transfer_leadership(self, number: int | None) -> None:
        """Ask the leader to hand over to this voter, by default to the most current one. The request may be lost."""
        node = self._running
        if node.role is not Role.LEADER:
            self.tell_leader(TRANSFER_REQUEST + bytes([] if number is None else [number]))
        elif number is None:
            self._elections.resign()
        else:
            self._elections.hand_over_to(self.roster.raft_id(number))
