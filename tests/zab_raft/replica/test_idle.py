"""An idle replica runs most of its tick once a second, and wakes within a tick when an input changes."""

from collections import Counter

import pytest

from tests.zab_raft.replica.harness import Cell
from znoded.common.feature_level import Level
from znoded.zab_raft.replica.fitness.meter import Meter
from znoded.zab_raft.replica.fitness.report import WINDOW_S

TICK_S = 0.1


@pytest.fixture
def runs(monkeypatch):
    """Counts each member's runs of the jobs, and its samples."""
    runs = Counter()

    def count(name, kind):
        real = getattr(Meter, name)

        def counted(meter, *arguments, **keywords):
            runs[kind, meter._node.id] += 1
            return real(meter, *arguments, **keywords)

        monkeypatch.setattr(Meter, name, counted)

    count("tick", "jobs")
    count("_sample", "samples")
    return runs


@pytest.fixture
def cell(quick_path, runs):
    cell = Cell(quick_path, level=Level.HEALING).start()
    cell.run(2 * WINDOW_S)
    runs.clear()
    return cell


def test_idle_members_run_their_jobs_once_and_take_two_samples_a_second(cell, runs):
    cell.run(4)
    assert [runs["jobs", each] for each in (1, 2, 3)] == [4] * 3
    assert all(7 <= runs["samples", each] <= 9 for each in (1, 2, 3))


def test_an_idle_sole_voter_runs_its_jobs_once_a_second(quick_path, runs):
    cell = Cell(quick_path, members=1).start()
    cell.run(2 * WINDOW_S)
    runs.clear()
    cell.run(4)
    assert runs["jobs", 1] == 4


CHANGES = {
    "write": lambda cell: cell.propose(1),
    "full disk": lambda cell: cell[2].log_thread.on_writable(False),
    "lost files": lambda cell: cell[2].replica.note_files("gone"),
    "little memory": lambda cell: cell[2].replica.note_memory(True),
    "dead follower": lambda cell: cell[3].kill(),
    "dead leader": lambda cell: cell[1].kill(),
    "failed checkpoint": lambda cell: setattr(cell[2].replica._running.checkpointer, "has_failed", True),
}


@pytest.mark.tier("ci")
@pytest.mark.parametrize("change", CHANGES)
def test_a_change_brings_back_the_full_rate_within_a_tick(cell, runs, change):
    CHANGES[change](cell)
    cell.run(10 * TICK_S)
    assert runs["jobs", 2] >= 9
    assert runs["samples", 2] >= 8


def test_the_members_are_idle_again_after_a_write(cell, runs):
    cell.write(2)
    cell.run(WINDOW_S + 1)
    runs.clear()
    cell.run(2)
    assert [runs["jobs", each] for each in (1, 2, 3)] == [2] * 3


@pytest.mark.parametrize("fault", ["absent member", "unwritten entry"])
def test_ticks_are_counted_for_as_long_as_something_is_missing(cell, runs, fault):
    if fault == "absent member":
        cell[3].kill()
    else:
        cell[3].log_thread.held = True
        cell.propose(1)
    cell.run(4 * WINDOW_S)
    runs.clear()
    cell.run(10 * TICK_S)
    assert runs["jobs", 1] == runs["jobs", 2] == 10


def test_one_late_sample_wakes_a_member_but_does_not_make_it_overloaded(cell, runs):
    while not runs["samples", 2]:
        cell.run(TICK_S)
    cell[2].replica._running.meter._timer.delay(0.05)
    runs.clear()
    for _ in range(20):
        cell.run(TICK_S)
        assert not cell[2].replica.is_overloaded
    assert runs["jobs", 2] >= 10
