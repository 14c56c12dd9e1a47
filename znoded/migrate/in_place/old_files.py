"""Changes the local ZooKeeper's files. Every change can be repeated after a crash, and none deletes its data."""

from __future__ import annotations

import os
import shutil
import struct
import tempfile
from collections.abc import Iterable
from pathlib import Path

from znoded.common.input_files import MAX_TEXT_BYTES, read_bytes
from znoded.config.zookeeper_data import ASIDE, DATA_FILE, FENCE
from znoded.jute.primitives import encode_buffer
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.data_dir import FOLDER
from znoded.migrate.files.exporter import write_export
from znoded.migrate.in_place.plan import Edit, Plan
from znoded.migrate.in_place.work_dir import Mark, WorkDir, set_owner, write_file
from znoded.tree.jumps import EPOCH_SHIFT
from znoded.zab_raft.storage.files import Files

_FENCE_TEXT = b"""
This file keeps ZooKeeper from starting: znoded migrate run has moved its clients and its data to znoded.
Without it, ZooKeeper would serve an empty or outdated tree. To go back, use znoded migrate run --undo.
"""
#: The fence poses as the newest snapshot, with no sessions, no ACLs, and a znode whose path is null. ZooKeeper skips a
#: snapshot that is truncated or causes an IOException. The null path causes a NullPointerException, which is fatal.
_FENCE_CONTENT = struct.pack(">4siqiii", b"ZKSN", 2, -1, 0, 0, -1) + encode_buffer(_FENCE_TEXT)
_FENCE_CONTENT += bytes(8 + 60) + encode_buffer(b"/")  # the znode's ACL and Stat, and the end of the tree
#: World-readable, because ZooKeeper may run as another user, and skips a snapshot that it cannot read.
_READABLE = 0o644


class OldFiles:
    """Inspects and changes the local ZooKeeper's configuration, myid and data files. Its methods raise OSError."""

    def __init__(self, plan: Plan, work_dir: WorkDir) -> None:
        self._edits, self._server, self._work_dir = plan.edits, plan.server, work_dir
        self._folders = [Path(directory, FOLDER) for directory in plan.directories]
        self._fences = [folder / FENCE for folder in self._folders]
        self._myid = Path(plan.directories[0], "myid")
        self._myid_aside = Path(f"{self._myid}{ASIDE}")

    # ---- the configuration

    def check_unchanged(self) -> None:
        """Raise MigrationError if ZooKeeper's configuration has changed since the migration began."""
        for edit in self._edits:
            if _text_of(edit) != edit.before:
                raise MigrationError(
                    f"{edit.path} has changed since the migration began. Put it back, or run the command with --undo "
                    "on every machine and begin again"
                )

    @property
    def is_edited(self) -> bool:
        return all(_text_of(edit) == edit.after for edit in self._edits)

    @property
    def is_original(self) -> bool:
        """Whether ZooKeeper's configuration is free of the edits that move its client ports. Others do not matter."""
        return not self._work_dir.has(Mark.EDITING) and all(_text_of(edit) != edit.after for edit in self._edits)

    def edit(self) -> None:
        if self.is_original:
            self.check_unchanged()
        self._work_dir.record(Mark.EDITING)
        for edit in self._edits:
            self._replace(edit, edit.after)

    def restore(self) -> None:
        for edit in self._edits:
            self._replace(edit, edit.before)
        self._work_dir.erase(Mark.EDITING)

    def _replace(self, edit: Edit, text: str) -> None:
        """Overwrite the file with `text`. If somebody else has changed the file, save a copy first."""
        if (found := _text_of(edit)) not in (edit.before, edit.after, None):
            self._work_dir.save(f"{os.path.basename(edit.path)}.replaced", str(found).encode("latin-1"))
        _overwrite(edit, text)

    # ---- the fence, and myid

    @property
    def is_fenced(self) -> bool:
        return all(path.exists() for path in self._fences)

    @property
    def is_disabled(self) -> bool:
        return self.is_fenced and not self._myid.exists()

    @property
    def is_enabled(self) -> bool:
        return self._myid.exists() and not any(map(os.path.lexists, (*self._fences, self._myid_aside)))

    def fence(self) -> None:
        """Write the fence, an invalid snapshot that keeps ZooKeeper from starting. A running server is unaffected."""
        for path in self._fences:
            if not path.exists():
                _make_directory(path.parent, _owner_of(self._myid.parent))
                write_file(path, _FENCE_CONTENT, _owner_of(path.parent), _READABLE)

    def disable(self) -> None:
        """Disable ZooKeeper by renaming its `myid` file. Call this once it has stopped and is blocked from starting."""
        if self._myid.exists():
            self._rename(self._myid, self._myid_aside)

    def enable(self) -> None:
        if os.path.lexists(self._myid_aside):
            self._rename(self._myid_aside, self._myid)
        if not self._myid.exists():
            write_file(self._myid, b"%d\n" % self._server, _owner_of(self._myid.parent), _READABLE)
        for path in filter(os.path.lexists, self._fences):
            path.unlink()
            Files().sync_directory(str(path.parent))

    @staticmethod
    def _rename(source: Path, target: Path) -> None:
        source.replace(target)
        Files().sync_directory(str(source.parent))

    # ---- the data

    @property
    def data_files(self) -> list[Path]:
        paths = (path for folder in self._folders if folder.is_dir() for path in folder.iterdir())
        return [path for path in paths if path.is_file() and path.name != FENCE]

    @property
    def first_zxid(self) -> int | None:
        """The zxid of ZooKeeper's oldest snapshot, or None if there is no snapshot."""
        return min((zxid for kind, zxid in self._names if kind == "snapshot"), default=None)

    @property
    def last_zxid(self) -> int:
        """The highest zxid in the names of ZooKeeper's data files, or 0. Zxids that only start an epoch are ignored.

        If ZooKeeper has accepted a write since its oldest snapshot, the result is at least that first write's zxid.
        """
        return max((zxid for _, zxid in self._names if zxid % (1 << EPOCH_SHIFT)), default=0)

    @property
    def _names(self) -> list[tuple[str, int]]:
        return [(found[1], int(found[2], 16)) for path in self.data_files if (found := DATA_FILE.fullmatch(path.name))]

    def set_data_aside(self) -> None:
        """Move ZooKeeper's data files to new sibling folders. Keep the emptied folders, as they may be mount points."""
        files = self.data_files
        for folder in {path.parent for path in files}:
            target = tempfile.mkdtemp(dir=folder.parent, prefix=f"{FOLDER}{ASIDE}-")
            for path in files:
                if path.parent == folder:
                    shutil.move(path, target)
            for directory in (target, folder.parent, folder):
                Files().sync_directory(str(directory))

    def import_export(self, zxid: int, snapshot: Iterable[bytes]) -> None:
        """Replace ZooKeeper's data with `snapshot`, the cluster's tree at `zxid`. Raises MigrationError.

        ZooKeeper is left blocked from starting, by the invalid snapshot file that `fence` writes.
        """
        staging, folder = self._work_dir.path / "export", self._folders[0]
        shutil.rmtree(staging, ignore_errors=True)
        path = write_export(str(staging), zxid, snapshot)
        self.fence()
        self.set_data_aside()
        # Use a temporary name until the file is complete, in case the folder is on another file system.
        unfinished = Path(shutil.move(path, folder / "unfinished.tmp"))
        set_owner(unfinished, _owner_of(folder))
        with unfinished.open("rb") as file:
            os.fsync(file.fileno())
        self._rename(unfinished, folder / path.name)


def _make_directory(path: Path, owner: tuple[int, int]) -> None:
    if not path.is_dir():
        _make_directory(path.parent, owner)
        path.mkdir()
        set_owner(path, owner)
        Files().sync_directory(str(path.parent))


def _owner_of(path: Path) -> tuple[int, int]:
    status = path.stat()
    return status.st_uid, status.st_gid


def _text_of(edit: Edit) -> str | None:
    try:
        return read_bytes(edit.path, MAX_TEXT_BYTES).decode("latin-1")
    except FileNotFoundError:
        return None


def _overwrite(edit: Edit, text: str) -> None:
    """Overwrite `edit.path` in place, to keep links, mounts, labels and ACLs. After a crash it can be written again."""
    with open(os.open(edit.path, os.O_WRONLY | os.O_CREAT, edit.mode), "wb") as file:
        file.write(text.encode("latin-1"))
        file.truncate()
        status = os.fstat(file.fileno())
        if (status.st_uid, status.st_gid) != edit.owner and os.geteuid() == 0:
            os.fchown(file.fileno(), *edit.owner)
        if status.st_mode & 0o7777 != edit.mode and os.geteuid() in (0, status.st_uid):
            os.fchmod(file.fileno(), edit.mode)
        os.fsync(file.fileno())
