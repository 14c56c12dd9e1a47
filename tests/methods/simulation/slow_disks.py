"""Checks failover when all disks are so slow that each write takes several election timeouts.

- progress on slow disks: after the leader dies, a new one is elected and stays, the clients' writes are committed, and
  a leadership transfer succeeds
"""

from __future__ import annotations

import random
from functools import partial
from typing import TYPE_CHECKING

from tests.methods.simulation.trouble import ELECTION_MS
from tests.zab_raft.core.history import require

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

#: The share of runs that end so.
ODDS = 0.1
#: In election timeouts. A single write takes from a fifth of this to twice as long.
WRITE_ELECTIONS = (2.5, 6.0)
#: The time for an election and its first commit, and the time for which the leader is watched, in writes.
ELECTION_WRITES = 25
WATCHED_WRITES = 8


def maybe_slow_down(simulation: Simulation) -> None:
    """The last stage of some runs, in a calm cluster."""
    chance = random.Random(f"{simulation.seed} slow disks")
    if chance.random() < ODDS and (leader := simulation.leader()) and len(leader.replica.configuration.voters) > 1:
        disks = SlowDisks(simulation, chance.choice(WRITE_ELECTIONS))
        disks.slow_down(*simulation.machines.values())
        disks.watch(disks.fail_over(restarts=chance.random() < 0.5))
        disks.mend()


class SlowDisks:
    """Slows disks down to `write_elections` election timeouts per write, and checks elections and transfers on them."""

    def __init__(self, simulation: Simulation, write_elections: float) -> None:
        self._simulation = simulation
        self._write_s = write_elections * ELECTION_MS / 1000

    def slow_down(self, *machines: Machine) -> None:
        self._simulation.world.note(f"a write takes {self._write_s:g} s at {[each.number for each in machines]}")
        self._simulation.reached["all disks slow"] += 1
        self._simulation.is_quiet = False
        for machine in machines:
            machine.disk.write_s = self._write_s

    def fail_over(self, restarts: bool) -> Machine:
        """Kill the leader and return its successor. The old leader always restarts if there are only two voters."""
        old = self._simulation.leader()
        assert old is not None
        old.end()
        if restarts or len(old.replica.configuration.voters) < 3:
            old.start()
        return self.elected()

    def elected(self) -> Machine:
        self._simulation.let_pass(ELECTION_WRITES * self._write_s, until=self._winner)
        leader = self._winner()
        require(
            leader is not None, "progress on slow disks", f"no leader within {ELECTION_WRITES} writes of the slow disks"
        )
        assert leader is not None
        return leader

    def _winner(self) -> Machine | None:
        """The election goes on while a rival of the leader is a candidate for a later term."""
        leader = self._simulation.leader()
        terms = [each.replica.term for each in self._simulation.machines.values() if each.has_joined]
        return leader if leader and leader.replica.term == max(terms) else None

    def watch(self, leader: Machine) -> None:
        """Check that the leader commits client writes and stays, unless another voter has a higher priority."""
        simulation = self._simulation
        term, zxid = leader.replica.term, leader.tree.zxid
        simulation.let_pass(WATCHED_WRITES * self._write_s, until=lambda: not leader.leads)
        if not leader.leads and simulation.features.sick.is_outranked(leader):
            self.watch(self.elected())
            return
        require(
            leader.leads and leader.replica.term == term,
            "progress on slow disks",
            "the leader does not stay on slow disks",
        )
        require(leader.tree.zxid > zxid + 1, "progress on slow disks", "no write is committed on slow disks")

    def transfer(self, leader: Machine, target: Machine) -> None:
        """Check that a single request transfers the leadership to `target`."""
        leader.run(partial(leader.replica.transfer_leadership, target.number))
        self._simulation.let_pass(ELECTION_WRITES * self._write_s, until=lambda: target.leads)
        require(target.leads, "progress on slow disks", "a transfer of the leadership fails on slow disks")

    def mend(self) -> None:
        simulation = self._simulation
        simulation.features.sick.note_slow_writes()
        simulation.disk_faults.mend()
        for machine in simulation.machines.values():
            if machine.cluster is simulation.clusters.current and not machine.is_former_member:
                machine.start()
        simulation._await("leader after the slow disks", simulation._has_leader)
        simulation._await("equal members after the slow disks", simulation._settles)
