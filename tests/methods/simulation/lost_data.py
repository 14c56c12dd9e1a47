"""Destroys the data of one member at a time, and expects each to rejoin without an operator.

As under an orchestrator, a member is hit only while all the others have their role. A member that has lost its log or
its `meta` file is "excluded": it has to rejoin the cluster under a new raft id. The check:

- excluded files are kept: an excluded member's files stay in place until it has rejoined, and are then moved to
  `replaced/`, not deleted
"""

from __future__ import annotations

import random
import shutil
from pathlib import Path
from typing import TYPE_CHECKING

from tests.zab_raft.core.history import require
from tests.zab_raft.damage import flip_byte
from znoded.common.feature_level import Level

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

#: The share of runs with such faults, among those in which nothing else destroys data or resizes the cluster.
ODDS = 0.7
PAUSE_S = 0.6


class LostData:
    """At random times, wipes or replaces a machine, unmounts its volume, deletes its log or corrupts `meta`."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} lost data")
        #: The checkpoint file, by its inode, of each machine that has to rejoin with its files in place.
        self._kept: dict[Machine, int] = {}
        self._unmounted: tuple[Machine, Path] | None = None

    def start(self) -> None:
        simulation = self._simulation
        trouble = simulation.trouble
        is_alone = simulation.may_have_operations and not (
            simulation.operator.is_wanted or trouble.change or trouble.flip
        )
        if is_alone and trouble.members >= 3 and self._chance.random() < ODDS:
            self._strike_later()

    def _strike_later(self) -> None:
        self._simulation.world.at(self._chance.expovariate(1 / PAUSE_S), "loses data", self._strike)

    def _strike(self) -> None:
        simulation = self._simulation
        if simulation.is_calm:
            return
        self._strike_later()
        self.check()
        others = list(simulation.machines.values())
        machine = self._unmounted[0] if self._unmounted else self._chance.choice(others)
        others.remove(machine)
        if all(map(has_role, others)):
            faults = (self.wipe, self.replace_machine, self.unmount, self.lose_log, self.damage_meta)
            (self.mount if self._unmounted else self._chance.choice(faults))(machine)

    def wipe(self, machine: Machine) -> None:
        self._end(machine, "wipe without an operator")
        machine.wipe()
        machine.start()

    def replace_machine(self, machine: Machine) -> None:
        """An empty machine with its number starts at a new address."""
        self._end(machine, "dead machine")
        machine.wipe()
        self._simulation.features.addresses.relocate(machine.number)
        machine.start()

    def unmount(self, machine: Machine) -> None:
        """It starts on the empty mount point."""
        if machine.has_its_data:
            self._end(machine, "volume unmounted")
            machine.lose_data()
            self._unmounted = machine, machine.path.rename(machine.path.with_name("unmounted"))
            machine.start()

    def mount(self, machine: Machine) -> None:
        """The volume hides what the member has stored meanwhile. Its old raft id may still be in the cluster."""
        assert self._unmounted is not None
        self._end(machine, "volume returns")
        machine.wipe()
        self._unmounted[1].rename(machine.path)
        self._unmounted = None
        machine.start()

    def lose_log(self, machine: Machine) -> None:
        if machine.has_its_data:
            self._end(machine, "log lost")
            shutil.rmtree(machine.path / "log")
            self._start_excluded(machine)

    def damage_meta(self, machine: Machine) -> None:
        if machine.has_its_data:
            self._end(machine, "meta damaged")
            flip_byte(machine.path / "meta", 40)
            self._start_excluded(machine)

    def check(self) -> None:
        for machine, inode in list(self._kept.items()):
            places = ["state"] if machine.cluster is None else ["replaced/first/state", "replaced/latest/state"]
            files = [machine.path / place / "data.mdb" for place in places]
            is_kept = any(each.exists() and each.stat().st_ino == inode for each in files)
            require(
                is_kept, "excluded files are kept", f"the old checkpoint of member {machine.number} is not in {places}"
            )

    def forget(self, machine: Machine) -> None:
        """Stop checking the old files of a machine whose directory is about to be replaced."""
        self._kept.pop(machine, None)

    def _end(self, machine: Machine, what: str) -> None:
        self._simulation.world.note(f"{machine.number}: {what}")
        self._simulation.reached[what] += 1
        self.forget(machine)
        machine.end(is_heard=self._chance.random() < 0.7)

    def _start_excluded(self, machine: Machine) -> None:
        machine.lose_data()
        self._kept[machine] = (machine.path / "state" / "data.mdb").stat().st_ino
        machine.start()


def has_role(machine: Machine) -> bool:
    """Return whether the member runs in the current cluster with its data and its role, at feature level 4 or above.

    Below level 4, a wiped member is refused only by the peers that have met it.
    """
    is_in = machine.is_in_cluster and machine.has_its_data and machine.tree.level >= Level.SAFETY
    return is_in and not machine.replica.lacks_role
