"""A raft id belongs to one data directory, and every member knows which."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.zab_raft.replica.changes import change, voters, with_learner
from tests.zab_raft.replica.faults import exclude, flip_in_checkpoint, refusal, upgrade_without, wipe
from tests.zab_raft.replica.harness import Cell, TestMember
from tests.zab_raft.replica.startup.seeds import Backups, seeded, stop_waiting
from znoded.common.feature_level import CURRENT, Level
from znoded.zab_raft.core.conf_change import ChangeKind, ConfChange
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.join import LEARNERS_S, LISTEN_S


def recorded(at: TestMember) -> dict[int, str]:
    return {each.number: each.incarnation for each in at.replica.members()}


def actual(cell: Cell) -> dict[int, str]:
    return {number: each.replica.directory.meta.incarnation for number, each in cell.members.items()}


def start_voters(cell: Cell) -> None:
    started = [cell[number].start() for number in sorted(cell.table.voters)]
    cell.run_until(lambda: any(each.replica.leads for each in started), LEARNERS_S + 5)


def test_founders_and_later_members_are_recorded_everywhere_and_across_restarts(quick_path: Path) -> None:
    cell = Cell(quick_path, level=Level.SAFETY).start()
    assert recorded(cell[3]) == actual(cell)
    change(cell, 1, "1", "2", "3", "4")
    cell.run(0.1)
    cell.network.cuts = {(4, 1), (4, 2), (2, 4)}  # member 3 passes its request on, and it never meets member 2
    cell.join(4)
    cell.run_until(lambda: cell[4].started.called)
    cell.network.cuts.remove((4, 1))
    cell.run_until(lambda: voters(cell, 4) == {1, 2, 3, 4})
    cell.checkpoint(2)
    cell[2].kill()
    cell[2].start()
    assert all(recorded(each) == actual(cell) for each in cell.running)
    assert cell[4].replica._startup.peers.incarnations.has(2, cell[2].replica.directory.identity.incarnation)


def test_a_wiped_member_is_refused_by_members_that_never_met_it_until_it_is_replaced(quick_path: Path) -> None:
    cell = Cell(quick_path, level=Level.SAFETY).start()
    wipe(cell[3])
    change(cell, 1, "1", "2", "3", "4", "5")
    cell.join(4)
    cell.join(5)
    cell.run_until(lambda: all(each.started.called and len(voters(cell, each.number)) == 5 for each in cell.running))
    cell[1].kill()
    cell[2].kill()
    cell[3].start()
    cell.run(3)
    assert not cell[3].started.called
    assert not any(each.replica.has_leader for each in cell.running)
    cell[1].start()
    change(cell, 1, "1", "2", "4", "5")
    change(cell, 1, "1", "2", "3", "4", "5")
    cell.run_until(lambda: voters(cell) == {1, 2, 4, 5, 6})


def test_an_upgrade_records_the_directories_that_were_seen_and_gives_no_voters_id_away(quick_path: Path) -> None:
    cell = Cell(quick_path).start()
    cell.run(0.3)
    assert not any(recorded(cell[1]).values())
    seen = {**actual(cell), 3: ""}
    upgrade_without(cell, 3)
    cell.run_until(lambda: recorded(cell[2]) == seen)
    cell[3].start()
    cell.run(1)
    assert (cell[3].started.called, recorded(cell[1])[3]) == (False, "")


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("at_voter", "at_learner", "joins"),
    [(None, None, True), (None, "old", False), ("old", "new", False), ("new", "old", True), ("new", "new", True)],
)
def test_a_learner_that_missed_the_founding_keeps_a_newer_seed(
    quick_path: Path, at_voter: str | None, at_learner: str | None, joins: bool
) -> None:
    backups = Backups(quick_path)
    seeds = {number: getattr(backups, name) for number, name in ((1, at_voter), (3, at_learner)) if name}
    cell = with_learner(seeded(quick_path / "cell", seeds), 3)
    start_voters(cell)
    cell[3].start()
    cell.run(1)
    assert cell[3].started.called == joins
    assert (cell[3].directory / "unused-seed-1").exists() == (joins and 3 in seeds)
    if not joins:
        stop_waiting(cell[3])
        shutil.rmtree(cell[3].directory)
        cell[3].start()
        cell.run_until(lambda: cell[3].started.called)


@pytest.mark.parametrize("has_met_cluster", [True, False])
def test_a_backup_that_has_met_a_cluster_does_not_run_standalone(quick_path, has_met_cluster):
    cell = seeded(quick_path / "cell", {1: Backups(quick_path).new})
    cell[1].start()
    if has_met_cluster:
        cell[1].replica._startup._met_cluster()
    stop_waiting(cell[1])
    cell.membership = Membership()
    errors = cell[1].start().errors
    assert ["belongs to a removed or joining member" in str(each) for each in errors] == [True] * has_met_cluster


def test_the_directory_of_a_removed_member_rejoins_and_never_starts_a_cluster(quick_path: Path) -> None:
    cell = Cell(quick_path / "cell", level=Level.SAFETY).start()
    written = cell.write(1, 2)
    cell.settle()
    cell[1].kill()
    change(cell, 2, "2", "3")
    change(cell, 2, "1", "2", "3")
    exclude(cell[1])

    alone = Cell(quick_path / "cell", members=1)
    alone[1].start()
    alone.run(2 * LISTEN_S)
    assert not alone[1].started.called
    stop_waiting(alone[1])
    alone.membership = Membership()
    assert "belongs to a cluster member" in str(alone[1].start().errors[0])

    cell[1].start()
    cell.run_until(lambda: voters(cell, 2) == {2, 3, 4} and set(written) <= set(cell[1].journal.effects))


def test_a_change_without_bindings_is_encoded_as_older_versions_read_it() -> None:
    bound = ConfChange(ChangeKind.SIMPLE, bindings=((4, b"4" * 16),))
    assert ConfChange.decode(bound.encode()) == bound
    assert ConfChange(ChangeKind.SIMPLE).encode() == bytes(13)


@pytest.mark.parametrize(("level", "joins"), [(Level.BASE, False), (Level.SAFETY, True)])
def test_a_late_voter_joins_beside_a_member_under_repair_only_if_it_is_bound(quick_path, level, joins):
    cell = Cell(quick_path, level=level, log_tail_bytes=0)
    for each in cell.members.values():
        each.start()
    cell.run_until(lambda: cell[1].started.called)
    stop_waiting(cell[2])
    cell.run_until(lambda: cell[3].started.called)
    cell.elect(1)
    cell.write(1, 5, 100)
    cell.run(0.5)
    cell.checkpoint(3)
    cell[3].kill()
    flip_in_checkpoint(cell[3])
    refusal(cell[3])
    cell.network.cuts = {(1, 3), (3, 1)}
    cell[3].start()
    cell[2].start()
    cell.run(1)
    assert cell[2].replica.has_joined == joins
    denied = cell[3].replica._peer_events.welcome(cell[2].replica.directory.identity, None, "")
    assert "member 3 is new or being repaired" in denied.reason
    cell.network.heal()
    if not joins:
        stop_waiting(cell[2])


@pytest.mark.tier("ci")
@pytest.mark.parametrize("is_written", [False, True])
def test_a_seed_yields_only_to_a_cluster_with_a_write(quick_path: Path, is_written: bool) -> None:
    cell = Cell(quick_path / "cell", level=CURRENT, heals=True).start()
    if is_written:
        cell.write(1)
    wipe(cell[3])
    shutil.copytree(Backups(quick_path).new, cell[3].directory, dirs_exist_ok=True)
    cell[3].start()
    cell.run(10)
    assert cell[3].started.called == (cell[3].directory / "unused-seed-1").exists() == is_written


def test_a_directory_that_is_copied_over_another_keeps_its_log(quick_path: Path) -> None:
    source, trial = Cell(quick_path / "source").start(), Cell(quick_path / "trial").start()
    source.write(1)
    trial.write(2)
    for cell in (source, trial):
        cell.settle()
        cell[3].kill()
    trial[3].start().kill()  # its log is now in a later segment than the source's
    shutil.copytree(source[3].directory, trial[3].directory, dirs_exist_ok=True)
    for _ in range(2):
        assert "copied over another" in str(trial[3].start().errors.pop())


def test_a_directory_that_is_copied_over_an_earlier_segment_starts(quick_path: Path) -> None:
    source, trial = Cell(quick_path / "source", 1).start(), Cell(quick_path / "trial", 1).start()
    source.write(1)
    trial.write(1, size_bytes=50)
    source[1].kill()
    source[1].start()  # its log is now in a later segment than the trial's
    for cell in (source, trial):
        cell.run(5)
        cell[1].kill()
    shutil.copytree(source[1].directory, trial[1].directory, dirs_exist_ok=True)
    assert not trial[1].start().errors
