"""A busy leader gathers proposals into one batch; nothing else waits, and nothing waits for a tick."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.zab_raft.cell.cell import Cell
from znoded.zab_raft.cell.gathering import BUSY_ENTRIES, FULL_BATCH_COMMANDS
from znoded.zab_raft.core.messages import AppendRequest

#: Enough for all that is under way to arrive and be answered.
MOMENT_S = 0.01


def with_uncommitted(path: Path, count: int) -> Cell:
    """Member 1 leads, with so many entries that the others' disks hold back. No member ticks any more."""
    cell = Cell(path).start()
    cell.write(1)
    cell.settle()
    for each in cell.running:
        each.replica._tick_timer.cancel()
    cell[2].log_thread.held = cell[3].log_thread.held = True
    propose(cell, 1, count)
    cell.network.sent.clear()
    return cell


def propose(cell: Cell, number: int, count: int = 1) -> list[bytes]:
    commands = cell.propose(number, count)
    cell.run(MOMENT_S)
    return commands


def batches(cell: Cell) -> list[list[bytes]]:
    """The commands that member 2 was sent, append by append."""
    appends = [record for _, to, _, record in cell.network.sent if to == 2 and isinstance(record, AppendRequest)]
    return [[entry.data for entry in append.entries] for append in appends if append.entries]


def test_a_busy_leader_makes_one_batch_as_soon_as_the_commit_comes(quick_path: Path) -> None:
    cell = with_uncommitted(quick_path, BUSY_ENTRIES)
    gathered = propose(cell, 1) + propose(cell, 3) + propose(cell, 1)
    assert batches(cell) == []
    committed_index = cell[1].replica.last_index
    cell[2].log_thread.release()
    cell.run_until(lambda: cell[1].replica.applied_index >= committed_index, MOMENT_S)
    assert batches(cell) == [gathered]


@pytest.mark.parametrize("uncommitted", [0, 1, BUSY_ENTRIES - 1])
def test_a_leader_that_is_not_busy_does_not_wait(quick_path: Path, uncommitted: int) -> None:
    cell = with_uncommitted(quick_path, uncommitted)
    commands = propose(cell, 1)
    assert batches(cell) == [commands]


def test_a_full_batch_does_not_wait(quick_path: Path) -> None:
    cell = with_uncommitted(quick_path, BUSY_ENTRIES)
    gathered = propose(cell, 1, FULL_BATCH_COMMANDS - 1)
    assert batches(cell) == []
    gathered += propose(cell, 1)
    assert batches(cell) == [gathered]


def test_what_goes_ahead_of_reads_neither_waits_nor_overtakes(quick_path: Path) -> None:
    cell = with_uncommitted(quick_path, BUSY_ENTRIES)
    gathered = propose(cell, 3)
    assert cell[1].replica.propose_ahead_of_reads([b"end 1 "])
    cell.run(MOMENT_S)
    assert batches(cell) == [gathered, [b"end 1 "]]
