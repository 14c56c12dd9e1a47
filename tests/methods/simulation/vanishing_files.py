"""Removes, truncates or moves the files of running members, at the end of some runs, while the clients work.

The checks:

- no write into lost files: while the voters with files are no quorum, every write is refused
- sessions outlive lost files: a client whose connection breaks meanwhile gets its session
- acknowledged entries are durable: each member loses power as soon as its alarm ends, and must start with all it stored
"""

from __future__ import annotations

import os
import random
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING
from unittest.mock import Mock

from tests.zab_raft.core.history import require
from znoded.jute.ops import Op
from znoded.member.volume_watch import VolumeWatch

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

ODDS = 0.3
#: Time for a check of the files, a report to the other members, and a proxy's heartbeat.
NOTICE_S = 0.9
#: How long a moved directory stays away.
AWAY_S = 3.0
#: Every loss must have ended by then.
OVER_S = 20.0


def truncate_log(path: Path) -> None:
    for each in filter(Path.is_file, (path / "log").iterdir()):
        os.truncate(each, 0)


def remove_log(path: Path) -> None:
    for each in filter(Path.is_file, (path / "log").iterdir()):
        each.unlink()


def truncate_checkpoint(path: Path) -> None:
    for each in (path / "state").glob("*.mdb"):
        os.truncate(each, 0)


def move(path: Path) -> None:
    path.rename(moved_path(path))


def moved_path(path: Path) -> Path:
    return path.with_name(f"{path.name}-moved")


FAULTS = (truncate_log, remove_log, truncate_checkpoint, move)


class VanishingFiles:
    """Strikes the files of some members of a calm cluster, and waits until each has them again."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} vanishing files")

    def finish(self) -> None:
        chance = self._chance
        if chance.random() < ODDS:
            running = self._simulation._running()
            self.strike(chance.choice(FAULTS), chance.sample(running, chance.randint(1, len(running))))

    def strike(self, fault: Callable[[Path], None], machines: list[Machine]) -> None:
        simulation, world = self._simulation, self._simulation.world
        world.note(f"{fault.__name__} at {[each.number for each in machines]}")
        simulation.reached["files vanish"] += 1
        simulation.is_quiet = False
        for machine in machines:
            fault(machine.path)
            machine.run(VolumeWatch(machine.replica, machine.disk.files, Mock(), machine.member.reactor, 1.0).start)
        began_s, first_call = world.now_s, len(simulation.calls)
        lost = set(machines)

        def watch(lasts_s: float) -> None:
            """Let time pass until a member says that its files are back."""
            simulation.let_pass(lasts_s, until=lambda: not all(each.replica.lost_files for each in lost))
            if self._are_needed(lost):
                self._check_refused(first_call, began_s + NOTICE_S)

        simulation.let_pass(NOTICE_S)
        if fault is move:
            self._use_a_session()
            watch(AWAY_S)
            for machine in machines:
                require(machine.replica.lost_files, "no write into lost files", f"{machine.number} raises no alarm")
                moved_path(machine.path).rename(machine.path)
            began_s = float("inf")
        deadline_s = world.now_s + OVER_S
        while lost:
            require(world.now_s < deadline_s, "liveness", f"{[each.number for each in lost]} lack their files for good")
            watch(0.1)
            for machine in machines:
                if machine in lost and not machine.replica.lost_files:
                    lost.remove(machine)
                    machine.end(is_heard=False)
                    machine.start()
        simulation._await("leader after the loss of files", simulation._has_leader)
        simulation._await("equal members after the loss of files", simulation._settles)

    def _are_needed(self, machines: set[Machine]) -> bool:
        configuration = next(iter(machines)).replica.configuration
        return not configuration.is_quorum(configuration.all_voters - {each.last_voter.id for each in machines})

    def _check_refused(self, first_call: int, since_s: float) -> None:
        for call in self._simulation.calls[first_call:]:
            if call.is_write and call.op not in (Op.CLOSE_SESSION, Op.RECONFIG) and call.ended is not None:
                is_late = call.began_s > since_s
                require(not (is_late and call.is_done), "no write into lost files", f"{call} is acknowledged")
                self._simulation.reached["write refused for lost files"] += is_late

    def _use_a_session(self) -> None:
        simulation = self._simulation
        client = self._chance.choice(simulation.clients)
        attaches = simulation.reached["attach"]
        if client.line is not None:
            client.line.break_off()
        simulation.let_pass(AWAY_S, until=lambda: simulation.reached["attach"] > attaches)
        require(simulation.reached["attach"] > attaches, "sessions outlive lost files", "no client gets its session")
