"""The start of a replica: open the data directory and the peer port, join or bootstrap a cluster, recover."""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import ExitStack
from functools import partial
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred, inlineCallbacks
from twisted.logger import Logger

from znoded.feature_level import Level
from znoded.zab_raft.causes import Cause
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.messages import NO_FLOOR, NOBODY, LogEnd
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.errors import Excluded
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.standing import OUTSIDE, has_been_member, read_standing, write_standing
from znoded.zab_raft.peers.bootstrap import Found, Join
from znoded.zab_raft.peers.identity import NO_CLUSTER, Identity, new_cluster_id
from znoded.zab_raft.peers.peers import PeerHandler, Peers
from znoded.zab_raft.peers.proxies import Proxies
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.machine import Application, StateMachine
from znoded.zab_raft.replica.members.cluster_state import ClusterState, founding_bindings, read_cluster_state
from znoded.zab_raft.replica.options import Environment, ReplicaOptions
from znoded.zab_raft.replica.recovery.records import look_for_renewal
from znoded.zab_raft.replica.recovery.rejoin import set_aside
from znoded.zab_raft.replica.recovery.repair import advising, repairing
from znoded.zab_raft.replica.startup.from_seed import Seed, seed_origin
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.log_reader import trim_log
from znoded.zab_raft.storage.recovery import Recovery, read_log

#: Make the connections of a member, given who it is, its data directory, whom to tell and who takes proxies.
MakePeers = Callable[[Identity, str, PeerHandler, Proxies | None], Peers]
_log = Logger()


class Recovered(NamedTuple):
    """What a member runs on. Everything of the log that counts is durable in `log`."""

    options: ReplicaOptions
    directory: DataDirectory
    store: Checkpoint
    peers: Peers
    cluster: ClusterState
    node: Node
    log: Log
    #: The parts of the log: the last index of each, and its size in bytes.
    writes: list[tuple[int, int]]
    is_being_repaired: bool


class Startup:
    """`open`, then `enter`. `directory`, `store` and `peers` are there as soon as `open` has got to them.

    A member that is excluded begins as an empty one, and has no `store` until it has entered.
    """

    directory: DataDirectory
    store: Checkpoint
    peers: Peers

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
        #: A member with a wildcard or loopback address learns its own one in `enter`.
        self.options = options
        #: Where the log ended before a repair that is under way at the start.
        self.floor: LogEnd | None = None
        #: This member is or was in a cluster, or has met one. It never bootstraps another.
        self.knows_cluster = False
        self._given_up = NO_CLUSTER
        self._opened = ExitStack()
        self._seed: Seed | None = None
        self._recovered: Recovered | None = None

    @inlineCallbacks
    def open(self, application: Application) -> Generator[Deferred[Any], Any, None]:
        """Read the directory, and listen for peers. Fails with `StorageError` or `OSError`, with all closed again."""
        try:
            try:
                with advising(self.options):
                    self._read_directory(application)
            except Excluded as error:
                self.close()
                self._prepare_to_rejoin(error, application)
            if not self.options.standalone:
                yield self.peers.start()
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Close the directory and the checkpoint, as far as they are open."""
        self._opened.close()

    @inlineCallbacks
    def enter(self, application: Application) -> Generator[Deferred[Any], Any, Recovered]:
        """Fires with what the member begins with. An empty one waits for the others first."""
        seed, recovered = self._seed, self._recovered
        self._seed = self._recovered = None
        if recovered is not None:
            return recovered
        if self.options.lacks_own_host:
            self.options = self.options.with_own_line((yield self.peers.ask_own_line()))
        table = self.options.table._replace(was_member=self.knows_cluster, given_up=self._given_up)
        decision = yield self.peers.enter_cluster(seed.listed_in(table) if seed else table, self._met_cluster)
        if seed and isinstance(decision, Found):
            seed.bootstrap_cluster(self.options.membership, decision)
            self.peers.levels.require(self.directory.meta.level)
        else:
            if seed:
                seed.set_aside()
            elif self.directory.has_old_files:
                set_aside(self.directory)
                self._open_store(application.machine)
            _enter(self.directory, self.store, decision, self.options.membership)
        del seed  # it holds a whole state in memory
        recovered = self._recover(application)
        self.peers.adopt(self.directory.identity)
        return recovered

    def _read_directory(self, application: Application) -> None:
        self._open_directory(rejoins=False)
        with repairing(self.directory, self.options) as self.floor:
            self._open_store(application.machine)
            self._seed = self._open_seed(application.machine)
            self.knows_cluster = has_been_member(self.directory.path)
            self._open_peers(application)
            self._recovered = None if self.directory.identity.blank else self._recover(application)

    def _prepare_to_rejoin(self, error: Excluded, application: Application) -> None:
        _log.error(
            "{error}; this member rejoins its cluster as an empty one, and keeps its files until it is accepted",
            event="excluded",
            error=error,
        )
        if Cause.of(str(error)) is Cause.GIVEN_UP:
            self._given_up = self.directory.identity.cell
        self._open_directory(rejoins=True)
        self.floor, self.knows_cluster = None, True
        self._open_peers(application)

    def _open_directory(self, rejoins: bool) -> None:
        storage = self.options.storage
        self.directory = DataDirectory(
            storage.data_dir,
            storage.member,
            self._files,
            standalone=self.options.standalone,
            log_dir=storage.log_dir,
            rejoins=rejoins,
        )
        self._opened.callback(self.directory.close)

    def _open_store(self, machine: StateMachine) -> None:
        self.store = Checkpoint(self.directory.state_path, self._files, machine.loose_tables, machine.check_loose)
        self._opened.callback(self.store.close)

    def _open_peers(self, application: Application) -> None:
        self.peers = self._make_peers(self.directory.identity, self.directory.path, self._handler, application.proxies)
        self.peers.levels.keep_in(self.directory.meta.level, self.directory.require_level, self._outdated)
        self.peers.levels.hold = self.options.hold_level

    def _outdated(self, error: BaseException) -> None:
        """The cluster requires a feature level that this version does not support."""
        self._driver.call_soon(partial(self._driver.fail, error))  # not within the handshake that found it out

    def _met_cluster(self) -> None:
        self.knows_cluster = True
        try:
            write_standing(self.directory, OUTSIDE)
        except OSError as error:
            _log.warn("cannot record that this member has met a cluster: {error}", error=error)

    def _open_seed(self, machine: StateMachine) -> Seed | None:
        """The seed in the directory, if it needs the other members; a standalone one becomes a cluster at once."""
        origin = seed_origin(self.directory, self.store, self.options.storage.member, self.options.standalone)
        if origin is None:
            return None
        seed = Seed(self.directory, self.store, machine.offline(), origin)
        if not self.options.standalone:
            return seed
        seed.bootstrap_cluster(Membership(), Found())
        return None

    def _recover(self, application: Application) -> Recovered:
        """Bring the machine to the checkpoint, and the core to the log. Raises StorageError or OSError."""
        options, directory, store, floor = self.options, self.directory, self.store, self.floor or NO_FLOOR
        look_for_renewal(directory)
        trim_log(directory.log_path, store.index, options.tail_bytes, directory.files)
        # First: a member without its log rejoins, and needs an empty machine.
        recovery = read_log(directory, store, options.core.applied_bytes)
        with store.reading() as read_table:
            if directory.meta.standalone:
                # Not what the checkpoint says: one of format 1 names no voters, and a cluster's backup names its own.
                cluster = ClusterState(Configuration.of([directory.identity.raft_id]), Membership(), {})
            else:
                cluster = read_cluster_state(read_table)
                application.planner.bootstrap(cluster.founding_membership)
            if store.index:
                application.machine.load(read_table)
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


def _enter(directory: DataDirectory, store: Checkpoint, decision: Found | Join, membership: Membership) -> None:
    """Put a blank member into a cluster, durably; a crash leaves it blank. `membership` is that of a new cluster."""
    if isinstance(decision, Found):
        cluster_id, raft_id = new_cluster_id(), membership.raft_id(directory.meta.member) or NOBODY
        cluster = ClusterState.founding(membership)
        if directory.meta.level >= Level.SAFETY:
            cluster = cluster.bound(founding_bindings(membership, decision))
    else:
        welcome = decision.welcome
        cluster_id, raft_id = welcome.cell, welcome.raft_id
        if welcome.founding:
            cluster = ClusterState.founding(Membership.decode(welcome.membership))
        else:
            cluster = ClusterState.joining(welcome.members)
        cluster = cluster.bound(welcome.bindings.items())
    store.write(cluster.changes(), 0, 0)
    directory.enter_cluster(cluster_id, raft_id)


def _open_log(log: Log, recovery: Recovery, log_tail_bytes: int) -> list[tuple[int, int]]:
    """Write a short log again, or go on with a long one. Returns `Recovered.writes`."""
    if recovery.unread:
        log.resume(recovery.segments, recovery.hard_state, recovery.last_index, recovery.last_term)
        return [(segment.last_index, segment.size_bytes) for segment in recovery.segments]
    recovery.cut_tail(log_tail_bytes)
    indexes = recovery.first_index, recovery.last_index
    tail = list(recovery.tail())
    payloads = [payload for _, payload in tail]
    log.begin(recovery.sequence + 1, recovery.hard_state, *indexes, payloads, recovery.segments, recovery.last_term)
    return [(last_index, len(payload)) for last_index, payload in tail]
