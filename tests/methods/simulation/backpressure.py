"""Tests backpressure: writes must be held back when a member's backlog, the log after its checkpoint, is too large.

Some runs have a small backlog limit, and end with a flood of writes while checkpoints fail. The checks:

- backlog is counted: the backlog size that a member reports equals that of the entries on its disk
- backlog is bounded: during the flood, no backlog grows by more than the limit plus the writes in flight

An entry counts as backlog once it is synced. So a member with a slow disk may accept more than the limit before its
backlog reaches it. Raft's flow control bounds that excess, and is not scaled down here, so the check allows for it.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from tests.methods.simulation import calls
from tests.methods.simulation.tenants import has_rates
from tests.zab_raft.core.history import require
from znoded.zab_raft.core.messages import size_bytes
from znoded.zab_raft.storage.options import BACKLOG_CHECKPOINTS, StorageOptions

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

ODDS = 0.25
FAILING_ODDS = 0.5
WRITE_EVERY_S = 0.3
LIMIT_BYTES = 6_000
UNSTORED_LIMIT_BYTES = 4 * LIMIT_BYTES
#: What is accepted until a member has heard of the backpressure, and the session commands of all members.
IN_FLIGHT_BYTES = 2 * LIMIT_BYTES
#: Without backpressure, the flood writes about twice the bound.
FLOOD_VALUE_BYTES = 500
FLOOD_EVERY_S = 0.05
FLOOD_S = 3.0


def has_backpressure(seed: int) -> bool:
    return random.Random(f"{seed} backpressure").random() < ODDS


def _accepted_bytes(machine: Machine) -> int:
    """Return the size of the member's backlog plus the entries that it has accepted but not yet synced."""
    running = machine.replica._running
    return machine.replica.backlog_bytes + (size_bytes(running.node.raft.log.unstable.entries) if running else 0)


class Backpressure:
    """In some runs, scales the backlog limit down, sends large writes, and checks the members' backlogs."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} flood")
        self.is_on = simulation.settings_may_differ and has_backpressure(simulation.seed)

    def scaled(self, options: StorageOptions) -> StorageOptions:
        if not self.is_on:
            return options
        checkpoint_bytes = LIMIT_BYTES // BACKLOG_CHECKPOINTS
        return replace(
            options,
            checkpoint_bytes=checkpoint_bytes,
            min_backlog_limit_bytes=LIMIT_BYTES,
            unstored_limit_bytes=UNSTORED_LIMIT_BYTES,
        )

    def start(self) -> None:
        """During the random faults, send large writes. The checkpoints of some members fail from the start."""
        simulation = self._simulation
        if not self.is_on:
            return
        for machine in simulation._running():
            if self._chance.random() < FAILING_ODDS:
                simulation.features.catch_up.fail(machine)
        self._write_now_and_then()

    def _write_now_and_then(self) -> None:
        if not self._simulation.is_calm:
            self._write(LIMIT_BYTES // 4)
            self._simulation.world.at(self._chance.expovariate(1 / WRITE_EVERY_S), "writes", self._write_now_and_then)

    def _write(self, value_bytes: int) -> None:
        if client := self._writer():
            client._ask(calls.set_data(b"/burst", client._value().ljust(value_bytes)))

    def _writer(self):
        return next((each for each in self._simulation.clients if each._is_open), None)

    def _held_bytes(self) -> int:
        """Return the bytes queued behind a request that a tenant's rate limit delays. They will be proposed at once."""
        client = self._writer()
        return len(client.line.connection.buffered or b"") if client and has_rates(self._simulation.seed) else 0

    def look(self, machine: Machine) -> None:
        """Count whether this member applies backpressure during the faults. Called when its Raft state changes."""
        if self.is_on and not self._simulation.is_calm:
            self._count(machine, " amid other trouble")

    def _count(self, machine: Machine, when: str = "") -> None:
        reached, replica = self._simulation.reached, machine.replica
        if replica._running.proposals.throttle.count:
            reached["write held back" + when] += 1
        if replica._running.backpressure.refuses_entries:
            reached["entries refused" + when] += 1

    def finish(self) -> None:
        """After the random faults, flood the cluster while some checkpoints fail, then wait for it to recover."""
        simulation, catch_up = self._simulation, self._simulation.features.catch_up
        leader = simulation.leader()
        if not self.is_on or leader is None:
            return
        chance = self._chance
        running = simulation._running()
        failing = chance.sample(running, chance.choice((1, chance.randint(1, len(running)))))
        for machine in failing:
            catch_up.fail(machine)
        self.flood(FLOOD_S)
        catch_up.mend()
        simulation._await("leader after the flood", simulation._has_leader)
        simulation._await("equal members after the flood", simulation._settles)

    def flood(self, lasts_s: float, check: Callable[[], object] = lambda: None) -> None:
        """Have one client write at a fixed rate. After each write, check every member's backlog and call `check`."""
        simulation = self._simulation
        simulation.is_quiet = False
        allowed_bytes = {each: max(LIMIT_BYTES, _accepted_bytes(each)) for each in simulation._running()}
        held_bytes = 0
        for _ in range(round(lasts_s / FLOOD_EVERY_S)):
            held_bytes = max(held_bytes, self._held_bytes())
            self._write(FLOOD_VALUE_BYTES)
            simulation.let_pass(FLOOD_EVERY_S)
            for machine in allowed_bytes:
                if machine.is_in_cluster:
                    if machine.replica.backlog_bytes < LIMIT_BYTES:
                        allowed_bytes[machine] = max(allowed_bytes[machine], _accepted_bytes(machine))
                    self._check(machine, allowed_bytes[machine] + IN_FLIGHT_BYTES + held_bytes)
            check()

    def _check(self, machine: Machine, bound_bytes: int) -> None:
        self._count(machine)
        replica, stored = machine.replica, machine.replica._running.node.raft.log.stored
        if replica._running.log.queue.is_installing:
            return
        disk, counted = machine.voter.disk, replica.backlog_bytes
        found = size_bytes([each for each in disk.entries if stored.snapshot.index < each.index <= stored.last_index])
        if disk.snapshot.index == stored.snapshot.index and replica._running.log.queue.began_s is None:
            require(
                counted == found,
                "backlog is counted",
                f"member {machine.number} counts {counted} bytes and has {found}",
            )
        require(
            found <= bound_bytes,
            "backlog is bounded",
            f"member {machine.number} has {found} bytes after its checkpoint",
        )
