"""The start of a replica: open the data directory and the peer port, join or bootstrap a cluster, recover."""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred, inlineCallbacks
from twisted.logger import Logger

from znoded.common.bootstrap_marks import BOOTSTRAP
from znoded.common.feature_level import Level
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.messages import NO_FLOOR, NOBODY, LogEnd
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.errors import (
    CheckpointDamaged,
    DirectoryError,
    Excluded,
    FileDamaged,
    IsCopy,
    LogDamaged,
    StorageError,
)
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.standing import OUTSIDE, has_been_member, read_standing, write_standing
from znoded.zab_raft.peers.bootstrap import Bootstrap, Join
from znoded.zab_raft.peers.identity import NO_CLUSTER, Identity, new_cluster_id
from znoded.zab_raft.peers.peers import PeerHandler, Peers
from znoded.zab_raft.peers.proxies import Proxies
from znoded.zab_raft.replica.checkpoints.last_entry import is_of_another_log
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.members.cluster_state import ClusterState, initial_bindings, read_cluster_state
from znoded.zab_raft.replica.members.copy_check import advice_for_copy
from znoded.zab_raft.replica.options import Environment, ReplicaOptions
from znoded.zab_raft.replica.recovery import repair
from znoded.zab_raft.replica.recovery.records import Renewal, Renewals, log_renewal
from znoded.zab_raft.replica.recovery.rejoin import set_aside
from znoded.zab_raft.replica.startup.decision import Action, Answers, Damage, Facts, Kind, Pending, Phase, decide
from znoded.zab_raft.replica.startup.facts import damage_of, has_other_voters, kind_of, pending_of
from znoded.zab_raft.replica.startup.from_seed import Seed, clear, take_seed
from znoded.zab_raft.replica.startup.neighbours import neighbour_error, neighbours
from znoded.zab_raft.replica.startup.refusals import REFUSALS
from znoded.zab_raft.replica.startup.unused import is_unused, release
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.crash_probe import watching_for_a_crash
from znoded.zab_raft.storage.directory import DataDirectory, Meta, find_meta
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.log_reader import trim_log
from znoded.zab_raft.storage.marks import marks_in, remove_marks
from znoded.zab_raft.storage.recovery import Recovery, mixed_files, read_log

#: Creates a member's `Peers` from its identity, data directory, event handler and proxy acceptor.
MakePeers = Callable[[Identity, str, PeerHandler, Proxies | None], Peers]
_log = Logger()


class Recovered(NamedTuple):
    """What startup hands to the running replica: the open files, the peer network, and a Raft node with its log."""

    options: ReplicaOptions
    directory: DataDirectory
    store: Checkpoint
    peers: Peers
    cluster: ClusterState
    node: Node
    #: The open log, in which all of the node's entries are durable.
    log: Log
    #: The last index and the size in bytes of each recovered segment or record, for log retention.
    writes: list[tuple[int, int]]
    is_being_repaired: bool


class Startup:
    """Takes a replica from its data directory to a running Raft node, step by step. Call `open`, then `enter`.

    `open` sets `directory`, `store` and `peers` as it proceeds.
    A member that needs a new raft id ignores its files, and has no `store` until it has rejoined.
    """

    directory: DataDirectory
    store: Checkpoint
    peers: Peers
    _application: Application
    _repair: repair.Repair
    _seed: Seed

    def __init__(
        self,
        options: ReplicaOptions,
        environment: Environment,
        make_peers: MakePeers,
        handler: PeerHandler,
        driver: Driver,
    ) -> None:
        self._files = environment.files
        self._make_peers = make_peers
        self._handler = handler
        self._random_below = environment.random_below
        self._driver = driver
        #: `enter` replaces a wildcard or loopback address in these options with the address that a peer reports.
        self.options = options
        #: Where the log ended before the repair in progress; None if there is no repair.
        self.floor: LogEnd | None = None
        self.facts = Facts(options.standalone, len(options.membership.members) > 1, options.table.migrates)
        self._given_up = NO_CLUSTER
        self._obstacle = ""
        self._opened = ExitStack()
        self._meta: Meta | None = None  # as the start found it
        self._renewal: Renewal | None = None
        self._error: StorageError = DirectoryError()  # the damage, or the reason for a repair
        self._decision: Bootstrap | Join = Bootstrap()
        self._recovered: Recovered | None = None

    @inlineCallbacks
    def open(self, application: Application) -> Generator[Deferred[Any], Any, None]:
        """Open the data directory and the peer port. Closes everything if it fails with StorageError or OSError."""
        self._application = application
        try:
            self._lock_directory()
            try:
                self._read_meta()
                action = self._prepare()
            except (FileDamaged, LogDamaged, CheckpointDamaged) as error:
                self._note_damage(error)
                action = self._prepare()
            self._raise_refusal(action)
            if not self.options.standalone:
                yield self.peers.start()
        except BaseException:
            self.close()
            raise

    @property
    def why_unusable(self) -> str:
        """Why the member must rejoin instead of using its existing files; otherwise empty."""
        return f"{self._error}. {self.last_resort}" if self.facts.phase is Phase.REJOINING else ""

    @property
    def last_resort(self) -> str:
        """Advice to the operator of a member with damaged files, in case no leader can be elected."""
        return f"If no leader can be elected, stop all members and run `{self.options.storage.recover_command}`"

    def close(self) -> None:
        """Close the directory and the checkpoint, as far as they are open."""
        self._opened.close()

    @inlineCallbacks
    def enter(self) -> Generator[Deferred[Any], Any, Recovered]:
        """Finish startup and fire with the recovered state. A new member first joins or bootstraps its cluster."""
        recovered, self._recovered = self._recovered, None
        if recovered is not None:
            return recovered
        if self.options.lacks_own_host:
            self.options = self.options.with_own_line((yield self.peers.fetch_own_line()))
        marks = marks_in(self.directory.path)
        table = self.options.table._replace(
            was_member=self.facts.has_standing,
            given_up=self._given_up,
            obstacle=self._obstacle,
            may_have_lost_data=self.options.is_installed and not marks,
            requests_empty=BOOTSTRAP in marks,
        )
        if self.facts.phase is Phase.REJOINING:
            table = table._replace(has_old_files=True)
        if self.facts.phase is Phase.SEEDED:
            table = self._seed.listed_in(table)
        self._decision = yield self.peers.enter_cluster(table, self._met_cluster)
        answers = Answers.NO_CLUSTER if isinstance(self._decision, Bootstrap) else Answers.WELCOME
        self.facts = self.facts._replace(peers=answers)
        if answers is Answers.NO_CLUSTER and self.options.lacks_own_host:  # an unused cluster answered at first
            self.options = self.options.with_own_line((yield self.peers.fetch_own_line()))
        self._raise_refusal(self._advance())
        self.peers.levels.require(self.directory.meta.level)  # a bootstrap from a seed raises the level
        recovered = self._recover()
        self.peers.adopt(self.directory.identity)
        return recovered

    def original_found(self, evidence: str) -> None:
        """Stop this member because its data directory is a copy, and the original is still running.

        This is called when the member is already running, because a start does not wait for the check.
        """
        self.facts, self._error = self.facts._replace(peers=Answers.ORIGINAL_ANSWERS), IsCopy(evidence)
        self._driver.guarded(self._raise_refusal, decide(self.facts))

    def _prepare(self) -> Action:
        """Do the part of startup that needs no peer, such as repairing and loading files. Return the next step."""
        action = self._advance()
        if action not in REFUSALS:
            self._open_peers()
        if action is Action.RUN:
            with watching_for_a_crash(self.directory.state_path):
                self._recovered = self._recover()
        return action

    def _advance(self) -> Action:
        """Perform startup steps on disk until the next step is to ask the peers, to run or to abort. Return it."""
        steps = {
            Action.INSPECT: self._inspect,
            Action.RELEASE_UNUSED: self._release_unused,
            Action.OPEN: self._open_directory,
            Action.CANCEL_REPAIR: self._cancel_repair,
            Action.BEGIN_REPAIR: self._begin_repair,
            Action.DISCARD_DAMAGED: self._discard_damaged,
            Action.LOAD: self._load,
            Action.CLEAR: self._clear,
            Action.TAKE_OVER: self._take_over,
            Action.RENUMBER: self._renumber,
            Action.READ_SEED: self._read_seed,
            Action.REJOIN: self._rejoin,
            Action.SET_SEED_ASIDE: self._set_seed_aside,
            Action.SET_FILES_ASIDE: self._set_files_aside,
            Action.BOOTSTRAP_FROM_SEED: self._bootstrap_from_seed,
            Action.ENTER_CLUSTER: self._enter_cluster,
        }
        while (action := decide(self.facts)) in steps:
            self.facts = steps[action]()
        return action

    def _raise_refusal(self, action: Action) -> None:
        if action not in REFUSALS:
            return
        if action is Action.STOP_FOR_REPAIR:
            repair.note_repair(self.directory, repair.Stage.DAMAGED, str(self._error))
        message = REFUSALS[action].format(
            path=self.directory.path,
            member=self.options.storage.member,
            meta=self._meta,
            obstacle=self._obstacle,
            renewal=self._renewal,
            error=self._error,
            for_copy=advice_for_copy(self.options),
            recover=self.options.storage.recover_command,
        )
        raise type(self._error)(message)

    # ---- facts

    def _read_meta(self) -> None:
        self._meta = meta = find_meta(self.directory.path)
        self.facts = self._with_meta(meta)._replace(
            has_neighbour=bool(neighbours(self.directory.path)),
            has_standing=has_been_member(self.directory.path),
            has_other_voters=has_other_voters(self.options, meta.cell if meta else ""),
        )

    def _with_meta(self, meta: Meta | None, has_checkpoint: bool = False) -> Facts:
        return self.facts._replace(
            kind=kind_of(self.directory.path, meta, has_checkpoint),
            has_other_number=meta is not None and meta.member != self.options.storage.member,
        )

    def _note_damage(self, error: StorageError) -> None:
        self._error, damage = error, damage_of(self.directory, error)
        cluster = None if damage is Damage.SMALL_FILE else self.directory.meta.cell
        self.facts = self.facts._replace(damage=damage, has_other_voters=has_other_voters(self.options, cluster))

    # ---- actions, each of which returns the updated facts

    def _inspect(self) -> Facts:
        new_machine = self._application.machine.offline
        unused = is_unused(self.directory, new_machine())
        if unused or self._meta is None:
            self._obstacle = neighbour_error(self.directory.path, new_machine)
        return self.facts._replace(phase=Phase.INSPECTED, is_unused=unused, has_neighbour=bool(self._obstacle))

    def _release_unused(self) -> Facts:
        release(self.directory, keeps_state=self.directory.meta.initialised and not self.facts.migrates)
        return self._with_meta(self.directory.meta)._replace(has_standing=False, is_unused=False)

    def _open_directory(self) -> Facts:
        directory = self.directory
        directory.open(self.options.standalone)
        if due := repair.read_repair(directory.path, directory.meta.cell):
            self._repair, self.floor, self._error = due, due.promises.floor, LogDamaged(due.reason)
            if due.stage is repair.Stage.EXCLUDED:
                self._error = Excluded(f"{directory.path} is excluded from its cluster: {due.reason}")
            if due.is_given_up:
                self._given_up = directory.identity.cell
        return self._with_meta(directory.meta)._replace(phase=Phase.OPEN, pending=pending_of(directory, due))

    def _cancel_repair(self) -> Facts:
        repair.forget_repair(self.directory)
        self.floor = None
        return self.facts._replace(pending=Pending.NOTHING)

    def _begin_repair(self) -> Facts:
        self._repair = repair.begin_repair(self.directory, self._repair)
        self.floor = self._repair.promises.floor
        return self.facts._replace(pending=Pending.DISCARDING)

    def _discard_damaged(self) -> Facts:
        repair.discard_damaged(self.directory, self._repair, self.options.storage.segment_bytes)
        return self.facts._replace(pending=Pending.NOTHING)

    def _load(self) -> Facts:
        directory, machine = self.directory, self._application.machine
        if self.floor is not None:
            _log.warn(
                "This member is being repaired from the leader, and serves no clients until then. The cause: {reason}. "
                "{last_resort}",
                last_resort=self.last_resort,
                reason=self._repair.reason,
            )
        with watching_for_a_crash(directory.state_path):
            self.store = Checkpoint(directory.state_path, self._files, machine.loose_tables, machine.check_loose)
        self._opened.callback(self.store.close)
        self._renewal = Renewals(directory.path).of(directory.meta.cell)
        if self._renewal and not self._renewal.finished:
            return self.facts._replace(phase=Phase.LOADED, kind=Kind.UNFINISHED_RECOVERY)
        return self._with_meta(directory.meta, bool(self.store.index))._replace(phase=Phase.LOADED)

    def _clear(self) -> Facts:
        clear(self.directory, self.store)
        return self._with_meta(self.directory.meta)

    def _take_over(self) -> Facts:
        self.directory.renew(self.options.storage.member, self.options.standalone, None)
        return self._with_meta(self.directory.meta)

    def _renumber(self) -> Facts:
        return self._with_meta(
            self.directory.set_meta(replace(self.directory.meta, member=self.options.storage.member))
        )

    def _read_seed(self) -> Facts:
        with watching_for_a_crash(self.directory.state_path):
            self._seed = take_seed(self.directory, self.store, self._application.machine.offline(), self.options)
        return self._with_meta(self.directory.meta)._replace(phase=Phase.SEEDED)

    def _rejoin(self) -> Facts:
        _log.error(
            "{error}; this member rejoins its cluster as an empty one, and keeps its files until it is accepted. "
            "{last_resort}",
            last_resort=self.last_resort,
            event="excluded",
            error=self._error,
        )
        self.close()
        self._lock_directory()
        self.floor = None
        return Facts(self.facts.standalone, self.facts.lists_others, has_standing=True, phase=Phase.REJOINING)

    def _set_seed_aside(self) -> Facts:
        self._seed.set_aside()
        del self._seed  # it holds a whole state in memory
        return self.facts._replace(phase=Phase.LOADED, kind=Kind.EMPTY)

    def _set_files_aside(self) -> Facts:
        set_aside(self.directory)
        return self.facts._replace(phase=Phase.OPEN, kind=Kind.EMPTY)

    def _bootstrap_from_seed(self) -> Facts:
        assert isinstance(self._decision, Bootstrap)
        self._seed.bootstrap_cluster(self.options.membership, self._decision)
        del self._seed
        return self.facts._replace(phase=Phase.LOADED, kind=Kind.STANDALONE if self.options.standalone else Kind.MEMBER)

    def _enter_cluster(self) -> Facts:
        _enter(self.directory, self.store, self._decision, self.options.membership)
        return self.facts._replace(kind=Kind.MEMBER)

    # ---- opening the directory, the peers and the log

    def _lock_directory(self) -> None:
        storage = self.options.storage
        self.directory = DataDirectory(
            storage.data_dir, storage.member, self._files, log_dir=storage.log_dir, lock_only=True
        )
        self._opened.callback(self.directory.close)

    def _open_peers(self) -> None:
        directory = self.directory
        self.peers = self._make_peers(directory.identity, directory.path, self._handler, self._application.proxies)
        self.peers.levels.use_storage(directory.meta.level, directory.require_level, self._fail_outdated)
        self.peers.levels.hold = self.options.hold_level

    def _fail_outdated(self, error: BaseException) -> None:
        """Fail the replica because the cluster requires a feature level that this version does not support."""
        self._driver.call_soon(partial(self._driver.fail, error))  # deferred until the handshake has returned

    def _met_cluster(self) -> None:
        self.facts = self.facts._replace(has_standing=True)
        try:
            write_standing(self.directory, OUTSIDE)
        except OSError as error:
            _log.warn("cannot record that this member has met a cluster: {error}", error=error)

    def _recover(self) -> Recovered:
        """Load the checkpoint into the state machine and the log into a Raft node. Raises StorageError or OSError."""
        options, directory, store, floor = self.options, self.directory, self.store, self.floor or NO_FLOOR
        remove_marks(directory)
        if self._renewal:
            log_renewal(self._renewal)
        trim_log(directory.log_path, store.index, options.tail_bytes, directory.files)
        # Read the log first: if it is lost, the member rejoins and needs the machine to be empty.
        recovery = read_log(directory, store, options.core.applied_bytes)
        with store.reading() as read_table:
            if is_of_another_log(read_table, store.index, recovery.entries):
                raise mixed_files(directory.state_path, directory.log_path)
            if directory.meta.standalone:
                # Ignore the checkpoint's voters: format 1 has none, and a cluster's backup has that cluster's.
                cluster = ClusterState(Configuration.of([directory.identity.raft_id]), Membership(), {})
            else:
                cluster = read_cluster_state(read_table)
                self._application.planner.bootstrap(cluster.initial_membership)
            if store.index:
                self._application.machine.load(read_table)
        standing = read_standing(directory.path, directory.meta.cell)
        if standing:
            recovery.learn_commit(standing.at)  # a change of the voters that was applied stays in force
        log = Log(directory.log_path, options.storage.segment_bytes, directory.files)
        writes = _open_log(log, recovery, options.tail_bytes)
        directory.set_initialised()
        stored = recovery.stored(cluster.configuration)
        partner = standing.partner(floor) if standing else None
        node = Node(
            directory.identity.raft_id,
            stored,
            recovery.hard_state,
            random_below=self._random_below,
            options=options.core,
            floor=floor,
            partner=partner,
        )
        return Recovered(options, directory, store, self.peers, cluster, node, log, writes, self.floor is not None)


def _enter(directory: DataDirectory, store: Checkpoint, decision: Bootstrap | Join, membership: Membership) -> None:
    """Atomically record that a member without data has joined a cluster, or bootstrapped one with `membership`."""
    if isinstance(decision, Bootstrap):
        cluster_id, raft_id = new_cluster_id(), membership.raft_id(directory.meta.member) or NOBODY
        cluster = ClusterState.initial(membership)
        if directory.meta.level >= Level.SAFETY:
            cluster = cluster.with_bindings(initial_bindings(membership, decision))
    else:
        welcome = decision.welcome
        cluster_id, raft_id = welcome.cell, welcome.raft_id
        if welcome.is_initial:
            cluster = ClusterState.initial(Membership.decode(welcome.membership))
        else:
            cluster = ClusterState.joining(welcome.members)
        cluster = cluster.with_bindings(welcome.bindings.items())
    store.write(cluster.changes(), 0, 0)
    directory.enter_cluster(cluster_id, raft_id)


def _open_log(log: Log, recovery: Recovery, log_tail_bytes: int) -> list[tuple[int, int]]:
    """Open the log for writing. A log that fits in memory is rewritten as one segment; a longer one is continued.

    Return (last index, size in bytes) of each rewritten record or continued segment, for log retention.
    """
    if recovery.unread:
        log.resume(recovery.segments, recovery.hard_state, recovery.last_index, recovery.last_term)
        return [(segment.last_index, segment.size_bytes) for segment in recovery.segments]
    recovery.cut_tail(log_tail_bytes)
    indexes = recovery.first_index, recovery.last_index
    tail = list(recovery.tail())
    payloads = [payload for _, payload in tail]
    log.begin(recovery.sequence + 1, recovery.hard_state, *indexes, payloads, recovery.segments, recovery.last_term)
    return [(last_index, len(payload)) for last_index, payload in tail]
