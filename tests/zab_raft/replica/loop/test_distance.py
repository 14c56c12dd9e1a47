"""A leader that is far from its quorum does not wait for commits. A near or overloaded one does."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.zab_raft.replica import network
from tests.zab_raft.replica.harness import STEP_S, Cell
from tests.zab_raft.replica.journal import command
from znoded.zab_raft.replica.loop.distance import SAMPLES
from znoded.zab_raft.replica.loop.group_commit import BUSY_ENTRIES, LARGE_BATCH_COMMANDS

FAR_MS = 30


@pytest.fixture
def cell(quick_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cell:
    """Member 1 leads, `FAR_MS` from the others."""
    cell = Cell(quick_path).start()
    cell.settle()
    set_round_trip(monkeypatch, FAR_MS)
    return cell


def set_round_trip(monkeypatch: pytest.MonkeyPatch, round_trip_ms: int) -> None:
    monkeypatch.setattr(network, "DELAY_S", round_trip_ms / 2000)


def commit_batches(cell: Cell, count: int, fsync_ms: int = 1) -> None:
    """Commit batches that make the leader busy, one after the other. Its own fsync of each takes `fsync_ms`."""
    leader = cell[1]
    for _ in range(count):
        leader.log_thread.held = True
        cell.propose(1, BUSY_ENTRIES)
        cell.run(fsync_ms / 1000)
        leader.log_thread.release()
        cell.run_until(lambda: not leader.replica.outstanding)


def is_write_held(cell: Cell) -> bool:
    """Propose a write at the leader, and return whether it stays out of the log."""
    last_index = cell[1].replica.last_index
    cell.propose(1)
    cell.run(STEP_S)
    return cell[1].replica.last_index == last_index


def waits_for_commit(cell: Cell) -> bool:
    """Return whether a write is held back behind a batch that the leader has stored and not committed."""
    cell.propose(1, BUSY_ENTRIES)
    cell.run(STEP_S)
    is_held = is_write_held(cell)
    cell.run_until(lambda: not cell[1].replica.outstanding)
    return is_held


@pytest.mark.parametrize(
    ("round_trip_ms", "fsync_ms", "waits"),
    [(10, 1, False), (30, 1, False), (30, 6, False), (30, 9, True), (30, 50, True), (4, 2, True)],
)
def test_a_leader_waits_for_commits_unless_they_take_much_longer_than_its_fsync(
    cell: Cell, monkeypatch: pytest.MonkeyPatch, round_trip_ms: int, fsync_ms: int, waits: bool
) -> None:
    set_round_trip(monkeypatch, round_trip_ms)
    commit_batches(cell, SAMPLES, fsync_ms)
    assert waits_for_commit(cell) is waits


@pytest.mark.parametrize(("work_ms", "waits"), [(1, False), (FAR_MS // 2, True)])
def test_a_distant_leader_waits_for_commits_if_it_is_short_of_cpu(cell: Cell, work_ms: int, waits: bool) -> None:
    for _ in range(SAMPLES):
        cell.propose(1, BUSY_ENTRIES)
        cell[1].replica._driver.run_once()
        cell.reactor.rightNow += work_ms / 1000  # other work keeps the reactor from the finished fsync
        cell.run_until(lambda: not cell[1].replica.outstanding)
    assert waits_for_commit(cell) is waits


def test_a_far_leader_collects_writes_during_its_own_fsync(cell: Cell) -> None:
    commit_batches(cell, SAMPLES)
    leader = cell[1].replica
    committed_index = leader.last_index
    cell[1].log_thread.held = True
    cell.propose(1, BUSY_ENTRIES)
    cell.run(STEP_S)
    assert [is_write_held(cell), is_write_held(cell)] == [True, True]
    cell[1].log_thread.release()
    cell.run(STEP_S)
    assert (leader.applied_index, leader.last_index) == (committed_index, committed_index + BUSY_ENTRIES + 2)


def test_a_far_leader_goes_on_while_its_disk_hangs(cell: Cell) -> None:
    commit_batches(cell, SAMPLES)
    cell[1].log_thread.held = True
    assert waits_for_commit(cell)


@pytest.mark.parametrize(("fsync_ms", "waits"), [(1, False), (FAR_MS // 2, True)])
def test_a_far_leader_does_not_wait_for_writers(cell: Cell, fsync_ms: int, waits: bool) -> None:
    commit_batches(cell, SAMPLES, fsync_ms)
    assert cell[1].replica.propose([command(100 + client, 1) for client in range(LARGE_BATCH_COMMANDS)])
    cell.run_until(lambda: not cell[1].replica.outstanding)
    assert is_write_held(cell) is waits


@pytest.mark.parametrize(("stalls", "waits"), [(SAMPLES // 2, False), (SAMPLES // 2 + 1, True)])
def test_the_majority_of_the_last_batches_decides(cell: Cell, stalls: int, waits: bool) -> None:
    commit_batches(cell, 2 * SAMPLES)
    commit_batches(cell, stalls, fsync_ms=FAR_MS)
    assert waits_for_commit(cell) is waits


@pytest.mark.parametrize(("member", "round_trips"), [(1, 1), (2, 2)])
def test_steady_writes_at_a_distance_pay_no_extra_round_trip(cell: Cell, member: int, round_trips: int) -> None:
    commit_batches(cell, 1)
    for step in range(4 * FAR_MS):
        cell.propose(member)
        cell.run(STEP_S)
        assert cell[member].replica.outstanding <= round_trips * FAR_MS + 3, step


def test_a_batch_that_an_election_interrupts_is_not_timed(cell: Cell) -> None:
    cell.network.cut(1)
    cell.propose(1, BUSY_ENTRIES)
    cell.run_until(lambda: cell[2].replica.leads)
    cell.network.heal()
    cell.run_until(lambda: not cell[1].replica.outstanding)
    cell.elect(1)
    cell.settle()
    assert waits_for_commit(cell)
