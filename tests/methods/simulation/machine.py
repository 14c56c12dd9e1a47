"""A simulated machine: its disk, its clocks, the real member that runs on it, and the hooks that check the member."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast
from unittest.mock import patch

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from tests.methods.simulation.admission import Admission
from tests.methods.simulation.clusters import Cluster, ObservedOfflineTree, Source, Voter, end_of
from tests.methods.simulation.config import open_no_port
from tests.methods.simulation.disk import Disk, QuickFiles, WorldLogThread, WorldPool
from tests.methods.simulation.network import WorldPeers
from tests.methods.simulation.reference import ObservedTree
from tests.methods.simulation.snapshot_streams import SnapshotStreams, VerifyingPool
from tests.methods.simulation.versions import LAST_RELEASED
from tests.methods.simulation.world import Process, ProcessReactor, World
from tests.zab_raft.core.history import History, require
from tests.zab_raft.core.simulated_member import Disk as Durable
from znoded.common.feature_level import CURRENT
from znoded.config import Config
from znoded.daemon.front_end import FrontEnd
from znoded.daemon.member import assemble_member
from znoded.member import replication
from znoded.member.backup.backups import Backups
from znoded.member.file_membership import FileMembership
from znoded.member.operator_changes import OperatorChanges
from znoded.member.replication import replica_options
from znoded.member.voter_memory import VoterMemory
from znoded.tree.tree import Applied
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.messages import NO_FLOOR, Entry, Snapshot
from znoded.zab_raft.core.node import Node, Ready
from znoded.zab_raft.core.stored import StoredLog
from znoded.zab_raft.errors import ClusterAbandoned, StateDiverged, StorageError
from znoded.zab_raft.replica import running
from znoded.zab_raft.replica.loop.ready_loop import ReadyLoop
from znoded.zab_raft.replica.options import Environment
from znoded.zab_raft.replica.recovery.repair import REPAIRED_AT_NEXT_START
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.replica.startup import startup
from znoded.zab_raft.replica.startup.startup import Recovered
from znoded.zab_raft.replica.startup.unused import release
from znoded.zab_raft.storage.log import Batch, Readies, Restart
from znoded.zab_raft.storage.log_reader import LogReader

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation


class ObservedLoop(ReadyLoop):
    """A `ReadyLoop` that calls `looked_at` before it processes each Ready, to have Raft's invariants checked."""

    def __init__(self, looked_at: Callable[[], None], *arguments: Any, **parts: Any) -> None:
        super().__init__(*arguments, **parts)
        self._looked_at = looked_at

    def _process(self, node: Node, ready: Ready) -> None:
        self._looked_at()  # before what was committed is applied, and may change whose majority counts
        super()._process(node, ready)


class ObservedReplica(Replica):
    """A `Replica` with hooks for its `Machine`, which sets them.

    `starting` gets the application, and `began` the Raft node recovered from disk. `looked_at` is called before each
    Ready. `decided` gets each command that is proposed ahead of reads, such as a session's expiry.
    """

    decided: Callable[[bytes], None]
    starting: Callable[[Any], None]
    began: Callable[[Node], None]
    looked_at: Callable[[], None]

    def start(self, application: Any) -> Deferred[None]:
        self.starting(application)
        return super().start(application)

    def _run(self, recovered: Recovered) -> None:
        self.began(recovered.node)
        with patch.object(running, "ReadyLoop", partial(ObservedLoop, self.looked_at)):
            super()._run(recovered)

    def propose_ahead_of_reads(self, commands: list[bytes]) -> bool:
        for command in commands:
            self.decided(command)
        return super().propose_ahead_of_reads(commands)


class Machine:
    """One member's host, whose data directory outlives its processes. `start` runs the member; `end` kills it.

    It can also stop the member cleanly, pause it, or wipe its directory. It checks Raft's invariants as the member
    runs, and at each start that no durable term, vote or log entry was lost.
    """

    def __init__(self, simulation: Simulation, number: int) -> None:
        self.simulation = simulation
        self.world = simulation.world
        self.number = number
        #: Its name in the network.
        self.host = number
        self.path = simulation.directory / f"member-{number}"
        self.disk = Disk()
        self.rate = 1.0
        #: How much of a core its process uses.
        self.cpu_share = 0.1
        self.wall_offset_s = simulation.clocks.first_offset_s()
        #: The highest feature level that it allows: `CURRENT`, or else it runs the last release.
        self.level: int = CURRENT
        self.process: Process | None = None
        self.member: FrontEnd
        self.replica: ObservedReplica
        self.tree: ObservedTree
        self.log_thread: WorldLogThread | None = None
        self.peers: WorldPeers
        self.changes: OperatorChanges
        self._files: FileMembership
        self._memory: VoterMemory
        #: Of the process that runs, once that is in a cluster.
        self.voter: Voter | None = None
        #: What its directory belongs to; None if it is empty or a seed. `last_voter` is what it was last.
        self.cluster: Cluster | None = None
        self.last_voter = Voter(0)
        self.history: History
        #: Its directory is not that of its place in the membership, so it has to be replaced.
        self.has_lost_disk = False
        #: It has the installer's record, which outlives its data.
        self.is_installed = False
        #: Somebody left a backup in its directory.
        self.has_rehearsed = False
        #: Its directory is damaged, and no other voter has a copy.
        self.is_broken = False
        #: Its newest log segment was zeroed from the header to the last record, so its term and vote are gone.
        self.has_lost_log = False
        self.knows_it_is_given_up = False
        #: When something last happened to it, or to its connections to others.
        self.trouble_s = 0.0
        #: When it went on after a long pause, or began.
        self.resumed_s = 0.0
        self.leads_since_s = 0.0
        self.leader: tuple[int, int] = (0, 0)
        self.leader_since_s = 0.0
        self._paused_s = 0.0
        self._led = False
        self.is_stopping = False
        self._seen: object = None

    @property
    def runs(self) -> bool:
        return self.process is not None

    @property
    def serves(self) -> bool:
        return self.process is not None and not self.process.is_paused and self.member.availability.serving

    @property
    def is_listening(self) -> bool:
        """Clients may connect, even if nobody looks at them for now."""
        return self.process is not None and self.member.availability.serving

    @property
    def has_joined(self) -> bool:
        return self.process is not None and self.replica.has_joined

    @property
    def is_in_cluster(self) -> bool:
        """It runs as a member of the newest cluster."""
        return self.has_joined and self.cluster is self.simulation.clusters.current

    @property
    def is_former_member(self) -> bool:
        """Its directory is of a cluster that was given up, or of a raft id that was removed."""
        cluster = self.cluster
        if cluster is None or cluster.is_given_up:
            return cluster is not None
        return any(
            self.last_voter.id <= each.highest_id and self.last_voter.id not in each.all_voters | each.learners
            for each in cluster.configurations_since(1 << 62)
        )

    @property
    def is_under_repair(self) -> bool:
        return (self.path / "repair").exists()

    @property
    def has_its_data(self) -> bool:
        """Its directory is that of a raft id of the newest cluster, with all that it has stored."""
        is_current = self.cluster is not None and not self.is_former_member
        return is_current and self.is_whole

    @property
    def is_whole(self) -> bool:
        return not (self.is_broken or self.has_lost_log or self.is_under_repair or self.is_rolled_back)

    @property
    def is_rolled_back(self) -> bool:
        """Its directory went back, and still lacks something that its raft id in the newest cluster had stored."""
        voter = self.last_voter
        is_behind = voter.was_rolled_back and voter.promised is not voter.disk
        return is_behind and self.cluster is not None and not self.cluster.is_given_up

    @property
    def is_applying_files(self) -> bool:
        """An edit that leaves none of the voters, as one from before a recovery may, is refused for good."""
        files = self._files
        refusals = "no participant would be left", "none of the present voters would be left"
        is_refused = any(each in files._last_warning for each in refusals)
        return not is_refused and (files._is_changing or files._reactor.seconds() < files._retry_s)

    @property
    def leads(self) -> bool:
        return self.has_joined and self.replica.leads

    # ---- life

    def start(self) -> None:
        """Start the member, unless it runs, is damaged beyond repair, or is kept off by a procedure or a rollback."""
        if self.runs or self.is_broken or not self.simulation.operator.disasters.lets_start(self):
            return
        if not self.simulation.features.rollbacks.lets_start(self):
            return
        self.world.note(f"{self.number} starts")
        self.trouble_s = self.world.now_s
        self.level = self.simulation.versions.level_at_start(self)
        process = Process(self.world, str(self.number), self.rate, self.wall_offset_s, self._look)
        self.process, self.voter, self.log_thread, self._seen, self._led = process, None, None, None, False
        self.disk.fails = self.is_stopping = False
        self.resumed_s = self.world.now_s
        self.leader, self.leader_since_s = (0, 0), self.world.now_s
        process.run(partial(self._run, process))
        self.simulation.features.rollbacks.started(self)

    def run(self, call: Callable[[], object]) -> None:
        """Have its process do this."""
        assert self.process is not None
        self.process.run(call)

    def _config(self) -> Config:
        config = self.simulation.config_of(self.number)
        return replace(config, hold_feature_level=self.level) if self.level < LAST_RELEASED else config

    def _run(self, process: Process) -> None:
        """Assemble and start the member in this process, as `member_features` does in the daemon."""
        config = self._config()
        reactor = ProcessReactor(process, partial(self._wants_to_end, process), WorldPool(process, self.disk))
        assembled = assemble_member(config, reactor, self.make_replica, self._rejoin)
        self.parts, self.member = assembled.server, assembled.server.front_end
        self.member.listeners.open = open_no_port  # type: ignore[method-assign]
        self.tree = cast(ObservedTree, self.member.tree)
        self.tree.observe = self._applied
        self.tree.loaded = self._loaded
        self.backups = Backups(reactor, self.replica, self.member.tree)
        self.changes = OperatorChanges(
            self.member.state, self.member.availability, self.replica, self.member.connections, reactor
        )
        self._files = FileMembership(self.member.state, self.replica, self.changes, reactor, None)
        memory = self.simulation.features.memory
        self._memory = VoterMemory(self.member.tree, self.replica, reactor, partial(memory.capacity_of, self.number))
        with patch.object(startup, "release", self._release):
            started: Deferred[Any] = assembled.start()
        if memory.is_limited:
            started.addCallback(lambda _none: self._memory.start())
        if config.cluster.members:
            started.addCallback(lambda _none: self._files.start())
        started.addErrback(partial(self._start_failed, process))

    def _release(self, directory: Any, keeps_state: bool) -> None:
        """A sole member without a client's write, whose file lists others, grows as a standalone server does."""
        simulation = self.simulation
        is_unused = simulation.operator.members().keys() == {self.number} and not simulation.reference.has_client_write
        require(is_unused and keeps_state, "one writable cluster", f"member {self.number} leaves its cluster")
        simulation.clusters.replace_by(Source("growth", self))
        self.cluster = None
        release(directory, keeps_state)

    def _rejoin(self, why: str) -> None:
        self.simulation.reached["rejoin"] += 1
        require(
            self.is_former_member or self.is_rolled_back,
            "one writable cluster",
            f"member {self.number} gives up a raft id that was not removed: {why}",
        )
        if self.is_rolled_back:
            self.simulation.reached["rolled-back member rejoins"] += 1
            self.lose_data()
        self.stop(then=self.start)

    def make_replica(self, config: Config, reactor: Any) -> ObservedReplica:
        assert self.process is not None
        make_pool = partial(VerifyingPool, self.process, self.disk, self.simulation.features.catch_up.pace)
        options = replica_options(config, self.is_installed)
        storage = self.simulation.features.backpressure.scaled(options.storage)
        self.disk.files = QuickFiles()
        self.replica = ObservedReplica(
            reactor,
            replace(options, storage=storage, log_backlog_bytes=self.simulation.trouble.log_backlog_bytes),
            partial(self._make_peers, self.process, config, reactor),
            Environment(
                self.disk.files,
                partial(self._make_log_thread, self.process),
                make_pool,
                self.world.random_below,
                lambda: self.cpu_share * reactor.seconds(),
                on_loaded=self.disk.files.hold,
            ),
        )
        self.replica.decided = self._decided
        self.replica.starting = self._adapt
        self.replica.began = self._began
        self.replica.looked_at = self._look
        return self.replica

    def _adapt(self, application: Any) -> None:
        self.application = application
        application.machine.offline = partial(ObservedOfflineTree, self.simulation.clusters, self)

    def _make_peers(self, process: Process, *arguments: Any) -> Any:
        network = self.simulation.network
        with patch.object(replication, "Peers", partial(Admission, network, process, self.host)):
            admission = cast(Admission, replication.make_peers(*arguments))
        self.peers = WorldPeers(network, process, admission, self.replica._peer_events)
        self.peers.streams = SnapshotStreams(self.peers, self.disk, self.simulation.features.catch_up.pace)
        self.peers.on_opened = self._link_opened
        self.peers.levels.supported = CURRENT if self.level == CURRENT else LAST_RELEASED
        return self.peers

    def _make_log_thread(self, process: Process, *arguments: Any) -> Any:
        self.log_thread = WorldLogThread(process, self.disk, self._durable, *arguments)
        return self.log_thread

    def _start_failed(self, process: Process, failure: Failure) -> None:
        message = failure.getErrorMessage()
        if self is self.simulation.disk_faults.victim and message.endswith(REPAIRED_AT_NEXT_START):
            self.simulation.reached["repair"] += 1
        elif self is self.simulation.disk_faults.victim and failure.check(StorageError) and self._may_be_alone():
            self.simulation.reached["damage at the only voter"] += 1
            self.is_broken = True
        elif not self.disk.fails and process.is_alive:
            self.world.fault = self.world.fault or f"member {self.number} does not start: {message}"
        self.world.at(0, f"{self.number} exits", partial(self._exit, process))

    def _may_be_alone(self) -> bool:
        """Its cluster has no other voter, or is gone."""
        if self.cluster is None or self.cluster.is_given_up:
            return True
        voter = self.last_voter
        return any(each.all_voters <= {voter.id} for each in self.cluster.configurations_since(voter.applied_index))

    def _wants_to_end(self, process: Process) -> None:
        """Handle a member that exits by itself: only a disk fault or an abandoned cluster may cause that."""
        if self.process is not process:
            return
        error = self.replica._driver.error
        if isinstance(error, ClusterAbandoned) and self.cluster is not None and self.cluster.is_given_up:
            self.simulation.reached["given-up member is told"] += 1
            self.knows_it_is_given_up = True
        else:
            is_repaired = self is self.simulation.disk_faults.victim and isinstance(error, StateDiverged)
            text = f"member {self.number} ends by itself: {self.simulation.last_words}"
            require(self.disk.fails or is_repaired, "only a disk fault stops a member", text)
        self.world.at(0, f"{self.number} exits", partial(self._exit, process))

    def _exit(self, process: Process, then: Callable[[], None] = lambda: None) -> None:
        if self.process is process:
            self.end()
            then()

    def end(self, is_heard: bool = True, torn_share: float | None = None) -> None:
        """Kill the process. Without `is_heard` the machine loses power, so no peer or client sees a connection close.

        `torn_share` is the share of a log write in progress that reaches the disk, or None for nothing.
        """
        process = self.process
        if process is None:
            return
        self.world.note(f"{self.host} ends{'' if is_heard else ' unheard'}")
        self.trouble_s = self.world.now_s
        self.process = None
        process.is_alive = False
        self.simulation.clients_of(self.number, process, is_heard)
        if hasattr(self, "peers") and self.peers.process is process:
            self.simulation.network.leave(self.peers, is_heard)
        if self.log_thread is not None:
            self.log_thread.crash(torn_share)
        replica = self.replica
        replica._startup.close()
        self.member.poller._epoll.close()
        if self.voter is not None:
            self.voter.node = None

    def stop(self, then: Callable[[], None] = lambda: None) -> None:
        """Have the member stop in good order; it ends when it is done."""
        process = self.process
        assert process is not None
        self.world.note(f"{self.host} stops")
        self.trouble_s, self.is_stopping = self.world.now_s, True

        def stop() -> None:
            self._files.stop()
            self._memory.stop()
            stopping: Deferred[Any] = self.member.stop()
            stopping.addBoth(self._stopped, process, then)

        process.run(stop)

    def _stopped(self, _result: object, process: Process, then: Callable[[], None]) -> None:
        if process.is_alive:
            self.world.at(0, f"{self.number} exits", partial(self._exit, process, then))

    def restart(self) -> Iterator[float]:
        """A step of an operator's procedure: stop it, kill it if that takes long, and start it."""
        if self.serves:
            self.stop()
            yield 0.15
        self.end()
        self.start()

    def wipe(self) -> None:
        """All that was on its disk is gone."""
        self.world.note(f"{self.number} is wiped")
        self.lose_data()
        shutil.rmtree(self.path, ignore_errors=True)

    def lose_data(self) -> None:
        """Its directory is about to become useless."""
        if self.number in self.simulation.operator.members() and self.path.exists():
            self.has_lost_disk = True
            assert self.simulation.clusters.current is not None
            self.simulation.clusters.current.has_lost_disk = True
        self.cluster = None
        self.has_rehearsed = self.is_broken = self.has_lost_log = self.knows_it_is_given_up = False
        if self.simulation.disk_faults.victim is self:
            self.simulation.disk_faults.victim = None

    def pause(self) -> None:
        assert self.process is not None
        self.world.note(f"{self.number} pauses")
        self.process.is_paused = True
        self.trouble_s = self._paused_s = self.world.now_s

    def resume(self) -> None:
        assert self.process is not None
        self.world.note(f"{self.number} resumes")
        self.trouble_s = self.world.now_s
        if (self.world.now_s - self._paused_s) * self.rate > 3 * self.member.config.tick_ms / 1000:
            self.resumed_s = self.world.now_s
        self.process.resume()

    # ---- what becomes of it

    def _durable(self, batch: Batch) -> None:
        assert self.voter is not None
        if isinstance(batch, Restart):
            self.simulation.reached["snapshot"] += 1
            self.voter.disk.write(batch.ready, b"")
        elif isinstance(batch, Readies):
            for ready in batch.readies:
                self.voter.disk.write(ready, b"")
        self.history.stored(cast(Any, self.voter))

    def _applied(self, tree: ObservedTree, index: int, command: bytes, result: Applied) -> None:
        self.world.digest.update(b"%d %d" % (self.number, index))
        self.simulation.reference.applied(tree, index, command, result)
        self.simulation.clocks.applied(tree, command)
        self.simulation.versions.applied(self, tree)

    def _link_opened(self, raft_id: int) -> None:
        """A leader may forget what a member stores when it connects to it anew, and at no other time."""
        if self.voter is not None:
            self.history.seen[self.voter.id].match.pop(raft_id, None)

    def _decided(self, command: bytes) -> None:
        self.simulation.sessions.decided(self, command)

    def _loaded(self, tree: ObservedTree) -> None:
        self.simulation.reference.loaded(tree)

    def _look(self) -> None:
        """Check Raft's invariants and record the member's leader. Called after each event and before each Ready."""
        if not self.replica.has_joined:
            return
        node = self.replica._running.node
        self.simulation.clocks.look(self)
        voter = self.voter
        assert voter is not None
        unstable = node.raft.log.unstable
        seen = node.term, node.committed_index, node.applied_index, node.last_index, node.role, len(unstable.entries)
        if seen == self._seen and self.leader == (node.leader, node.term):
            return
        self._seen = seen
        self.simulation.features.backpressure.look(self)
        voter.applied_index = max(voter.applied_index, node.applied_index)
        leads = self.replica.leads
        require(
            not leads or self.is_in_cluster,
            "one writable cluster",
            f"member {self.number} leads a cluster that was given up",
        )
        if leads and not self._led:
            self.leads_since_s = self.world.now_s
        self._led = leads
        if self.leader != (node.leader, node.term):
            self.leader, self.leader_since_s = (node.leader, node.term), self.world.now_s
        if not self.replica._running.log.queue.is_installing:
            stored = node.raft.log.stored.snapshot
            if voter.disk.snapshot.index < stored.index <= voter.disk.last_index:
                voter.disk.checkpoint(stored, b"")
        self.history.check(cast(Any, voter))

    def _began(self, node: Node) -> None:
        """Check that the starting member has recovered all that was durable, then rebuild the model of its disk."""
        self.cluster = cluster = self.simulation.clusters.of(self)
        self.history = cluster.history
        self.simulation.features.catch_up.restarted(self)
        self.voter = self.last_voter = voter = cluster.voters[node.id]
        self.simulation.reached["back after a lost disk"] += self.has_lost_disk
        self.has_lost_disk = self.has_lost_log = self.has_rehearsed = self.knows_it_is_given_up = False
        self.simulation.reached["standalone"] += self.replica.standalone
        self.simulation.reached["given-up member is back"] += cluster.is_given_up
        if node.raft.floor != NO_FLOOR and (configurations := cluster.configurations_since(voter.applied_index)):
            has_others = any(each.all_voters - {voter.id} for each in configurations)
            require(
                has_others,
                "acknowledged entries are durable",
                f"member {self.number} is the only voter, and discards its data for a repair",
            )
        before = voter.disk
        log = node.raft.log
        state = before.hard_state
        require(node.term >= state.term, "term is durable", f"the term goes back to {node.term} from {state.term}")
        if node.term == state.term and state.vote:
            require(node.raft.vote == state.vote, "vote is durable", f"the vote for {state.vote} is forgotten")
        snapshot = log.stored.snapshot
        end = end_of(before)
        if node.raft.floor != NO_FLOOR and snapshot.index < before.last_index:
            promised = max(node.raft.floor, (log.last_term, log.last_index))
            require(
                promised >= end,
                "acknowledged entries are durable",
                f"the log ended at {end}, the repair keeps only {promised}",
            )
        elif before.term(snapshot.index) not in (None, snapshot.term):
            # It took the place of entries that were never committed, and the log was not begun behind it any more.
            committed_term, _ = self.history.committed[snapshot.index]
            require(
                snapshot.term == committed_term,
                "acknowledged entries are durable",
                f"{snapshot}, but {committed_term} is committed there",
            )
        elif snapshot.index <= before.last_index:
            require(
                log.last_index >= before.last_index,
                "acknowledged entries are durable",
                f"{before.last_index} is gone, {log.last_index} is left",
            )
            last_term = before.term(before.last_index)
            found_term = log.term(before.last_index)
            require(
                last_term in (None, found_term),
                "acknowledged entries are durable",
                f"the end of the log has term {found_term}, not {last_term}",
            )
        disk = Durable(log.stored.snapshot)
        disk.entries = self._unread_entries(log.stored)
        disk.entries += log.stored.slice(max(snapshot.index + 1, log.first_index), log.last_index + 1)
        if node.raft.floor != NO_FLOOR and not log.last_index:  # its floor stands in for what it acknowledged
            disk = Durable(Snapshot(end[1], end[0], Configuration()))
        disk.hard_state = before.hard_state._replace(term=node.term, vote=node.raft.vote, commit=log.committed)
        voter.disk = disk
        voter.process += 1
        voter.node = node
        self.history.started(cast(Any, voter))

    def _unread_entries(self, stored: StoredLog) -> list[Entry]:
        if not stored.unread:
            return []
        self.simulation.reached["start with a long log"] += 1
        reader = LogReader(self.replica.directory.log_path, stored.unread.first_index)
        return reader.read(stored.unread.end_index, 1 << 62, stored.term_runs)


class Rehearsal(Machine):
    """A trial restore: a standalone server that runs briefly on a machine's directory, and leaves its files there.

    It runs in a separate `World`, so nothing reaches it and no check applies to it.
    """

    def _look(self, *_: object) -> None: ...

    _adapt = _began = _durable = _look

    def serve_briefly(self) -> None:
        self.world = World(self.simulation.seed)
        self.process = process = Process(self.world, "rehearsal", 1.0, 0.0, self._look)
        config = self.simulation.config_of(self.number)
        config = replace(config, cluster=replace(config.cluster, members={}))
        assembled = assemble_member(config, ProcessReactor(process, self._look), self.make_replica)
        self.member = assembled.server.front_end
        self.member.listeners.open = open_no_port  # type: ignore[method-assign]
        assembled.start()
        while not self.member.availability.serving:
            self.world.next()
        self.end()


def quick_directory() -> str | None:
    """Where files are in memory, if there is such a place."""
    return "/dev/shm" if Path("/dev/shm").is_dir() else None
