"""Simulates rolling upgrades and rollbacks, and checks that no new format reaches a member of an old version.

An old member runs the current code, limited to the feature level of the last release. In half of these runs it is also
held at level 1, so that the cluster has the data of the first release.

- old members get old formats: a member gets no frame that it does not know, and applies no command above its level
- old releases are locked out: a member gets the entry that raises the level only after its data directory requires
  that level, so that old versions refuse to open it
- level hold: while the operator pins the feature level (`hold_feature_level`), no tree and no data directory is above
  it
"""

from __future__ import annotations

import random
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from tests.methods.simulation.vanishing_files import moved_path
from tests.zab_raft.core.history import require
from znoded.common.feature_level import CURRENT, Level
from znoded.config import Config
from znoded.tree.commands import HEAD, Command
from znoded.tree.options import TreeOptions
from znoded.tree.proposals import new_term
from znoded.tree.tree import Tree
from znoded.zab_raft.core.messages import AppendRequest, Entry, EntryKind
from znoded.zab_raft.errors import FileDamaged
from znoded.zab_raft.peers.wire import FRAME_LEVELS, FrameKind, FrameRecord
from znoded.zab_raft.storage.directory import Meta

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

LAST_RELEASED = Level.RELEASE_0_10
#: The share of runs that begin with old members.
MIXED_ODDS = 0.3
OLD_AT_FIRST_ODDS = 0.8
ROLLBACK_ODDS = 0.25
RESTART_EVERY_S = 0.7
#: The share of the other runs that hold the level. Those of earlier seeds stay as they were when they found something.
HOLD_ODDS = 0.2
FIRST_SEED_WITH_HOLD = 1_798_510_000
HELD_LEVEL = Level.SAFETY
#: The mean time until the operator takes the hold out of the files. A restart then removes it from a member.
HOLD_LASTS_S = 8.0
#: The longest NEW_TERM of level 1.
_OLD_TERM_BYTES = len(new_term(0, 0, bytes(32), TreeOptions()))


class Versions:
    """Decides which version each machine runs, restarts members to change it, and checks what they receive.

    It has its own random generator, so its choices do not shift the other random choices of a seed.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} versions")
        self.are_mixed = self._chance.random() < MIXED_ODDS
        self._is_over = not self.are_mixed
        self._installed: dict[int, int] = {}
        self._old_level = (Level.BASE, LAST_RELEASED)[simulation.seed % 2]
        may_hold = not self.are_mixed and simulation.seed >= FIRST_SEED_WITH_HOLD
        self._holds = may_hold and self._chance.random() < HOLD_ODDS

    def configured(self, config: Config) -> Config:
        """The configuration with which a member would start now."""
        return replace(config, hold_feature_level=HELD_LEVEL) if self._holds else config

    def level_at_start(self, machine: Machine) -> int:
        """What the process supports that starts on the machine now."""
        if machine.number not in self._installed:
            self._installed[machine.number] = self._old_level if self._chance.random() < OLD_AT_FIRST_ODDS else CURRENT
        is_standalone = not self._simulation.operator.files[machine.number]
        if self._is_over or is_standalone or not self._may_be_old(machine):
            self._installed[machine.number] = CURRENT
        return self._installed[machine.number]

    def start(self) -> None:
        """Restart one member after another with another version, until `finish`."""
        if self._holds:
            self._simulation.world.at(self._chance.expovariate(1 / HOLD_LASTS_S), "hold", self._remove_hold)
        if not self._is_over:
            self._simulation.world.at(self._chance.expovariate(1 / RESTART_EVERY_S), "versions", self._restart_one)

    def finish(self) -> None:
        """End the old members and those with a hold; they come back upgraded."""
        self._is_over = True
        self._remove_hold()
        for machine in self._simulation.machines.values():
            if machine.level < CURRENT or (machine.runs and machine.member.config.hold_feature_level):
                machine.end()

    def _remove_hold(self) -> None:
        if self._holds:
            self._simulation.reached["hold removed"] += 1
            for machine in self._simulation.machines.values():
                level = meta.level if (meta := _meta_of(machine)) else Level.BASE
                require(
                    level <= HELD_LEVEL, "level hold", f"the directory of member {machine.number} is above the hold"
                )
        self._holds = False

    def _may_be_old(self, machine: Machine) -> bool:
        return _stored_level(machine) <= self._old_level

    def _restart_one(self) -> None:
        if self._is_over:
            return
        machines = list(self._simulation.machines.values())
        old = [machine for machine in machines if machine.level < CURRENT]
        is_rollback = not old or self._chance.random() < ROLLBACK_ODDS
        machine = self._chance.choice(machines if is_rollback else old)
        if not is_rollback or self._may_be_old(machine):
            self._simulation.reached["rollback" if is_rollback else "upgrade"] += 1
            self._installed[machine.number] = self._old_level if is_rollback else CURRENT
            machine.end()
            machine.start()
        elif machine.has_joined and machine.tree.level == CURRENT:
            self._simulation.reached["level raised under load"] += 1
        self.start()

    def frame_arrives(self, machine: Machine, kind: FrameKind, record: FrameRecord) -> None:
        if FRAME_LEVELS.get(kind, Level.BASE) > machine.peers.levels.supported:
            require(False, "old members get old formats", f"old member {machine.number} got {record}")
        if isinstance(record, AppendRequest) and (level := max(map(_level_of, record.entries), default=0)):
            is_closed = machine.level >= level and _stored_level(machine) >= level
            require(
                is_closed,
                "old releases are locked out",
                f"member {machine.number} got the new level, and an old version can open its log",
            )

    def applied(self, machine: Machine, tree: Tree) -> None:
        require(
            tree.level <= machine.level,
            "old members get old formats",
            f"old member {machine.number} is at level {tree.level}",
        )
        require(not self._holds or tree.level <= HELD_LEVEL, "level hold", f"member {machine.number} is above the hold")

    def have_risen(self) -> bool:
        return all(machine.tree.level == CURRENT for machine in self._simulation.machines.values() if machine.runs)


def _level_of(entry: Entry) -> int:
    """The level that a log entry raises the cluster to, or 0."""
    if entry.kind is not EntryKind.COMMAND or len(entry.data) <= _OLD_TERM_BYTES:
        return 0
    is_term = HEAD.unpack_from(entry.data)[4] == Command.NEW_TERM
    return int.from_bytes(entry.data[_OLD_TERM_BYTES:][:4]) if is_term else 0


def _stored_level(machine: Machine) -> int:
    """The level that the data directory requires. Only the current version replaces a damaged one."""
    if not _meta_path(machine).exists():
        return Level.BASE
    return meta.level if (meta := _meta_of(machine)) else CURRENT


def _meta_path(machine: Machine) -> Path:
    """Return where the member's meta file is, also while a fault has moved its directory."""
    return (machine.path if machine.path.exists() else moved_path(machine.path)) / "meta"


def _meta_of(machine: Machine) -> Meta | None:
    path = _meta_path(machine)
    try:
        return Meta.decode(path.read_bytes(), str(path))
    except (FileDamaged, FileNotFoundError):
        return None
