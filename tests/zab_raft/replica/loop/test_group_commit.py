"""A leader gathers proposals while it is busy or expects a crowd; nothing waits for a tick."""

from __future__ import annotations

import itertools
from pathlib import Path

import pytest

from tests.zab_raft.replica.harness import Cell
from tests.zab_raft.replica.journal import change_command, command
from znoded.zab_raft.core.messages import AppendRequest
from znoded.zab_raft.replica.loop import group_commit as gathering
from znoded.zab_raft.replica.loop.group_commit import BUSY_ENTRIES, FULL_BATCH_COMMANDS, LARGE_BATCH_COMMANDS

#: Enough for all that is under way to arrive and be answered.
MOMENT_S = 0.01


def with_uncommitted(path: Path, count: int, batch_delays: bool = True) -> Cell:
    """Member 1 leads, with so many entries that the others' disks hold back. No member ticks any more."""
    cell = Cell(path, batch_delays=batch_delays).start()
    cell.write(1)
    cell.settle()
    for each in cell.running:
        each.replica._running._tick_timer.stop()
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
    assert 2 * MOMENT_S < cell[1].replica.timings.batch_delay.total_s < 5 * MOMENT_S


def test_without_batch_delays_a_busy_leader_does_not_wait(quick_path: Path) -> None:
    cell = with_uncommitted(quick_path, BUSY_ENTRIES, batch_delays=False)
    proposed = [propose(cell, 1), propose(cell, 3)]
    assert batches(cell) == proposed
    assert cell[1].replica.timings.batch_delay.total_s == 0


@pytest.mark.parametrize("uncommitted", [0, 1, BUSY_ENTRIES - 1])
def test_a_leader_that_is_not_busy_does_not_wait(quick_path: Path, uncommitted: int) -> None:
    cell = with_uncommitted(quick_path, uncommitted)
    commands = propose(cell, 1)
    assert batches(cell) == [commands]


@pytest.mark.parametrize(("count", "times"), [(LARGE_BATCH_COMMANDS - 1, 0), (LARGE_BATCH_COMMANDS, 1)])
def test_machines_work_ahead_while_the_disk_has_a_crowds_writes(quick_path: Path, count: int, times: int) -> None:
    cell = with_uncommitted(quick_path, count)
    assert [each.journal.worked_ahead for each in cell.running] == [times] * 3


def test_a_member_that_failed_works_ahead_no_more(quick_path: Path) -> None:
    member = with_uncommitted(quick_path, 0)[1]
    member.replica._driver.failed = True
    member.replica._running._loop._applier.work_ahead()
    assert member.journal.worked_ahead == 0


def test_a_full_batch_does_not_wait(quick_path: Path) -> None:
    cell = with_uncommitted(quick_path, BUSY_ENTRIES)
    gathered = propose(cell, 1, FULL_BATCH_COMMANDS - 1)
    assert batches(cell) == []
    gathered += propose(cell, 1)
    assert batches(cell) == [gathered]


def test_what_goes_ahead_of_reads_does_not_wait_for_gathered_writes(quick_path: Path) -> None:
    cell = with_uncommitted(quick_path, BUSY_ENTRIES)
    propose(cell, 3)
    assert cell[1].replica.propose_ahead_of_reads([b"end 1 "])
    cell.run(MOMENT_S)
    assert batches(cell) == [[b"end 1 "]]


def writes_of(clients: int, writes_each: int = 1) -> list[bytes]:
    """Of clients that have not written before."""
    return [command(100 + client, 1 + write) for client in range(clients) for write in range(writes_each)]


def just_committed(path: Path, monkeypatch: pytest.MonkeyPatch, clients: int, writes_each: int = 1) -> Cell:
    """Member 1 has committed their writes at once. It is patient for a moment for each that it expects."""
    monkeypatch.setattr(gathering, "TIMEOUT_PER_WRITE_S", MOMENT_S)
    cell = with_uncommitted(path, 0)
    cell[1].log_thread.held = True  # its disk is as slow as the others', so it is not far
    assert cell[1].replica.propose(writes_of(clients, writes_each))
    cell.run(MOMENT_S)
    cell.network.sent.clear()
    cell[1].log_thread.release()
    cell[2].log_thread.release()
    cell.run_until(lambda: cell[1].replica.applied_index == cell[1].replica.last_index, MOMENT_S)
    return cell


@pytest.mark.parametrize(
    ("committed", "expected"),
    [
        (LARGE_BATCH_COMMANDS - 1, 1),
        (LARGE_BATCH_COMMANDS, LARGE_BATCH_COMMANDS * 7 // 8),
        (2 * FULL_BATCH_COMMANDS, FULL_BATCH_COMMANDS),
    ],
)
def test_a_leader_waits_until_most_of_a_crowd_is_back(
    quick_path: Path, monkeypatch: pytest.MonkeyPatch, committed: int, expected: int
) -> None:
    cell = just_committed(quick_path, monkeypatch, committed)
    gathered = propose(cell, 1, expected - 1)
    assert batches(cell) == []
    gathered += propose(cell, 2)
    assert batches(cell) == [gathered]


def test_a_burst_of_one_client_is_no_crowd(quick_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cell = just_committed(quick_path, monkeypatch, 1, writes_each=FULL_BATCH_COMMANDS)
    commands = propose(cell, 3)
    assert batches(cell) == [commands]


def test_a_leader_gives_up_on_a_crowd_without_a_tick(quick_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cell = just_committed(quick_path, monkeypatch, LARGE_BATCH_COMMANDS)
    gathered = propose(cell, 1)
    assert batches(cell) == []
    cell.run(LARGE_BATCH_COMMANDS * MOMENT_S)
    assert batches(cell) == [gathered]


def waits_after_a_large_batch(cell: Cell, sequence: int, writers_come: bool) -> bool:
    """Commit a write of each of many clients. Return whether the next write is held back, and end that wait."""
    replica = cell[1].replica
    cell[1].log_thread.held = True  # so it is not far
    assert replica.propose([command(100 + client, sequence) for client in range(LARGE_BATCH_COMMANDS)])
    cell.run(MOMENT_S)
    cell[1].log_thread.release()
    cell.run_until(lambda: not replica.outstanding, MOMENT_S)
    propose(cell, 1)
    is_held = replica.outstanding > 0
    if is_held and writers_come:
        propose(cell, 1, LARGE_BATCH_COMMANDS)
    cell.run_until(lambda: not replica.outstanding, LARGE_BATCH_COMMANDS * MOMENT_S)
    return is_held


def test_a_leader_stops_waiting_for_writers_that_do_not_come(quick_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gathering, "MIN_SUSPENSION_S", 1.0)
    cell = just_committed(quick_path, monkeypatch, LARGE_BATCH_COMMANDS)
    sequences = itertools.count(2)

    def waits_in(seconds: float, writers_come: bool = False) -> bool:
        cell.run(seconds)
        return waits_after_a_large_batch(cell, next(sequences), writers_come)

    assert [waits_in(0.5), waits_in(1)] == [False, True]
    assert [waits_in(1.5), waits_in(0.5, writers_come=True)] == [False, True]  # twice as long after the second timeout
    assert [waits_in(0, writers_come=True), waits_in(0), waits_in(0.5), waits_in(0.5)] == [True, True, False, True]


def test_a_change_behind_a_crowd_does_not_make_the_leader_spin(
    quick_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cell = with_uncommitted(quick_path, 0)
    replica = cell[1].replica
    cell[1].log_thread.held = True  # so it is not far, and waits for the crowd
    assert replica.propose(writes_of(LARGE_BATCH_COMMANDS))
    assert replica.propose_change(change_command(7, cell.next_sequence(7), "1", "2"))
    cell.run(MOMENT_S)
    turn, turns = replica._driver.run_once, itertools.count()

    def counted_turn() -> None:
        assert next(turns) < 100, "it spins"
        turn()

    monkeypatch.setattr(replica._driver, "run_once", counted_turn)
    cell[1].log_thread.release()
    cell[2].log_thread.release()
    cell.run_until(lambda: not replica.outstanding, 2 * MOMENT_S)
