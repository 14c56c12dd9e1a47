"""Backups of a test cluster, and a new cluster that is seeded with them."""

from __future__ import annotations

import shutil
from pathlib import Path

from tests.zab_raft.replica.harness import Cell, TestMember


class Backups:
    """An `old` and a `new` backup of member 2 of a cell that is gone, and the writes in each."""

    def __init__(self, path: Path) -> None:
        self.old, self.new = path / "old", path / "new"
        cell = Cell(path / "gone").start()
        self.in_old = cell.write(2, 3)
        cell.result_of(cell[2].replica.backup(str(self.old)))
        self.in_new = self.in_old + cell.write(2, 3)
        cell.result_of(cell[2].replica.backup(str(self.new)))
        end(cell)


def end(cell: Cell) -> None:
    for member in cell.running:
        member.cut_power()


def seeded(path: Path, seeds: dict[int, Path], members: int = 3) -> Cell:
    cell = Cell(path, members)
    for number, seed in seeds.items():
        shutil.copytree(seed, cell[number].directory)
    return cell


def stop_waiting(member: TestMember) -> None:
    member.started.cancel()
    member.stop()
