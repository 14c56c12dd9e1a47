"""Faults for the members of a test cluster: lag, a lost disk, a corrupt checkpoint, exclusion."""

from __future__ import annotations

import shutil
from contextlib import closing
from pathlib import Path

from tests.zab_raft.damage import flip_text
from tests.zab_raft.replica.harness import Cell, TestMember
from znoded.common.feature_level import Level
from znoded.zab_raft.errors import Excluded
from znoded.zab_raft.replica.recovery.repair import note_failure
from znoded.zab_raft.storage.directory import DataDirectory


def lag_behind_the_log(cell: Cell, number: int = 3) -> None:
    """Kill the member, and let the others forget what it lacks."""
    cell[number].kill()
    for _ in range(8):
        cell.write(1, 3, size_bytes=9_000)
        for other in (1, 2):
            cell.checkpoint(other)


def newest_segment(member: TestMember) -> Path:
    return max((member.directory / "log").glob("*.log"))


def flip_in_checkpoint(member: TestMember) -> None:
    flip_text(member.directory / "state" / "data.mdb", member.journal.effects[0])


def refusal(member: TestMember) -> str:
    (error,) = member.start().errors
    return str(error)


def exclude(stopped: TestMember) -> None:
    with closing(DataDirectory.existing(str(stopped.directory))) as directory:
        note_failure(directory, Excluded("it was replaced"))


def waits_to_rejoin(member: TestMember) -> bool:
    """It starts as an empty member, which is not let in."""
    member.start()
    member._cell.run(1)
    is_waiting = member.replica.directory.has_old_files and not member.replica.has_joined
    member.kill()
    return is_waiting


def wipe(lost: TestMember) -> None:
    lost.cut_power()
    shutil.rmtree(lost.directory)


def upgrade_without(cell: Cell, number: int) -> None:
    """Wipe a member, and raise the others to `Level.SAFETY` as if they had never seen its data directory."""
    wipe(cell[number])
    cell.level = Level.SAFETY
    for each in cell.running:
        del each._peers.incarnations.known[number]
        each._peers.levels.require(Level.SAFETY)
