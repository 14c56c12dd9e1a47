"""A member's replica: its start and stop, its status, and what can be asked of it."""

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
from znoded.zab_raft.replica.fitness.ranking import FAR, FIT
from znoded.zab_raft.replica.loop.read_barrier import ReadBarrier
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.options import Environment, ReplicaOptions
from znoded.zab_raft.replica.peer_events import TRANSFER_REQUEST, PeerEvents
from znoded.zab_raft.replica.recovery.digests import DigestStatus
from znoded.zab_raft.replica.recovery.repair import REJOINS, note_failure
from znoded.zab_raft.replica.running import RunningReplica
from znoded.zab_raft.replica.startup.startup import MakePeers, Recovered, Startup
from znoded.zab_raft.replica.timings import Timings
from znoded.zab_raft.storage.checkpoint import CheckpointSource
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.seed import copy_checkpoint

#: So many commands may wait while the disk of a standalone member is full.
ATTACHES_LIMIT = 1_000
#: While so much waits for a full disk, no more is taken from proxies.
MAX_ACCEPTED_BYTES = 16 << 20


class Replica:
    """One member's replicated log and state machine. A standalone member is a cluster of one, with no peer port.

    It answers from its construction on, also while `Startup` waits for the other members; the work is done by the
    `RunningReplica` that follows. `writable` is false before that, while the disk is full, and from `stop` or a fatal
    error on; without a leader, what is proposed waits.
    """

    def __init__(
        self, reactor: Reactor, options: ReplicaOptions, make_peers: MakePeers, environment: Environment | None = None
    ) -> None:
        self.writable = False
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
        self._application: Application  # from `start` on
        self._running: RunningReplica | None = None
        self._is_open = False

    @property
    def directory(self) -> DataDirectory:
        """There from `start` on."""
        return self._startup.directory

    @property
    def _joined(self) -> RunningReplica:
        if self._running is None:
            raise Refused(Reason.NO_LEADER, "the member has not joined its cluster yet")
        return self._running

    # ---- status

    @property
    def mode(self) -> str:
        """ZooKeeper's word for what the member is now."""
        if self.standalone:
            return "standalone"
        if self._running is None:
            return "follower"
        if self._running.node.role is Role.LEADER:
            return "leader"
        return "observer" if self._running.node.id in self._running.node.configuration.learners else "follower"

    @property
    def cluster_id(self) -> str:
        """In hexadecimal. A restore or a recovery makes a new one. Empty until it has joined."""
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
        """This member leads, and everything of earlier terms is applied here."""
        return self._running is not None and self._running.members.leads

    @property
    def leader(self) -> int:
        """The number of the member that leads. 0 also if none is known: see `has_leader`."""
        return self._running.members.number(self._running.node.leader) if self._running else 0

    @property
    def required_level(self) -> int:
        """The feature level that every peer of this member supports. The state's own follows it."""
        return self._startup.peers.levels.required

    @property
    def placement(self) -> Placement:
        """Which addresses of the membership are not dialled, since the cluster has moved or was copied."""
        return self._startup.peers.placement

    @property
    def has_entered(self) -> bool:
        """It is in its cluster: `start` does not wait for the others any more."""
        return self._running is not None

    @property
    def waits_for_peers(self) -> bool:
        """Its directory and its peer port are open, and `start` waits for the others."""
        return self._is_open and not self.has_entered

    @property
    def lacks_role(self) -> str:
        """Why the cluster cannot count on this member yet, although it is meant to; empty if it can."""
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
        """As `lacks_role`, and also while it catches up with a leader that it has just met."""
        if self.reaches_leader and not self._joined.has_synced:
            return ", and ".join(filter(None, (self.lacks_role, "it is catching up with the leader")))
        return self.lacks_role

    @property
    def obstacles(self) -> list[str]:
        """What is known to keep it from its cluster or from a leader. Some may be empty."""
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
        """There is a leader, and what is meant for it has a way there."""
        return self._running is not None and self._running.reaches_leader

    @property
    def disk_slack_ms(self) -> int:
        """What to add to a timeout that waits for a commit: 0 on good disks."""
        return self._running.node.raft.pace.slack_ticks * self._options.heartbeat_ms if self._running else 0

    @property
    def stall(self) -> str:
        """Why this member must not serve clients: it falls behind the cluster or differs from it. Empty if it may."""
        if self._is_being_repaired and not self.applied_index:
            waits = "this member is being repaired and waits for a snapshot from the leader"
            return waits if self.has_leader else f"{waits}. {self._startup.last_resort}"
        running = self._running
        if running and running.node.raft.conflicts and (conflict := running.rollbacks.fault):
            return conflict
        if running is None or not running.meter.is_stalled:
            return self.digests.doubt
        cause = self.disk_fault or ("" if running.log.has_room else "the disk is full")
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
        """Says that a write to the log hangs; empty if none does."""
        hangs = self._running and self._running.meter.hangs
        return "the disk hangs, a write to the log does not finish" if hangs else ""

    @property
    def grade(self) -> int:
        """See `Backend`. It has lasted, and still holds. All requests go to the leader, so that is never too far."""
        if (running := self._running) is None:
            return FIT
        grade = min(running.fitness.verdicts[running.node.id].grade, running.fitness.ranks[running.node.id].grade)
        return FIT if grade == FAR and self.leads else grade

    @property
    def unfit_cause(self) -> str:
        """A key of `ranking.CAUSES`; empty while this member is fit."""
        return self._running.fitness.verdicts[self._running.node.id].cause if self._running else ""

    def note_memory(self, is_lacking: bool) -> None:
        """Whether the state is too large for this member, for its report."""
        self._joined.meter.lacks_memory = is_lacking

    @property
    def outstanding(self) -> int:
        """How many of the proposals made here are not applied yet."""
        return self._running.proposals.count if self._running else 0

    @property
    def outstanding_bytes(self) -> int:
        """Their size."""
        return self._running.proposals.size_bytes if self._running else 0

    @property
    def applied_count(self) -> int:
        """How many of the proposals made here were applied since the start."""
        return self._running.proposals.own.applied_count if self._running else 0

    @property
    def has_unapplied(self) -> bool:
        """Something is on its way through the log. What waits under backpressure is not."""
        return self._running is not None and (bool(self._running.proposals.own) or self.applied_index < self.last_index)

    @property
    def backlog_bytes(self) -> int:
        """The size of the log after the checkpoint."""
        return self._running.node.raft.log.stored.backlog_bytes if self._running else 0

    @property
    def unstored_bytes(self) -> int:
        """What waits in memory for a checkpoint."""
        return self._running.checkpointer.unstored_bytes if self._running else 0

    @property
    def has_backpressure(self) -> bool:
        """Writes are slowed down, because a checkpoint is behind."""
        return self._running is not None and self._running.backpressure.is_limited

    @property
    def membership(self) -> Membership:
        """The members, as of the last applied entry; none if standalone, even where the state came from a cluster."""
        return self._running.members.membership if self._running else Membership()

    @property
    def configuration(self) -> Configuration:
        """The configuration of the core, as of the last applied entry."""
        return self._joined.members.cluster.configuration

    @property
    def founding_membership(self) -> Membership:
        """The members that the cluster began with."""
        return self._joined.members.cluster.founding_membership

    def members(self) -> list[MemberStatus]:
        """What this member knows of all, for the operator: at the leader, also how far each one is."""
        return list(map(self._joined.fitness.described, self._joined.members.statuses()))

    def level_of(self, raft_id: int) -> int:
        """The feature level that another member supports; 0 while there is no connection to it."""
        return self._startup.peers.level_of(raft_id) if self._startup.peers.connected(raft_id) else 0

    def file_reports(self) -> dict[int, bytes]:
        """What the connected members sent last in a CONFIGURED frame, by member number."""
        return self._running.members.file_reports() if self._running else {}

    # ---- life

    @inlineCallbacks
    def start(self, application: Application) -> Generator[Deferred[Any], Any, None]:
        """Open the directory, enter the cluster if it is blank, and begin to take part.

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
            on_writable=self._set_writable,
            on_copy=self._startup.original_found,
        )
        self._peer_events.running = self._running
        self._running.start()

    def _set_writable(self, writable: bool) -> None:
        self.writable = writable

    def keep_alive(self) -> None:
        """Called often from long work on the reactor, so that one large request does not cause an election."""
        if self._running:
            self._running.keep_alive()

    def drained(self) -> Deferred[None]:
        """Fires when the proposals made here are applied, or cannot be for now."""
        return self._running.drained() if self._running else succeed(None)

    @inlineCallbacks
    def stop(self) -> Generator[Deferred[Any], Any, None]:
        """Take no more commands; have those that were taken applied, hand the leadership over, and close everything.

        Without a quorum, what was proposed stays undone.
        """
        self.writable = False
        self._driver.closed = True
        if not self._is_open:
            return
        self._is_open = False
        yield self._running.stop() if self._running else self._startup.peers.stop()
        self._reads.fail_all()
        self._startup.close()

    def fail(self, error: BaseException) -> None:
        """Nothing more is sent, stored or applied."""
        self._driver.fail(error)

    def _on_failed(self, error: BaseException) -> None:
        self.writable = False
        if self._running:
            self._running.elections.withdraw()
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
        """A part of a value in the checkpoint, which may be newer than the last one that is known to be stored.

        None too if it cannot be read now, as while a snapshot takes its place.
        """
        is_replaced = self._running and self._running.snapshots.is_replaced
        return None if is_replaced else self._startup.store.get(table, key, part)

    @inlineCallbacks
    def backup(self, path: str) -> Generator[Deferred[Any], Any, None]:
        """Make a new data directory `path` with all that is applied now; fires when it is there.

        It is a seed. Fails with `CheckpointFailed` or `OSError`.
        """
        yield self._store_applied()
        yield self._joined.checkpointer.in_thread(copy_checkpoint, self.directory, self._startup.store, path)

    def backup_source(self) -> Deferred[CheckpointSource]:
        """Fires with a verified view of all that is applied now, to be closed. Fails with `CheckpointFailed`."""
        return self._store_applied().addCallback(
            lambda _none: self._joined.checkpointer.in_thread(self._startup.store.source)
        )

    def _store_applied(self) -> Deferred[None]:
        if self._running is None:
            return fail(CheckpointFailed("the member has not joined its cluster yet: there is nothing to back up"))
        return self._running.checkpoints.store_applied()

    # ---- requests

    def propose(self, commands: list[bytes]) -> bool:
        """Have commands committed and applied, in the order of the calls; False, and nothing done, if not `writable`.

        They are with the leader as soon as there is one, and again with the next one, until they are applied here.
        Under backpressure they may wait first, and only those of one `Flow` keep their order.
        """
        if not self.writable:
            return False
        self._joined.proposals.add(commands)
        return True

    def propose_ahead_of_reads(self, commands: list[bytes]) -> bool:
        """As `propose`, by a leader at once: whoever asks for a read from here on is answered with what they did.

        False, and none of them proposed, if it does not lead or its log takes nothing for now.
        """
        return self.writable and self._joined.proposals.propose_ahead_of_reads(commands)

    def propose_accepted(self, commands: list[bytes]) -> bool:
        """As `propose`, also on a full disk: like those under way here, they go into the log's reserved space."""
        if self.writable or self._driver.closed or not self._running or self.outstanding_bytes >= MAX_ACCEPTED_BYTES:
            return self.propose(commands)
        self._joined.proposals.add(commands)
        return True

    def propose_attach(self, command: bytes) -> bool:
        """Have a command committed without which a client cannot even read.

        A standalone member takes it while its disk is full too, since its clients have nowhere else to go: most often
        it finds room in the segment that is being filled. False, and nothing done, if too many found none.
        """
        if self.writable or not self.standalone:
            return self.propose([command])
        if self._driver.closed or not self._running or len(self._running.proposals.own) >= ATTACHES_LIMIT:
            return False
        self._joined.proposals.add([command])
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
        self._joined.proposals.add_change(command)
        return True

    def confirm_reads(self, then: Callable[[bool], None], can_wait: bool = False) -> None:
        """Call `then(True)` once all that was committed anywhere before this call is applied here.

        `then(False)` if there is no leader to confirm that. For `can_wait` see `Node.read_index`. No read waits while
        packets are lost: the lease needs the time, and the measurement of the loss needs the packets.
        """
        self._reads.add(then, can_wait and not self._startup.peers.has_any_loss())
        self._driver.wake()

    def tell_leader(self, payload: bytes) -> None:
        """Report the sessions that were heard here, if there is a leader."""
        self.bus.send(FrameKind.TELL, payload)

    def tell_members(self, payload: bytes) -> None:
        """Report what tenants used here to all other members."""
        self.bus.send(FrameKind.USAGE, payload)

    def require_level(self, level: int) -> None:
        """Refuse peers that do not support this feature level, without waiting for their word. Raises OSError."""
        self._startup.peers.levels.require(level)

    def transfer_leadership(self, number: int | None) -> None:
        """Ask the leader to hand over to this voter, by default to the best other one. The request may be lost."""
        if self._joined.node.role is Role.LEADER:
            self._joined.handover.requested(number)
        else:
            self.tell_leader(TRANSFER_REQUEST + bytes([] if number is None else [number]))

    # ---- the bus

    def _own_id(self) -> int:
        return self._joined.node.id

    def _recipients(self, kind: FrameKind) -> Iterable[int]:
        node = self._joined.node
        return {node.leader} - {NOBODY} if kind in TO_LEADER else self.membership.members.keys() - {node.id}

    def _send(self, raft_id: int, kind: FrameKind, payload: bytes) -> None:
        self._startup.peers.send(raft_id, kind, payload)
