"""Assembles the components of a replica that has joined its cluster, ticks them, and stops them in order."""

from __future__ import annotations

from collections.abc import Callable, Generator
from functools import partial
from statistics import median_low
from typing import Any

from twisted.internet.defer import Deferred, inlineCallbacks

from znoded.net.reactor.periodic import Periodic
from znoded.zab_raft.core.messages import NOBODY, Heartbeat, HeartbeatResponse
from znoded.zab_raft.core.node import Node, Ready
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.bus import PeerBus
from znoded.zab_raft.replica.checkpoints.checkpoints import Checkpoints
from znoded.zab_raft.replica.checkpoints.snapshot_transfer import SnapshotTransfer, SyncCounts
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.fitness.fitness import Fitness
from znoded.zab_raft.replica.fitness.meter import Meter
from znoded.zab_raft.replica.fitness.ranking import outlasts_restart
from znoded.zab_raft.replica.idle import IdleDetector
from znoded.zab_raft.replica.leadership.elections import Elections
from znoded.zab_raft.replica.leadership.handover import Handover
from znoded.zab_raft.replica.loop.applier import Applier
from znoded.zab_raft.replica.loop.backpressure import Backpressure
from znoded.zab_raft.replica.loop.log_reads import LogReads
from znoded.zab_raft.replica.loop.log_writer import LogWriter
from znoded.zab_raft.replica.loop.proposals import Proposals
from znoded.zab_raft.replica.loop.read_barrier import ReadBarrier
from znoded.zab_raft.replica.loop.ready_loop import ReadyLoop
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.members.copy_check import CopyCheck
from znoded.zab_raft.replica.members.rollbacks import RollbackGuard
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.options import Environment
from znoded.zab_raft.replica.recovery.digests import Digests, DigestStatus
from znoded.zab_raft.replica.recovery.repair import finish_repair
from znoded.zab_raft.replica.startup.startup import Recovered
from znoded.zab_raft.replica.timings import Timings
from znoded.zab_raft.storage.checkpointer import Checkpointer
from znoded.zab_raft.storage.log import Batch
from znoded.zab_raft.storage.log_thread import log_disk_space

#: How long `keep_alive` covers for a blocked reactor. After that, heartbeats stop so that the cluster can fail over.
BUSY_LIMIT_S = 30.0
#: How long a stopping member waits for its proposals, and then again for the leadership transfer.
STOP_TIMEOUT_S = 2.0


class RunningReplica:
    """Owns and ticks the components of a replica that has joined its cluster.

    It relays the log's events to the components that handle them, which are built after the log. `on_storage()` is
    called when `log.has_space` or `is_durable` changes. `on_copy(reason)` is called if the data directory turns out to
    be a copy of a running member's.
    """

    def __init__(
        self,
        recovered: Recovered,
        application: Application,
        *,
        driver: Driver,
        environment: Environment,
        bus: PeerBus,
        reads: ReadBarrier,
        timings: Timings,
        sync_counts: SyncCounts,
        digest_status: DigestStatus,
        on_storage: Callable[[], None],
        on_copy: Callable[[str], None],
    ) -> None:
        """Create and connect the replica's parts from what startup loaded, without starting them. Raises OSError."""
        node, options, directory, peers = recovered.node, recovered.options, recovered.directory, recovered.peers
        reactor, machine = driver.reactor, application.machine
        self.node = node
        self.is_being_repaired = recovered.is_being_repaired
        #: The fsync time of the median member.
        self.fsync_ms = 0
        #: Whether a restart would find what is committed now. If not, too many voters have lost their files.
        self.is_durable = True
        self._reactor = reactor
        self._options = options
        self._directory = directory
        self._peers = peers
        self._driver = driver
        self._reads = reads
        self._on_storage = on_storage
        self._had_synced = False  # at the last tick
        self._tick_timer = Periodic(reactor, self._tick, fixed_delay=True)
        self._keep_alive_at_s = 0.0  # no heartbeat is missed before then
        timings.syncs = recovered.log.syncs

        self.members = members = MembershipTracker(node, recovered.cluster, peers, directory, options, application)
        # A member that is being repaired has no membership yet, and knows its leader's number from the link alone.
        events = EventLog(reactor, lambda each: members.number(each) or peers.number_of(each), options.standalone)
        self._events = events
        self.fitness = fitness = Fitness(node, options, peers, events, reactor.seconds)
        self.proposals = proposals = Proposals(
            node,
            driver,
            members,
            peers=peers,
            application=application,
            options=options,
            batch_delay=timings.batch_delay,
        )
        self.elections = elections = Elections(
            node,
            driver,
            members,
            proposals=proposals,
            peers=peers,
            fitness=fitness,
            application=application,
            events=events,
            timings=timings,
        )
        campaign = partial(elections.replace_leader, node)
        self.rollbacks = RollbackGuard(node, members, peers, options, campaign, application.on_diverged)
        self.copy_check = CopyCheck(peers, options, on_copy)
        self.handover = Handover(node, driver, members, fitness, events, application.leader.probe)
        self.log = log = LogWriter(recovered, driver, environment.make_log_thread, self)
        self.checkpointer = checkpointer = Checkpointer(
            reactor, options.storage, recovered.store, machine, environment.make_pool()
        )
        self.checkpoints = checkpoints = Checkpoints(
            node, driver, checkpointer, directory=directory, members=members, log=log, events=events, timings=timings
        )
        self.snapshots = SnapshotTransfer(
            node,
            driver,
            checkpoints,
            machine=machine,
            members=members,
            peers=peers,
            log=log,
            events=events,
            counts=sync_counts,
        )
        self.digests = Digests(digest_status, application, driver, peers, members, checkpoints)
        self.backpressure = Backpressure(
            node,
            driver,
            options,
            is_writable=lambda: log.has_space and not driver.closed,
            throttle=proposals.throttle,
            checkpointer=checkpointer,
            peers=peers,
            reports=fitness.reports,
            events=events,
        )
        self.meter = Meter(node, reactor, options, log, checkpointer, environment.cpu_s)
        self._idle = IdleDetector(
            node,
            peers=peers,
            log=log,
            checkpointer=checkpointer,
            throttle=proposals.throttle,
            backpressure=self.backpressure,
            meter=self.meter,
            fitness=fitness,
            handover=self.handover,
        )
        self._log_reads = LogReads(node, driver, directory, environment.make_pool(), events)
        applier = Applier(
            driver,
            application,
            proposals,
            members=members,
            elections=elections,
            digests=self.digests,
            checkpointer=checkpointer,
        )
        self._loop = ReadyLoop(
            node,
            driver,
            peers=peers,
            proposals=proposals,
            reads=reads,
            log=log,
            log_reads=self._log_reads,
            snapshots=self.snapshots,
            elections=elections,
            applier=applier,
            timings=timings,
        )
        bus.on(FrameKind.REPORT, fitness.report_received)
        bus.on(FrameKind.CONFIGURED, members.file_reported)
        bus.on(FrameKind.APPLICANT, members.take_applicant)

    def start(self) -> None:
        self._driver.start(self._loop.run_once)
        self.log.thread.start()
        self.checkpointer.start(self.checkpoints)
        self._log_reads.pool.start()
        self.members.configuration_changed()
        if not self._options.standalone:
            self.meter.start()
        self._tick_timer.start(self._options.heartbeat_ms / 1000, now=False)
        self._on_storage()
        if self.node.configuration.voters == {self.node.id}:
            self.node.campaign()  # a sole voter need not wait for an election timeout
        self._driver.run_once()

    @property
    def reaches_leader(self) -> bool:
        return self.node.leader != NOBODY and self.members.is_connected(self.node.leader)

    @property
    def has_synced(self) -> bool:
        """Whether this member has finished its first catch-up, to the leader's commit index when they connected.

        As in ZooKeeper, this stays true if the member lags later.
        """
        node = self.node
        return self._had_synced or (
            node.applied_index >= self.rollbacks.committed_at(node.leader)
            and node.raft.log.matches(node.applied_index, node.term)
        )

    def has_begun_term(self) -> bool:
        return self.members.leads and not self.proposals.waiting and self.node.applied_index == self.node.last_index

    def drained(self) -> Deferred[None]:
        """Wait until this member's proposals are applied, or for at most `STOP_TIMEOUT_S`.

        A standalone server has no timeout, but gives up on a full disk. Writes held back by the rate limit are ignored,
        since they may be waiting for a checkpoint.
        """
        own = self.proposals.own
        if self._options.standalone:
            return self._driver.wait_until(lambda: not own or not self.log.has_space, timeout_s=None)
        return self._driver.wait_until(lambda: not own, STOP_TIMEOUT_S)

    @inlineCallbacks
    def stop(self) -> Generator[Deferred[Any], Any, None]:
        """Drain proposals, transfer the leadership, close the links and the log, and store a last checkpoint."""
        yield self.drained()
        self.handover.resign()
        yield self._driver.wait_until(lambda: not self.handover.is_handing_over, STOP_TIMEOUT_S)
        self.elections.cancel_campaigns()
        self.meter.stop()
        self.backpressure.stop()
        self._tick_timer.stop()
        yield self._peers.stop()
        yield self.log.thread.stop()
        self._driver.halt()
        yield self.checkpointer.idle
        yield self.checkpointer.begin()
        self.checkpointer.stop()
        self._log_reads.pool.stop()

    # ---- lost files

    def note_loss(self, loss: str) -> None:
        """Record what has happened to the data files, or "" if they are in place."""
        self.checkpoints.lost_files = loss
        self.meter.has_lost_files = bool(loss)
        if self._options.standalone:
            self._set_durable(not loss)

    def rewrite_files(self) -> None:
        """Take the next step in replacing lost log segments, or a truncated checkpoint, from memory."""
        self.checkpointer.begin()
        self.log.thread.drop_lost(self.checkpointer.store.index)

    def _set_durable(self, is_durable: bool) -> None:
        if is_durable != self.is_durable:
            self.is_durable = is_durable
            self._events.durability(is_durable)
            self._on_storage()

    # ---- ticks

    def _tick(self) -> None:
        if self._driver.failed:
            return
        self._driver.guarded(self.node.tick)
        self._reads.tick()
        self.fitness.tick()
        is_idle = self._idle.tick()
        if not self._options.standalone:
            self.meter.set_idle(is_idle)
        self._driver.guarded(self.digests.tick, self.node, self.members.leads)
        if not is_idle or self.fitness.is_report_due:
            self._run_jobs()
            self._idle.jobs_ran()
        self._driver.run_once()

    def _run_jobs(self) -> None:
        """Run the part of a tick that an idle replica needs only once a second. See `IdleDetector`."""
        node = self.node
        self._had_synced = self.reaches_leader and self.has_synced
        self.log.notes.tick(node.durably_applied_index)
        if node.checkpoint_wanted and not self.checkpointer.is_stuck:
            self.checkpointer.begin()
        self.backpressure.tick()
        self.members.admit(node)
        if self.members.leads:
            self.elections.upgrade.tick(node)
        measured = self.meter.tick(
            self.fitness.leaders_commit,
            self.reaches_leader and not self._options.standalone,
            has_slow_disk=self.fitness.ranks[node.id].cause == "disk_slow",
        )
        self.fsync_ms = median_low(each.fsync_ms for each in {**self.fitness.reports, node.id: measured}.values())
        self.proposals.throttle.update_window(self.fsync_ms)
        if not self._options.standalone:
            self.rollbacks.tick()
            if not self.members.had_leader:
                self.copy_check.tick()
            self.fitness.update(self.backpressure.with_rates(measured))
            self._set_durable(outlasts_restart(self.fitness.reports, node.configuration))
            self.handover.tick()
            self.snapshots.tick()
            self._log_reads.tick()
        if self.is_being_repaired and node.applied_index and not node.raft.is_below_floor:
            self.is_being_repaired = False
            self.checkpointer.in_thread(finish_repair, self._directory)

    def keep_alive(self) -> None:
        """Send heartbeats if the regular tick is overdue. Called often during long work on the reactor."""
        if (
            self._options.standalone
            or (now_s := self._reactor.seconds()) < self._keep_alive_at_s
            or not self._tick_timer.running
        ):
            return
        due_s, grace_s = self._tick_timer.due_s, self._options.heartbeat_ms / 2000
        self._keep_alive_at_s = due_s + grace_s
        if now_s < due_s + grace_s or now_s - due_s > BUSY_LIMIT_S or self._driver.failed:
            return
        self._keep_alive_at_s = now_s + grace_s
        for message in keep_alive_messages(self.node):
            self._peers.send(message.to, FrameKind.RAFT, message)
        self._peers.push()

    # ---- LogListener

    def written(self, batch: Batch) -> None:
        self._loop.written(batch)

    def install(self, ready: Ready) -> None:
        self.snapshots.install(ready)

    def space_changed(self, has_space: bool) -> None:
        self.log.has_space = self.node.applies_ahead = has_space
        self._on_storage()
        log_disk_space(has_space, self._directory.log_path)
        self._driver.waiters.poke()


def keep_alive_messages(node: Node) -> list[Heartbeat | HeartbeatResponse]:
    """Return keep-alive messages: a leader's heartbeats, or a follower's response, which counts for check-quorum.

    They are sent while a slow command is being applied, when the Raft core must not be changed. So they carry no commit
    index and confirm no read, which makes them as harmless as a delayed first heartbeat of the term.
    """
    if node.role is Role.LEADER:
        return [Heartbeat(node.id, member, node.term, 0, 0) for member in node.progress if member != node.id]
    if node.leader != NOBODY:
        return [HeartbeatResponse(node.id, node.leader, node.term, 0)]
    return []
