"""The files of this machine's ZooKeeper. Each change can be repeated after a crash, and none deletes anything."""

from __future__ import annotations

import os
import re
import shutil
import tempfile
from collections.abc import Iterable
from pathlib import Path

from znoded.input_files import MAX_TEXT_BYTES, read_bytes
from znoded.migrate.data_dir import FOLDER
from znoded.migrate.errors import MigrationError
from znoded.migrate.exporter import write_export
from znoded.migrate.in_place.plan import Edit, Plan
from znoded.migrate.in_place.work_dir import Mark, WorkDir, give_to
from znoded.zab_raft.storage.files import Files

ASIDE = ".before-znoded"


class OldFiles:
    """Its methods raise OSError."""

    def __init__(self, plan: Plan, work_dir: WorkDir) -> None:
        self._edits, self._work_dir = plan.edits, work_dir
        self._folders = [Path(directory, FOLDER) for directory in plan.directories]
        self._myid = Path(plan.directories[0], "myid")
        self._myid_aside = Path(f"{self._myid}{ASIDE}")

    # ---- the configuration

    def check_unchanged(self) -> None:
        """Raises MigrationError if the member's settings may no longer be ZooKeeper's."""
        for edit in self._edits:
            if _text_of(edit) != edit.before:
                raise MigrationError(
                    f"{edit.path} has changed since the migration began. Put it back, or run the command with --undo "
                    "on every machine and begin again"
                )

    def edit(self) -> None:
        if not self._work_dir.has(Mark.EDITING):
            self.check_unchanged()
            self._work_dir.record(Mark.EDITING)
        for edit in self._edits:
            _overwrite(edit, edit.after)
        self._work_dir.record(Mark.EDITED)

    def restore(self) -> None:
        """A file that somebody else has changed meanwhile is saved first."""
        for edit in self._edits:
            if (text := _text_of(edit)) not in (edit.before, edit.after, None):
                self._work_dir.save(f"{os.path.basename(edit.path)}.replaced", str(text).encode("latin-1"))
        self._work_dir.erase(Mark.EDITED)
        for edit in self._edits:
            _overwrite(edit, edit.before)
        self._work_dir.erase(Mark.EDITING)

    # ---- myid, without which no server of an ensemble starts

    @property
    def is_disabled(self) -> bool:
        return os.path.lexists(self._myid_aside) or not self._myid.exists()

    def disable(self) -> None:
        if self._myid.exists():
            self._rename(self._myid, self._myid_aside)

    def enable(self) -> None:
        if os.path.lexists(self._myid_aside):
            self._rename(self._myid_aside, self._myid)

    @staticmethod
    def _rename(source: Path, target: Path) -> None:
        source.replace(target)
        Files().sync_directory(str(source.parent))

    # ---- the data

    @property
    def data_files(self) -> list[Path]:
        return [path for folder in self._folders if folder.is_dir() for path in folder.iterdir() if path.is_file()]

    @property
    def exported_zxid(self) -> int | None:
        found = re.fullmatch(r"snapshot\.([0-9a-f]+)", " ".join(path.name for path in self.data_files))
        return int(found[1], 16) if found else None

    def set_data_aside(self) -> None:
        """The folders themselves stay: they may be links or mount points."""
        files = self.data_files
        for folder in {path.parent for path in files}:
            target = tempfile.mkdtemp(dir=folder.parent, prefix=f"{FOLDER}{ASIDE}-")
            for path in files:
                if path.parent == folder:
                    shutil.move(path, target)
            for directory in (target, folder.parent, folder):
                Files().sync_directory(str(directory))

    def import_export(self, zxid: int, snapshot: Iterable[bytes]) -> None:
        """Make the cluster's export ZooKeeper's only data. Raises MigrationError."""
        staging, folder = self._work_dir.path / "export", self._folders[0]
        shutil.rmtree(staging, ignore_errors=True)
        path = write_export(str(staging), zxid, snapshot)
        self.set_data_aside()
        if not folder.exists():
            folder.mkdir()
            give_to(folder, _owner_of(folder.parent))
        # Under another name until it is whole, in case the folder is on another file system.
        unfinished = Path(shutil.move(path, folder / "unfinished.tmp"))
        give_to(unfinished, _owner_of(folder))
        with unfinished.open("rb") as file:
            os.fsync(file.fileno())
        self._rename(unfinished, folder / path.name)


def _owner_of(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_uid, status.st_gid


def _text_of(edit: Edit) -> str | None:
    try:
        return read_bytes(edit.path, MAX_TEXT_BYTES).decode("latin-1")
    except FileNotFoundError:
        return None


def _overwrite(edit: Edit, text: str) -> None:
    """In place, so that links, mounts, labels and ACLs stay. The plan has both texts for a write that is cut short."""
    with open(os.open(edit.path, os.O_WRONLY | os.O_CREAT, edit.mode), "wb") as file:
        file.write(text.encode("latin-1"))
        file.truncate()
        status = os.fstat(file.fileno())
        if (status.st_uid, status.st_gid) != edit.owner and os.geteuid() == 0:
            os.fchown(file.fileno(), *edit.owner)
        if status.st_mode & 0o7777 != edit.mode and os.geteuid() in (0, status.st_uid):
            os.fchmod(file.fileno(), edit.mode)
        os.fsync(file.fileno())
