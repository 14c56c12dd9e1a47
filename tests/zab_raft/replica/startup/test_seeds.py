"""Cells that begin from a seed: a backup, or the directory of a standalone member."""

from __future__ import annotations

import itertools
import shutil
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from tests.zab_raft.replica.harness import Cell
from tests.zab_raft.replica.journal import CellJournal
from tests.zab_raft.replica.startup.seeds import Backups, end, seeded, stop_waiting
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory, Meta, Origin, read_meta
from znoded.zab_raft.storage.files import Files


@pytest.fixture
def backups(quick_path: Path) -> Backups:
    return Backups(quick_path)


def check_forms(cell: Cell, written: list[bytes]) -> None:
    """Started, all members come to have the writes, and take new ones."""
    for member in cell.members.values():
        member.start()
    cell.run_until(lambda: all(set(written) <= set(member.journal.effects) for member in cell.members.values()))
    cell.write(1, 2)
    cell.check()
    assert all(member.replica.directory.meta.seed is None for member in cell.running)


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("holders", "size"), [((1,), 1), ((1,), 3), ((3,), 3), ((1, 2, 3), 3), ((2, 4), 5)])
def test_a_backup_becomes_a_cell_of_any_size(
    backups: Backups, quick_path: Path, holders: tuple[int, ...], size: int
) -> None:
    cell = seeded(quick_path / "cell", dict.fromkeys(holders, backups.new), size)
    check_forms(cell, backups.in_new)
    assert cell.leader.replica.configuration.voters == set(range(1, size + 1))
    end(cell)


def test_the_highest_seed_wins_and_the_other_stays_a_backup(backups: Backups, quick_path: Path) -> None:
    cell = seeded(quick_path / "cell", {1: backups.old, 3: backups.new})
    check_forms(cell, backups.in_new)
    end(cell)
    again = seeded(quick_path / "again", {2: cell[1].directory / "unused-seed-1"})
    check_forms(again, backups.in_old)
    assert backups.in_new[-1] not in again[1].journal.effects
    end(again)


def test_a_backup_of_format_1_is_a_seed(backups: Backups, quick_path: Path) -> None:
    (backups.new / "meta").write_bytes(Meta("ab" * 16, 2, initialised=False, format=1).encode())
    cell = seeded(quick_path / "cell", {1: backups.new, 3: backups.new})
    check_forms(cell, backups.in_new)
    assert any(effect.endswith(b" restore") for effect in cell[2].journal.effects)
    end(cell)


def test_the_members_without_the_state_elect_nobody(backups: Backups, quick_path: Path) -> None:
    cell = seeded(quick_path / "cell", {3: backups.new})
    for member in cell.members.values():
        member.start()
    cell.run_until(lambda: all(member.started.called for member in cell.members.values()))
    assert not cell[1].journal.effects
    cell[3].cut_power()
    cell.run(5)
    assert not any(member.replica.has_leader for member in cell.running)
    cell[3].start()
    cell.run_until(lambda: set(backups.in_new) <= set(cell[1].journal.effects))
    end(cell)


def test_a_seed_never_replaces_the_data_of_a_living_cell(backups: Backups, quick_path: Path) -> None:
    cell = Cell(quick_path / "cell", heals=True).start()
    written = cell.write(1, 1)
    cell.settle()
    cell[3].cut_power()
    shutil.rmtree(cell[3].directory)
    shutil.copytree(backups.new, cell[3].directory)
    cell[1].cut_power()
    cell[2].cut_power()
    cell[3].start()
    cell.run(1)
    assert not cell[3].started.called
    cell[1].start()
    cell[2].start()
    cell.run_until(lambda: all(set(written) <= set(member.journal.effects) for member in cell.running))
    cell.run(1)
    assert not any(set(backups.in_new) & set(member.journal.effects) for member in cell.running)
    end(cell)


def test_a_copy_of_a_seed_never_has_the_incarnation_of_the_member_that_it_became(
    backups: Backups, quick_path: Path
) -> None:
    member = seeded(quick_path / "cell", {1: backups.new})[1]

    def incarnation() -> str:
        stop_waiting(member.start())
        return member.replica.directory.meta.incarnation

    first = incarnation()
    assert incarnation() == first  # a restart is no copy
    shutil.copytree(member.directory.rename(quick_path / "original"), member.directory)
    assert incarnation() != first


def test_a_backup_without_its_checkpoint_does_not_start(backups: Backups, quick_path: Path) -> None:
    shutil.rmtree(backups.new / "state")
    member = seeded(quick_path / "cell", {1: backups.new}, members=1)[1].start()
    assert "the backup was not copied completely" in str(member.errors[0])


def standalone_directory(path: Path) -> tuple[Path, list[bytes]]:
    """That of a standalone member whose last writes are only in its log, and all its writes."""
    cell = Cell(path, members=2)
    cell.membership = Membership()
    cell[2].start()
    cell.run_until(lambda: cell[2].replica.leads)
    written = cell.write(2, 2)
    cell.checkpoint(2)
    written += cell.write(2, 2)
    cell[2].cut_power()
    return cell[2].directory, written


class PowerCut(Exception):
    """Ends a member between two durable steps."""


@pytest.mark.tier("units")
@pytest.mark.parametrize("holders", [(3,), (1, 3)])
def test_a_standalone_member_grows_wherever_the_power_is_cut(
    quick_path: Path, monkeypatch: pytest.MonkeyPatch, holders: tuple[int, ...]
) -> None:
    """Member 3 bootstraps the cell if it alone has the directory; otherwise it sets its own aside."""
    directory, written = standalone_directory(quick_path / "alone")
    for steps in itertools.count():
        cell = seeded(quick_path / f"cell-{steps}", dict.fromkeys(holders, directory))
        with monkeypatch.context() as patch:
            cut_power_after(patch, steps, cell[3].directory)
            for member in cell.members.values():
                member.start()
            with suppress(AssertionError):
                cell.run(0.5)
        if not cell[3].errors:
            break
        assert isinstance(cell[3].errors[0], PowerCut)
        cell[3].stop()
        cell[3].start()
        cell.run_until(lambda cell=cell: all(set(written) <= set(each.journal.effects) for each in cell.running))
        assert len(cell.running) == 3
        assert any(effect.endswith(b" standalone") for effect in cell[2].journal.effects)
        end(cell)
    assert steps >= 3
    end(cell)


def cut_power_after(patch: pytest.MonkeyPatch, steps: int, directory: Path) -> None:
    """Let so many durable steps in the directory succeed, and fail the next."""
    done = itertools.count()

    def cut(owner: type, name: str, path_of: object) -> None:
        original = getattr(owner, name)

        def step(self: object, *arguments: object) -> object:
            if str(path_of(self, *arguments)).startswith(str(directory)) and next(done) == steps:
                raise PowerCut
            return original(self, *arguments)

        patch.setattr(owner, name, step)

    cut(Files, "replace", lambda _files, path, _content: path)
    cut(Checkpoint, "write", lambda store, *_: store.path)
    cut(Checkpoint, "install", lambda store, *_: store.path)


def test_a_standalone_directory_that_waited_for_a_cell_can_be_standalone_again(quick_path: Path) -> None:
    directory, written = standalone_directory(quick_path / "alone")
    cell = seeded(quick_path / "cell", {1: directory})
    stop_waiting(cell[1].start())
    assert read_meta(str(cell[1].directory)).seed is Origin.STANDALONE
    cell.membership = Membership()
    cell[1].start()
    cell.run_until(lambda: cell[1].replica.leads)
    assert set(written) <= set(cell[1].journal.effects)
    assert cell[1].replica.mode == "standalone"
    cell[1].stop()


def test_a_standalone_directory_that_never_began_is_an_empty_one(quick_path: Path) -> None:
    cell = Cell(quick_path)
    directory = DataDirectory(str(cell[2].directory), 1, standalone=True)
    directory.set_meta(replace(directory.meta, format=1))
    directory.close()
    cell.start().write(2)
    end(cell)


def test_a_founder_that_was_cut_short_still_has_the_same_seed_as_the_others(
    quick_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def cut(*_arguments: object) -> None:
        raise PowerCut

    directory, written = standalone_directory(quick_path / "alone")
    cell = seeded(quick_path / "cell", {1: directory, 3: directory})
    with monkeypatch.context() as patch:
        patch.setattr(DataDirectory, "enter_cluster", cut)
        for member in cell.members.values():
            member.start()
        with pytest.raises(AssertionError):
            cell.run(1)
    assert isinstance(cell[1].errors.pop(), PowerCut)
    cell[1].stop()
    cell[1].start()
    cell.run_until(lambda: set(written) <= set(cell[3].journal.effects))
    end(cell)


def test_a_backup_from_before_the_first_election_has_the_same_history_as_a_later_one(backups, quick_path, monkeypatch):
    monkeypatch.setattr(CellJournal, "history", b"before a restore")
    cell = seeded(quick_path / "cell", {1: backups.new})
    for member in cell.members.values():
        member.start()
    cell.run_until(lambda: cell[1].started.called)
    early, late = quick_path / "early", quick_path / "late"
    cell.result_of(cell[1].replica.backup(str(early)))
    cell.run_until(lambda: all(set(backups.in_new) <= set(each.journal.effects) for each in cell.running))
    written = cell.write(1, 2)
    cell.result_of(cell[1].replica.backup(str(late)))
    end(cell)
    monkeypatch.setattr(CellJournal, "history", b"after a restore.")
    again = seeded(quick_path / "again", {1: early, 2: late})
    check_forms(again, written)
    end(again)
