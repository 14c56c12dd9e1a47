"""Starts servers on copies of data directories, as after cloning VMs: a duplicate of one member, or of the cluster.

A copy runs the real server on its own host, and has no clients. All other checks continue for the original cluster.

- copies stay apart: no peer link opens between a copy and a member of the original cluster
- a copy stops: a copy that has had no leader exits with `IsCopy` once it reaches its original
"""

from __future__ import annotations

import itertools
import random
import shutil
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from twisted.python.failure import Failure

from tests.methods.simulation.config import at_sites, member_config
from tests.methods.simulation.machine import Machine
from tests.methods.simulation.network import FIRST_COPY_HOST
from tests.methods.simulation.world import Process
from tests.zab_raft.core.history import require
from znoded.config import Config
from znoded.zab_raft.errors import IsCopy
from znoded.zab_raft.peers.connection import SILENCE_S

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

#: The share of runs with copies.
ODDS = 0.3
PAUSE_S = 0.7
#: Members have lower ones.
FIRST_COPY_SITE = 101
#: A member that has heard the original so recently must refuse a second process.
HEARD_S = 2.0
#: A copy that reaches its original has stopped after so long: one probe may wait for a process that is gone.
STOPS_S = SILENCE_S + 2


def has_copies(seed: int) -> bool:
    return random.Random(f"{seed} has copies").random() < ODDS


class Copy(Machine):
    """A machine that runs on a copy of `original`'s data directory, without the checks of a `Machine`.

    Its configuration file lists the members at `sites`, which maps each member number to the last part of an IP
    address.
    """

    def __init__(self, original: Machine, host: int, sites: Mapping[int, int]) -> None:
        simulation = original.simulation
        super().__init__(simulation, original.number)
        self.original, self.host = original, host
        self.path = simulation.directory / f"copy-{host}"
        self.has_had_leader = self.knows_it_is_a_copy = False
        if original.path.exists():
            shutil.copytree(original.path, self.path)
        roles, backlog_bytes = simulation.operator.members(), simulation.proxies.backlog_bytes
        config = member_config(
            self.number, roles, self.path, simulation.trouble, backlog_bytes, simulation.operator.allows_reconfig
        )
        self._file = replace(at_sites(config, sites), data_dir=str(self.path))
        self.address = self._file.cluster.members[self.number].peer

    def start(self) -> None:
        if not self.runs:
            self.world.note(f"{self.host} starts, a copy of {self.number} at {self.address}")
            self.process = process = Process(self.world, str(self.host), self.rate, self.wall_offset_s, self._look)
            self.log_thread, self.has_had_leader, self.knows_it_is_a_copy = None, False, False
            process.run(partial(self._run, process))

    @property
    def must_stop(self) -> bool:
        """Whether this copy should exit: it has had no leader, and its original runs at the recorded address."""
        original = self.original
        if not self.has_joined or self.has_had_leader or not original.has_joined:
            return False
        own = self.replica.membership.by_number.get(self.number)
        is_there = own is not None and self.address != own.peer == original.peers._gate.address
        return is_there and original.peers.identity == self.peers.identity

    def _config(self) -> Config:
        return self._file

    def _look(self) -> None:
        if self.replica.has_joined and self.replica.has_leader and not self.has_had_leader:
            self.has_had_leader = True
            self.simulation.reached["copied cluster has a leader"] += 1

    def _ignore(self, *_: object) -> None: ...

    _adapt = _began = _durable = _applied = _loaded = _decided = _ignore

    def _rejoin(self, why: str) -> None:
        self.stop(then=self.start)

    def _start_failed(self, process: Process, failure: Failure) -> None:
        self._exit_with(process, failure.value)

    def _wants_to_end(self, process: Process) -> None:
        self._exit_with(process, self.replica._driver.error)

    def _exit_with(self, process: Process, error: BaseException | None) -> None:
        if self.process is process:
            self.world.note(f"{self.host} exits: {type(error).__name__}")
            self.knows_it_is_a_copy = isinstance(error, IsCopy)
            self.simulation.reached["copy stops"] += self.knows_it_is_a_copy
            self.world.at(0, f"{self.host} exits", partial(self._exit, process))


class Copies:
    """In some runs, creates, kills and restarts copies at random times. At the end it checks that they have stopped."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} copies")
        self._free_hosts = itertools.count(FIRST_COPY_HOST)
        self._free_sites = itertools.count(FIRST_COPY_SITE)
        self.machines: list[Copy] = []
        #: A copied cluster reaches only itself.
        self.is_cut_off = False

    def start(self) -> None:
        if self._simulation.may_have_operations and has_copies(self._simulation.seed):
            self._act_later()

    def _act_later(self) -> None:
        self._simulation.world.at(self._chance.expovariate(1 / PAUSE_S), "copies", self._act)

    def _act(self) -> None:
        simulation, chance = self._simulation, self._chance
        if simulation.is_calm:
            return
        self._act_later()
        if self.machines and chance.random() < 0.8:
            self.is_cut_off &= chance.random() < 0.7
            if chance.random() < 0.3:
                chance.choice(self.machines).end(is_heard=chance.random() < 0.7)
            for copy in self.machines:
                copy.start()
        elif members := sorted(simulation.operator.members()):
            self.remove()
            original = simulation.machine(chance.choice(members))
            if chance.random() < 0.6:
                self.copy_cluster(is_cut_off=chance.random() < 0.5)
            elif original.is_in_cluster:
                self.copy_member(original, has_own_address=chance.random() < 0.5)

    def copy_cluster(self, is_cut_off: bool) -> None:
        """Start a copy of every member, with only the addresses of the copies in its file."""
        simulation = self._simulation
        simulation.reached["copied cluster"] += 1
        self.is_cut_off = is_cut_off
        sites = dict.fromkeys(simulation.operator.members(), next(self._free_sites))
        for number in sites:
            copy = self._add(simulation.machine(number), sites)
            simulation.network.firewalls[copy.host] = lambda host: host >= FIRST_COPY_HOST or not self.is_cut_off
            copy.start()

    def copy_member(self, original: Machine, has_own_address: bool) -> Copy:
        """Start a second process, whose file lists the original cluster. Without its own address, it can only dial."""
        simulation = self._simulation
        simulation.reached["second process"] += 1
        sites = {number: simulation.features.addresses.sites[number] for number in simulation.operator.members()}
        if has_own_address:
            sites[original.number] = next(self._free_sites)
        copy = self._add(original, sites)
        simulation.network.firewalls[copy.host] = partial(self._knows_original, original, original.last_voter.id)
        copy.start()
        return copy

    def _add(self, original: Machine, sites: Mapping[int, int]) -> Copy:
        copy, network = Copy(original, next(self._free_hosts), sites), self._simulation.network
        if not network.host_at(copy.address):
            network.assign(copy.address, copy.host)
        self.machines.append(copy)
        return copy

    def _knows_original(self, original: Machine, raft_id: int, host: int) -> bool:
        """Whether this host is the original or hears it. No other can tell a second process from a restart."""
        return host == original.host or any(
            link.way == (original.host, host)
            and link.owner.identity.raft_id == raft_id
            and link.other.is_open
            and any(each.far.was_heard_within(HEARD_S) for each in link.connections)
            for link in self._simulation.network.links()
        )

    def remove(self) -> None:
        while self.machines:
            self.machines.pop().end()

    def finish(self) -> None:
        """In a calm cluster, let the copies reach it, and then switch them off."""
        self.is_cut_off = False
        if any(each.runs for each in self.machines):
            self._simulation.let_pass(1.0)
            self._simulation.let_pass(STOPS_S, until=lambda: not any(each.must_stop for each in self.machines))
        for copy in self.machines:
            require(not copy.must_stop, "a copy stops", f"the copy of member {copy.number} runs beside its original")
        self.remove()
