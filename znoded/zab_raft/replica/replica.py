"""The server's interface to its replica: start and stop, status, proposals, reads and backups."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable
from typing import Any

from twisted.internet.defer import Deferred, fail, inlineCallbacks, succeed

from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.errors import Reason, Refused
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.errors import CheckpointFailed, FilesChanged
from znoded.zab_raft.membership.changes import MemberStatus
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.placement import Placement
from znoded.zab_raft.peers.wire import TO_LEADER, FrameKind
from znoded.zab_raft.replica.bus import PeerBus
from znoded.zab_raft.replica.checkpoints.snapshot_transfer import SyncCounts
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.fitness.ranking import FAR, FIT, can_spare, is_overloaded
from znoded.zab_raft.replica.loop.read_barrier import ReadBarrier
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.options import Environment, ReplicaOptions
from znoded.zab_raft.replica.peer_events import PeerEvents
from znoded.zab_raft.replica.recovery.digests import DigestStatus
from znoded.zab_raft.replica.recovery.repair import REJOINS, note_failure
from znoded.zab_raft.replica.running import RunningReplica
from znoded.zab_raft.replica.startup.startup import MakePeers, Recovered, Startup
from znoded.zab_raft.replica.timings import Timings
from znoded.zab_raft.storage.checkpoint import CheckpointSource
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.seed import copy_checkpoint

#: The number of pending proposals at which a standalone server with a full disk rejects session reconnects.
ATTACHES_LIMIT = 1_000
#: The size of the pending proposals at which a member with a full disk rejects commands from proxies.
MAX_ACCEPTED_BYTES = 16 << 20


class Replica:
    """One member's replicated log and state machine. A standalone member is a cluster of one, with no peer port.

    Its status can be read even while `Startup` waits for the other members; afterwards it delegates to a
    `RunningReplica`. `writable` is false until then, while the disk is full, and after `stop` or a fatal error. It is
    also false, with `sessions_only` true, while a restart would lose new writes.
    Without a leader, proposals are queued.
    """

    def __init__(
        self, reactor: Reactor, options: ReplicaOptions, make_peers: MakePeers, environment: Environment | None = None
    ) -> None:
        self.writable = self.sessions_only = False
        self.standalone = options.standalone
        self.backlog_limit_bytes = options.storage.backlog_limit_bytes
        self.unstored_limit_bytes = options.storage.unstored_limit_bytes
        self.timings = Timings(reactor.seconds)
        self.sync_counts = SyncCounts()
        self.digests = DigestStatus()
        self.bus = PeerBus(self._own_id, self._recipients, self._send)
        self._options = options
        self._environment = environment or Environment()
        self._driver = Driver(reactor, self._on_failed)
        self._reads = ReadBarrier()
        self._peer_events = PeerEvents(self._driver, self.bus)
        self._startup = Startup(options, self._environment, make_peers, self._peer_events, self._driver)
        self._application: Application  # set by `start`
        self._running: RunningReplica | None = None
        self._is_open = False

    @property
    def directory(self) -> DataDirectory:
        """The data directory. Available once `start` has been called."""
        return self._startup.directory

    @property
    def _joined(self) -> RunningReplica:
        if self._running is None:
            raise Refused(Reason.NO_LEADER, "the member has not joined its cluster yet")
        return self._running

    # ---- status

    @property
    def mode(self) -> str:
        """The member's role in ZooKeeper's terms: standalone, leader, follower or observer."""
        if self.standalone:
            return "standalone"
        if self._running is None:
            return "follower"
        if self._running.node.role is Role.LEADER:
            return "leader"
        return "observer" if self._running.node.id in self._running.node.configuration.learners else "follower"

    @property
    def cluster_id(self) -> str:
        """The cluster's id in hexadecimal; empty until the member has joined. A restore or recovery changes it."""
        return self.directory.meta.cell if hasattr(self._startup, "directory") else ""

    @property
    def term(self) -> int:
        return self._running.node.term if self._running else 0

    @property
    def last_index(self) -> int:
        return self._running.node.last_index if self._running else 0

    @property
    def applied_index(self) -> int:
        return self._running.node.applied_index if self._running else 0

    @property
    def leads(self) -> bool:
        """Whether this member is the leader and has applied all entries of earlier terms."""
        return self._running is not None and self._running.members.leads

    @property
    def leader(self) -> int:
        """The leader's member number, or 0 if no leader is known. 0 is also a valid number: see `has_leader`."""
        return self._running.members.number(self._running.node.leader) if self._running else 0

    @property
    def required_level(self) -> int:
        """The feature level (protocol version) that peers must support. In an upgrade it rises before the state's."""
        return self._startup.peers.levels.required

    @property
    def placement(self) -> Placement:
        """The object that decides which peer addresses may be dialled after this member's data was moved or copied."""
        return self._startup.peers.placement

    @property
    def has_joined(self) -> bool:
        """Whether the member has joined its cluster, so that `start` no longer waits for other members."""
        return self._running is not None

    @property
    def waits_for_peers(self) -> bool:
        """Whether `start` has opened the directory and the peer port, and is waiting for other members."""
        return self._is_open and not self.has_joined

    @property
    def lacks_role(self) -> str:
        """Why this member is not yet a full voter or observer, such as a join or repair in progress; else empty."""
        if self._running is None:
            return "this member waits until its cluster accepts it" if self._startup.facts.has_standing else ""
        if self._is_being_repaired:
            return "this member is being repaired and has not caught up yet"
        if (
            not self.configuration.members
            or self._running.node.id in self.configuration.learners & self.membership.voters
        ):
            return "this member joins the cluster and does not vote yet"
        return ""

    @property
    def sync_fault(self) -> str:
        """Why this member is not in sync: it is joining, under repair or in its initial catch-up; else empty."""
        if self.reaches_leader and not self._joined.has_synced:
            return ", and ".join(filter(None, (self.lacks_role, "it is catching up with the leader")))
        return self.lacks_role

    @property
    def obstacles(self) -> list[str]:
        """The known reasons why this member cannot join its cluster or find a leader. May contain empty strings."""
        if not self._is_open:
            return []
        peers, running = self._startup.peers, self._running
        waits = [running.rollbacks.missing_entries] if running else [self._startup.why_unusable, peers.why_waiting]
        listed = {each.number for each in self.membership.members.values()} or peers.failed_handshakes.keys()
        failed = sorted((peers.failed_handshakes.keys() & listed) - {self._options.storage.member})
        return [*(f"member {number}: {peers.failed_handshakes[number]}" for number in failed), *waits]

    @property
    def has_leader(self) -> bool:
        return self._running is not None and self._running.node.leader != NOBODY

    @property
    def reaches_leader(self) -> bool:
        """Whether this member is the leader or is connected to the leader."""
        return self._running is not None and self._running.reaches_leader

    @property
    def disk_slack_ms(self) -> int:
        """The extra time that timeouts should allow for a commit on slow disks; 0 on fast disks."""
        return self._running.node.raft.pace.slack_ticks * self._options.heartbeat_ms if self._running else 0

    @property
    def stall(self) -> str:
        """Why this member must not serve clients, or "": its state has stopped advancing, is missing or is wrong."""
        if self._is_being_repaired and not self.applied_index:
            waits = "this member is being repaired and waits for a snapshot from the leader"
            return waits if self.has_leader else f"{waits}. {self._startup.last_resort}"
        running = self._running
        if running and running.node.raft.conflicts and (conflict := running.rollbacks.fault):
            return conflict
        if running is None or not running.meter.is_stalled:
            return self.digests.doubt
        cause = self.disk_fault or ("" if running.log.has_space else "the disk is full")
        if not cause and running.backpressure.refuses_entries:
            cause = "its checkpoint is too far behind"
        if not cause and (fault := self._startup.peers.fault(running.node.leader)):
            cause = f"check the link to the leader, member {self.leader}: {fault}"
        return f"this member has stalled and does not apply what the cluster commits{cause and ': '}{cause}"

    @property
    def _is_being_repaired(self) -> bool:
        return self._running.is_being_repaired if self._running else self._startup.floor is not None

    @property
    def disk_fault(self) -> str:
        """A message if a log write hangs; otherwise empty."""
        hangs = self._running and self._running.meter.hangs
        return "the disk hangs, a write to the log does not finish" if hangs else ""

    @property
    def grade(self) -> int:
        """This member's health as a `Grade`, lowest is best. A problem shows only once it has lasted for a while.

        The leader is never graded `FAR` (distant from a quorum): clients would gain nothing by using another member.
        """
        if (running := self._running) is None:
            return FIT
        grade = min(running.fitness.verdicts[running.node.id].grade, running.fitness.ranks[running.node.id].grade)
        return FIT if grade == FAR and self.leads else grade

    @property
    def fsync_ms(self) -> int:
        """How long the fsyncs that a commit waits for have recently taken; 0 if that is not known."""
        return self._running.fsync_ms if self._running else 0

    @property
    def is_overloaded(self) -> bool:
        """Whether this member's last health report shows that it has no capacity for more work."""
        running = self._running
        return running is not None and is_overloaded(running.fitness.reports[running.node.id])

    @property
    def unfit_cause(self) -> str:
        """Why this member is too unhealthy to be preferred as leader or server, such as "disk_slow"; else empty."""
        return self._running.fitness.verdicts[self._running.node.id].cause if self._running else ""

    def note_memory(self, is_lacking: bool) -> None:
        """Record whether this member has too little memory for the state, for its health report."""
        self._joined.meter.lacks_memory = is_lacking

    def note_files(self, loss: str) -> None:
        """Record the result of a check of the data files: what has happened to them, or "" if they are in place."""
        running = self._joined
        running.note_loss(loss)
        running.meter.files_seen_s = None if loss or self.lacks_role else self._driver.reactor.seconds()

    def rewrite_files(self) -> None:
        """Take the next step in replacing lost log segments, or a truncated checkpoint, from memory."""
        self._joined.rewrite_files()

    @property
    def lost_files(self) -> str:
        """What has happened to the data files, if a start would not find them; otherwise empty."""
        return self._running.checkpoints.lost_files if self._running else ""

    @property
    def is_spare(self) -> bool:
        """Whether this member could start again without its data: the others do not need it, and would replace it."""
        running = self._joined
        reports = {
            each: report for each, report in running.fitness.reports.items() if running.members.is_connected(each)
        }
        is_replaceable = self._application.membership_command is not None and self.reaches_leader
        return is_replaceable and can_spare(running.node.id, reports, running.node.configuration)

    @property
    def is_unused(self) -> bool:
        """Whether the state machine holds nothing that a client wrote."""
        return self._application.machine.is_unused

    @property
    def is_stopping(self) -> bool:
        """Whether the replica has failed, or `stop` was called."""
        return self._driver.closed

    @property
    def outstanding(self) -> int:
        """How many of the proposals made here are not applied yet."""
        return self._running.proposals.count if self._running else 0

    @property
    def outstanding_bytes(self) -> int:
        """The total size of this member's unapplied proposals."""
        return self._running.proposals.size_bytes if self._running else 0

    @property
    def applied_count(self) -> int:
        """How many of the proposals made here were applied since the start."""
        return self._running.proposals.own.applied_count if self._running else 0

    @property
    def has_unapplied(self) -> bool:
        """Whether any proposal or log entry is still unapplied, not counting writes held back by the rate limit."""
        return self._running is not None and (bool(self._running.proposals.own) or self.applied_index < self.last_index)

    @property
    def backlog_bytes(self) -> int:
        """The size of the log after the checkpoint."""
        return self._running.node.raft.log.stored.backlog_bytes if self._running else 0

    @property
    def unstored_bytes(self) -> int:
        """The size of the changes in memory that are not yet in a checkpoint."""
        return self._running.checkpointer.unstored_bytes if self._running else 0

    @property
    def has_backpressure(self) -> bool:
        """Whether writes are being slowed down because a checkpoint lags."""
        return self._running is not None and self._running.backpressure.is_limited

    @property
    def membership(self) -> Membership:
        """The membership as of the last applied entry. Empty if standalone, even if the data came from a cluster."""
        return self._running.members.membership if self._running else Membership()

    @property
    def configuration(self) -> Configuration:
        """The Raft configuration as of the last applied entry."""
        return self._joined.members.cluster.configuration

    def members(self) -> list[MemberStatus]:
        """Return every member's status for the operator. At the leader, this includes replication progress."""
        return list(map(self._joined.fitness.with_fitness, self._joined.members.statuses()))

    def is_connected(self, raft_id: int) -> bool:
        """Return whether the link to another member is connected."""
        return self._startup.peers.connected(raft_id)

    def file_reports(self) -> dict[int, bytes]:
        """Return what each connected member says that its configuration file lists as members, by member number."""
        return self._running.members.file_reports() if self._running else {}

    # ---- start and stop

    @inlineCallbacks
    def start(self, application: Application) -> Generator[Deferred[Any], Any, None]:
        """Open the data directory, join or bootstrap the cluster if the directory is empty, and start running Raft.

        Fires when the member is in its cluster: there may be no leader yet. A standalone member leads by then, and has
        applied its whole log. Fails with `StorageError` or `OSError`.
        """
        self._application = application
        yield self._startup.open(application)
        self._is_open = True
        self._run((yield self._startup.enter()))
        if self.standalone:
            yield self._driver.wait_until(self._joined.has_begun_term, timeout_s=None)
            if self._driver.error:
                yield self.stop()
                raise self._driver.error

    def _run(self, recovered: Recovered) -> None:
        self._environment.on_loaded(recovered.directory, recovered.log, recovered.store)
        self._running = RunningReplica(
            recovered,
            self._application,
            driver=self._driver,
            environment=self._environment,
            bus=self.bus,
            reads=self._reads,
            timings=self.timings,
            sync_counts=self.sync_counts,
            digest_status=self.digests,
            on_storage=self._update_writable,
            on_copy=self._startup.original_found,
        )
        self._peer_events.running = self._running
        self._running.start()

    def _update_writable(self) -> None:
        running = self._joined
        can_append = running.log.has_space and not self._driver.closed
        self.writable, self.sessions_only = can_append and running.is_durable, can_append and not running.is_durable

    def keep_alive(self) -> None:
        """Send overdue heartbeats. Call this often during long work on the reactor, to prevent an election."""
        if self._running:
            self._running.keep_alive()

    def drained(self) -> Deferred[None]:
        """Return a Deferred that fires when this member's proposals are applied, or on a timeout or full disk."""
        return self._running.drained() if self._running else succeed(None)

    @inlineCallbacks
    def stop(self) -> Generator[Deferred[Any], Any, None]:
        """Reject new commands, wait for pending ones, transfer the leadership, and close everything.

        Without a quorum, pending proposals stay unapplied.
        """
        self.writable = self.sessions_only = False
        self._driver.closed = True
        if not self._is_open:
            return
        self._is_open = False
        yield self._running.stop() if self._running else self._startup.peers.stop()
        self._reads.fail_all()
        self._startup.close()

    def fail(self, error: BaseException) -> None:
        """Stop the replica because of a fatal error. Nothing more is sent, stored or applied."""
        self._driver.fail(error)

    def _on_failed(self, error: BaseException) -> None:
        self.writable = self.sessions_only = False
        if self._running:
            self._running.elections.cancel_campaigns()
        restart = self._application.restart
        if restart is None or not isinstance(error, REJOINS | FilesChanged):
            self._application.on_fatal(error)  # first: it sets a deadline, and the disk may hang
            note_failure(self.directory, error)
        elif note_failure(self.directory, error):
            restart(str(error))
        else:
            self._application.on_fatal(error)

    # ---- the checkpoint

    def read_stored(self, table: bytes, key: bytes, part: slice) -> bytes | None:
        """Read a slice of a value from the checkpoint, which may be newer than the last one reported as stored.

        Return None if the key is missing or cannot be read now, as during a snapshot's installation.
        """
        is_replaced = self._running and self._running.snapshots.is_replaced
        return None if is_replaced else self._startup.store.get(table, key, part)

    @inlineCallbacks
    def backup(self, path: str) -> Generator[Deferred[Any], Any, None]:
        """Write everything applied so far to a new data directory at `path`.

        A new cluster can bootstrap from that directory. Fails with `CheckpointFailed` or `OSError`.
        """
        yield self._store_applied()
        yield self._joined.checkpointer.in_thread(copy_checkpoint, self.directory, self._startup.store, path)

    def checkpoint_bytes(self) -> int:
        """Return the size of the checkpoint's data, even if its file is gone. Blocks; raises `CheckpointFailed`."""
        return self._startup.store.used_bytes()

    def backup_source(self) -> Deferred[CheckpointSource]:
        """Store a checkpoint and verify its checksums. Fires with a read view to close, or `CheckpointFailed`."""
        return self._store_applied().addCallback(
            lambda _none: self._joined.checkpointer.in_thread(self._startup.store.source)
        )

    def _store_applied(self) -> Deferred[None]:
        if self._running is None:
            return fail(CheckpointFailed("the member has not joined its cluster yet: there is nothing to back up"))
        return self._running.checkpoints.store_applied()

    # ---- requests

    def propose(self, commands: list[bytes]) -> bool:
        """Submit commands to be committed and applied. Return False, doing nothing, if writes are not accepted now.

        They are sent to the leader as soon as there is one, and resent to each new leader until they are applied here.
        They keep their order, except that throttling may reorder the commands of different sessions.
        """
        if not self.writable:
            return False
        self._joined.proposals.add(commands)
        return True

    def propose_session(self, command: bytes) -> bool:
        """Propose a command that only keeps or ends sessions, which works even while a restart would lose it."""
        if not (self.writable or self.sessions_only):
            return False
        self._joined.proposals.add([command])
        return True

    def propose_ahead_of_reads(self, commands: list[bytes]) -> bool:
        """Propose commands at once at the leader, so that every later linearizable read sees their effect.

        Return False, with nothing proposed, if this member does not lead or cannot append to its log now.
        """
        return (self.writable or self.sessions_only) and self._joined.proposals.propose_ahead_of_reads(commands)

    def propose_accepted(self, commands: list[bytes]) -> bool:
        """Propose commands that a proxy has already taken from its clients, even if the disk has filled up since.

        On a full disk they use the log's reserve. Return False, doing nothing, if not running or too many are pending.
        """
        if self.writable or self._driver.closed or not self._running or self.outstanding_bytes >= MAX_ACCEPTED_BYTES:
            return self.propose(commands)
        self._joined.proposals.add(commands)
        return True

    def propose_attach(self, command: bytes) -> bool:
        """Propose a command that attaches a client to its session, without which the client cannot even read.

        A standalone server accepts it even on a full disk, since its clients have nowhere else to go; it usually fits
        into the current log segment. Return False, doing nothing, if too many commands are already pending.
        """
        if self.writable or self.sessions_only or not self.standalone:
            return self.propose_session(command)
        if self._driver.closed or not self._running or len(self._running.proposals.own) >= ATTACHES_LIMIT:
            return False
        self._joined.proposals.add([command])
        return True

    def propose_change(self, command: bytes) -> bool:
        """Propose a membership change, in order with other commands. Return False if writes are not accepted now.

        The outcome arrives as an applied command, which either makes the change or fails the request. On a standalone
        server it always fails. Lost files do not prevent it, since replacing their members is the cure.
        """
        if self.standalone:
            return self.propose([command])
        if not (self.writable or self.sessions_only):
            return False
        self._joined.proposals.add_change(command)
        return True

    def confirm_reads(self, then: Callable[[bool], None], can_wait: bool = False) -> None:
        """Call `then(True)` once this member has applied everything that was committed before this call.

        Call `then(False)` if there is no leader. `can_wait` saves messages by waiting for the leader's next heartbeat.
        It is ignored during packet loss: the delay could cost this member its right to serve sessions, and more traffic
        helps to measure the loss.
        """
        self._reads.add(then, can_wait and not self._startup.peers.has_any_loss())
        self._driver.wake()

    def send_to_leader(self, payload: bytes) -> None:
        """Send the leader, if there is one, a report of the sessions that were active at this member."""
        self._driver.wake()  # first, so that a read which follows leaves in the same packet
        self.bus.send(FrameKind.TELL, payload)

    def send_to_members(self, payload: bytes) -> None:
        """Send `payload`, an encoded report of the tenants' usage at this member, to all other members."""
        self.bus.send(FrameKind.USAGE, payload)

    def require_level(self, level: int) -> None:
        """Durably refuse peers below this feature level (protocol version), even current members. Raises OSError."""
        self._startup.peers.levels.require(level)

    def transfer_leadership(self, number: int | None) -> None:
        """Ask the leader to hand over to voter `number` (None: the best suited other one). The request may be lost."""
        if self._joined.node.role is Role.LEADER:
            self._joined.handover.handle_request(number)
        else:
            self.bus.send(FrameKind.TRANSFER, bytes([] if number is None else [number]))

    # ---- the bus

    def _own_id(self) -> int:
        return self._joined.node.id

    def _recipients(self, kind: FrameKind) -> Iterable[int]:
        raft = self._joined.node.raft
        return {raft.leader} - {NOBODY} if kind in TO_LEADER else self.membership.members.keys() - {raft.id}

    def _send(self, raft_id: int, kind: FrameKind, payload: bytes) -> None:
        self._startup.peers.send(raft_id, kind, payload)
