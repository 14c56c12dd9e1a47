"""Makes checkpoints fail, and checks that a restarted follower catches up under writes even then.

Snapshot transfers run at the speed drawn for the run, which may be slow. The check:

- catch-up: a member that was down eventually applies all that the leader had applied when the member restarted
"""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

import lmdb

from tests.methods.simulation.snapshot_streams import Pace

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

#: The share of runs in which checkpoints fail amid the other trouble, and of those that end with a member's return.
FAILING_ODDS = 0.3
RETURN_ODDS = 0.2
CHANGE_EVERY_S = 1.0


class CatchUp:
    """Makes members' checkpoints fail as on a full disk. The fault survives restarts, and lasts until `mend`.

    Some runs end by stopping a follower, writing without it, and waiting for it to catch up.
    """

    def __init__(self, simulation: Simulation) -> None:
        self.pace = Pace(simulation.seed)
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} checkpoints")
        self._failing: set[Machine] = set()

    def start(self) -> None:
        if self._chance.random() < FAILING_ODDS:
            self._change()

    def _change(self) -> None:
        simulation = self._simulation
        if simulation.is_calm:
            return
        machine = self._chance.choice([*simulation.machines.values(), simulation.leader()])
        if self._chance.random() < 0.2:
            self.mend()
        elif machine and machine.has_joined:
            self.fail(machine, self._chance.choice((0, 0, 1, 2)))
        simulation.world.at(self._chance.expovariate(1 / CHANGE_EVERY_S), "checkpoints", self._change)

    def fail(self, machine: Machine, after_transactions: int = 0) -> None:
        """Make this member's checkpoints fail after `after_transactions` more LMDB commits, possibly mid-checkpoint."""
        store, left = machine.replica._startup.store, [None] * after_transactions

        def commit(*arguments: object) -> None:
            if machine in self._failing and not left:
                self._simulation.reached["failed checkpoint"] += 1
                raise lmdb.DiskError("No space left on device")
            del left[:1]
            type(store)._commit(store, *arguments)

        self._simulation.world.note(f"the checkpoints of {machine.number} fail")
        self._failing.add(machine)
        store._commit = commit

    def restarted(self, machine: Machine) -> None:
        if machine in self._failing:
            self.fail(machine)

    def mend(self) -> None:
        self._failing.clear()

    def finish(self) -> None:
        """In a calm cluster: a follower is away for a while, and the leader's checkpoints may fail meanwhile."""
        simulation, chance = self._simulation, self._chance
        leader = simulation.leader()
        if chance.random() >= RETURN_ODDS or leader is None or len(leader.replica.configuration.voters) < 3:
            return
        follower = chance.choice([each for each in simulation._running() if each is not leader])
        follower.end()
        simulation.is_quiet = False
        for _ in range(2):
            if chance.random() < 0.4 and leader.has_joined:
                self.fail(leader)
            self.write(chance.uniform(0.3, 1.5))
        self.bring_back(follower)
        self.mend()
        simulation._await("leader after the return", simulation._has_leader)
        simulation._await("equal members after the return", simulation._settles)

    def write(self, lasts_s: float) -> None:
        """Let the clients work while all members try to checkpoint often."""
        end_s = self._simulation.world.now_s + lasts_s
        while self._simulation.world.now_s < end_s:
            self._simulation.let_pass(0.25)
            for machine in self._simulation._running():
                machine.run(machine.replica._running.checkpointer.begin)

    def bring_back(self, follower: Machine) -> None:
        """Start the follower and wait until it has caught up. Writes go on, so it needs the log after any snapshot."""
        simulation = self._simulation
        follower.start()

        def has_caught_up() -> bool:
            goal = max(machine.replica.applied_index for machine in simulation._running())
            self.write(0.5)
            simulation._tidy()
            return follower.has_joined and follower.replica.applied_index >= goal

        simulation._await(f"member {follower.number} that has caught up", has_caught_up)
        simulation.reached["caught up"] += 1
