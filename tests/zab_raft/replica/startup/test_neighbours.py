"""No empty tree begins directly above or below a real one."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.zab_raft.members import JournalMember, commands_in
from tests.zab_raft.replica.faults import wipe
from tests.zab_raft.replica.harness import Cell
from tests.zab_raft.replica.startup.seeds import Backups, stop_waiting
from znoded.common.feature_level import CURRENT
from znoded.zab_raft.errors import DirectoryError

both_ways = pytest.mark.parametrize(("own", "other"), [("a", "a/data"), ("a/data", "a")])


def write_to(path: Path) -> Path:
    member = JournalMember(path).start()
    member.write(b"kept")
    member.stop()
    return path


@both_ways
@pytest.mark.parametrize("ran_before", [False, True])
def test_an_empty_server_is_refused_every_time_and_the_real_one_opens(quick_path, own, other, ran_before):
    if ran_before:
        commands_in(quick_path / own)
    write_to(quick_path / other)
    for _ in range(2):
        with pytest.raises(DirectoryError, match=f"{quick_path / other} is a data directory.* set data_dir"):
            commands_in(quick_path / own)
    assert commands_in(quick_path / other) == [b"kept"]


def test_used_directories_open_within_each_other(quick_path):
    outer = write_to(quick_path / "a")
    inner = write_to(quick_path / "b").rename(outer / "data")
    assert commands_in(outer) == commands_in(inner) == [b"kept"]


@pytest.mark.parametrize("name", ["unused-seed-1", "data.backup-1f", "replaced/first", "znoded/data", "../sibling"])
def test_own_copies_and_siblings_are_no_obstacle(quick_path, name):
    write_to(quick_path / "a" / name)
    assert commands_in(quick_path / "a") == []


def test_unreadable_neighbours_are_no_obstacle(quick_path):
    (quick_path / "a/other/meta").mkdir(parents=True)
    (quick_path / "a/loop").symlink_to("loop")
    (quick_path / "a/self").symlink_to(".")
    (quick_path / "meta").write_text("of another program")
    assert commands_in(quick_path / "a") == commands_in(quick_path / "a") == []


@pytest.mark.parametrize("number", [1, 3])
def test_a_seed_below_any_member_prevents_an_empty_cluster(quick_path, number):
    cell = Cell(quick_path / "cluster")
    shutil.copytree(Backups(quick_path).new, cell[number].directory / "data")
    for _ in range(2):
        members = [each.start() for each in cell.members.values()]
        with pytest.raises(AssertionError):
            cell.run(2)
        assert "data is a data directory" in str(cell[number].errors.pop())
        cell.run(2)
        assert not any(each.replica.has_joined for each in members)
        for each in members:
            stop_waiting(each)


def test_a_wiped_member_joins_its_cluster_above_its_old_files(quick_path):
    cell = Cell(quick_path, level=CURRENT, heals=True).start()
    (written,) = cell.write(3)
    old = shutil.copytree(cell[3].directory, quick_path / "old")
    wipe(cell[3])
    shutil.copytree(old, cell[3].directory / "old")
    cell[3].start()
    cell.run_until(lambda: written in cell[3].journal.effects)
