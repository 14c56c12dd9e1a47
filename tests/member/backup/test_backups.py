"""Where a member puts a backup, and what it backs up without a quorum."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from twisted.internet.defer import execute

from tests.zab_raft.replica.harness import Cell
from znoded.member.backup import backups as module
from znoded.member.backup.backups import Backups, NoQuorum
from znoded.tree.tree import Tree
from znoded.zab_raft.storage.checkpoint import Checkpoint


@pytest.fixture
def cell(quick_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cell]:
    cell = Cell(quick_path).start()
    cell.write(1, 2)
    monkeypatch.setattr(module, "deferToThreadPool", lambda _reactor, _pool, *call: execute(*call))
    monkeypatch.setattr(cell.reactor, "getThreadPool", object, raising=False)
    yield cell
    for member in cell.running:
        member.cut_power()


def backups_of(cell: Cell, number: int) -> Backups:
    return Backups(cell.reactor, cell[number].replica, Tree())


def effects_in(path: str) -> list[bytes]:
    store = Checkpoint(os.path.join(path, "state"))
    with store.reading() as read_table:
        effects = [value for _key, value in read_table(b"effects")]
    store.close()
    return effects


@pytest.mark.tier("ci")
@pytest.mark.parametrize("code", [errno.EROFS, errno.EACCES])
def test_a_backup_goes_inside_when_the_parent_is_not_writable(
    cell: Cell, monkeypatch: pytest.MonkeyPatch, code: int
) -> None:
    mkdir = os.mkdir

    def outside_refused(path: str, mode: int) -> None:
        if Path(path).parent == cell.directory:
            raise OSError(code, os.strerror(code))
        mkdir(path, mode)

    monkeypatch.setattr(os, "mkdir", outside_refused)
    path = cell.result_of(backups_of(cell, 1).to_directory())
    assert Path(path).parent == cell[1].directory / "backups"
    assert effects_in(path) == cell[1].journal.effects


def test_a_followers_backup_has_every_acknowledged_write(cell: Cell) -> None:
    cell[3].log_thread.held = True
    written = cell.write(1, 3)
    backup = backups_of(cell, 3).to_directory()
    cell.run(0.2)
    cell[3].log_thread.release()
    assert set(written) <= set(effects_in(cell.result_of(backup)))


def test_a_member_without_a_quorum_backs_up_what_it_has_only_on_request(cell: Cell) -> None:
    cell[2].cut_power()
    cell[3].cut_power()
    with pytest.raises(NoQuorum):
        cell.result_of(backups_of(cell, 1).to_directory())
    assert effects_in(cell.result_of(backups_of(cell, 1).to_directory(allows_stale=True))) == cell[1].journal.effects
