"""A directory without a vote or a client's write belongs to nobody."""

from __future__ import annotations

import shutil
from itertools import count
from pathlib import Path

import pytest

from tests.zab_raft.members import JournalMember, commands_in
from tests.zab_raft.replica.faults import refusal
from tests.zab_raft.replica.harness import Cell
from tests.zab_raft.replica.startup.seeds import Backups, end, seeded, stop_waiting
from znoded.zab_raft.causes import Cause, cause_of
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.peers.identity import NO_CLUSTER, Identity
from znoded.zab_raft.storage.directory import DataDirectory, read_meta
from znoded.zab_raft.storage.files import Files


def waited(path: Path) -> Path:
    stop_waiting(member := Cell(path)[1].start())
    return member.directory


def ran_standalone(path: Path) -> Path:
    JournalMember(path).start().stop()
    return path


def ran_in_cluster(path: Path, members: int = 1, writes: int = 0) -> Path:
    cell = Cell(path, members).start()
    cell.write(1, writes)
    end(cell)
    return cell[1].directory


def writes_in(path):
    return [each for each in commands_in(path) if not each.startswith(b"term")]


each_unused = pytest.mark.parametrize("first_start", [waited, ran_standalone, ran_in_cluster])


@each_unused
def test_unused_directories_of_member_1_form_a_cluster(quick_path, first_start):
    cell = seeded(quick_path / "cluster", dict.fromkeys((1, 2, 3), first_start(quick_path / "first"))).start()
    assert cell[1].replica.membership == cell.membership
    cell.write(3)
    assert len({each.replica.directory.meta.incarnation for each in cell.running}) == 3


@each_unused
def test_an_unused_directory_runs_standalone_under_any_number_and_keeps_its_writes(quick_path, first_start):
    path = first_start(quick_path / "first")
    member = JournalMember(path, member=7).start()
    member.write(b"kept")
    member.stop()
    assert writes_in(path) == [b"kept"]


def test_an_unused_server_does_not_outrank_a_seed(quick_path):
    backups = Backups(quick_path)
    for _ in range(12):
        unused = ran_standalone(quick_path / "unused")
    cell = seeded(quick_path / "cluster", {1: unused, 2: backups.old})
    for member in cell.members.values():
        member.start()
    cell.run_until(lambda: set(backups.in_old) <= set(cell[1].journal.effects))


@pytest.mark.parametrize("first_start", [ran_standalone, ran_in_cluster])
def test_the_unused_directory_with_the_highest_zxid_bootstraps(quick_path, first_start):
    for _ in range(3):
        longer = ran_in_cluster(quick_path / "longer")
    cell = seeded(quick_path / "cluster", {1: first_start(quick_path / "first"), 3: longer}).start(leader=3)
    cell.write(1)
    assert sum(each.startswith(b"term") for each in cell[1].journal.effects) > 3
    assert [number for number in (1, 2, 3) if (cell[number].directory / "unused-seed-1").exists()] == [1]


def test_a_directory_stays_unused_through_several_wrong_starts(quick_path):
    ran_standalone(Cell(quick_path / "first", 1)[1].directory)
    seeded(quick_path / "cluster", {2: ran_in_cluster(quick_path / "first")}).start(leader=2).write(2)


@pytest.mark.parametrize(("members", "writes"), [(3, 0), (1, 1)])
@pytest.mark.parametrize("has_standing", [True, False])
def test_a_vote_or_a_write_keeps_the_refusals(quick_path, members, writes, has_standing):
    path = ran_in_cluster(quick_path / "first", members, writes)
    if not has_standing:
        (path / "standing").unlink()
    before = read_meta(str(path))
    message = refusal(seeded(quick_path / "cluster", {2: path})[2])
    assert "belongs to member 1, not to member 2; set member = 1 or, with a zoo.cfg, write 1 to myid" in message
    with pytest.raises(DirectoryError, match="belongs to a cluster member"):
        JournalMember(path).start()
    assert read_meta(str(path)) == before


def test_a_member_that_met_a_cluster_remembers_that_under_another_number(quick_path):
    member = Cell(quick_path / "first")[1].start()
    member.replica._startup._met_cluster()
    stop_waiting(member)
    renumbered = seeded(quick_path / "cluster", {2: member.directory})[2].start()
    assert renumbered.replica.directory.meta.member == 2
    assert renumbered.replica._startup.facts.has_standing
    stop_waiting(renumbered)
    with pytest.raises(DirectoryError, match="removed or joining member"):
        JournalMember(member.directory).start()


def test_a_sole_member_says_that_it_is_unused_until_the_first_write(quick_path):
    cell, other = Cell(quick_path, 1).start(), Identity(NO_CLUSTER, 2, 0, bytes(16))
    welcome = cell[1].replica._running.members.welcome
    assert cause_of(welcome(other, None, "").reason) is Cause.UNUSED
    cell.write(1)
    assert welcome(other, None, "") is None


def test_a_log_directory_without_a_log_serves_the_next_data_directory(quick_path):
    for member in (1, 3):
        DataDirectory(str(quick_path / "data"), member, log_dir=str(quick_path / "disk")).close()
        shutil.rmtree(quick_path / "data")


class Killed(Exception):
    pass


class DyingFiles(Files):
    def __init__(self, steps: int) -> None:
        super().__init__()
        self.steps = steps

    def _step(self) -> None:
        self.steps -= 1
        if self.steps < 0:
            raise Killed

    def remove(self, path):
        if Path(path).exists():
            self._step()
        super().remove(path)

    def replace(self, path, content):
        self._step()
        if b"initialised 1" in content and b"seed" not in content:  # the directory changes hands
            self.steps = 1000
        super().replace(path, content)


@pytest.mark.tier("ci")
def test_a_kill_at_any_step_leaves_the_directory_unused(quick_path):
    first = ran_in_cluster(quick_path / "first")
    for steps in count():
        path = shutil.copytree(first, quick_path / f"killed-{steps}")
        try:
            JournalMember(path, DyingFiles(steps)).start().stop()
            break
        except Killed:
            end(seeded(quick_path / f"new-{steps}", {1: path, 2: path}).start())
            assert writes_in(path) == []
    assert steps >= 5
