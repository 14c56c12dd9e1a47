"""The data directory: whose it is, its format, and the lock that keeps a second process out.

    DATA/meta     who owns the directory, and the numbers that hold for its whole life
    DATA/lock     held (flock) by the process that runs on the directory
    DATA/log/     the log's segments, unless `log_location` has them on another disk
    DATA/state/   the checkpoint

Every name is made durable before anything rests on it.
"""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import Enum

from znoded import __version__
from znoded.common.feature_level import CURRENT, Level
from znoded.common.platforms import lock_file
from znoded.common.volume import contents_of, paths_in
from znoded.zab_raft.errors import DirectoryError, DirectoryLocked, FileDamaged
from znoded.zab_raft.peers.identity import CLUSTER_ID_BYTES, INCARNATION_BYTES, NO_CLUSTER, Identity
from znoded.zab_raft.storage.files import FILE_MODE, Files, with_checksum, without_checksum
from znoded.zab_raft.storage.log_location import LOCATION_FILE, own_log_root, separate_log

#: The newest format; this version reads all up to it. In format 2 the log of a standalone member holds Raft's own
#: entries beside commands, which a release that reads only format 1 refuses.
FORMAT = 2
#: The directory of a cluster member is the same in both formats, and keeps the number that older releases read until
#: the cluster's feature level rises.
CLUSTER_FORMAT = 1
STANDALONE_RAFT_ID = 1
PID_DIGITS_MOST = 20
#: An empty file that is there while a seed is being made.
UNFINISHED_SEED = "unfinished-seed"
#: An empty file in a seed that a member has started on. No copy of it has the same inode and change time.
SEED_STAMP = "seed-stamp"


class Origin(Enum):
    """Where the state of a seed comes from, which decides how the new cluster's zxids go on."""

    #: A backup, or a survivor of a lost quorum: later writes may be lost.
    RESTORE = "restore"
    #: All that a ZooKeeper ensemble had.
    IMPORT = "import"
    #: All that a standalone server had.
    STANDALONE = "standalone"
    #: It is not used, and is being removed.
    SET_ASIDE = "set-aside"


@dataclass(frozen=True, slots=True)
class Meta:
    """What `DATA/meta` says.

    `cell` is the id of the cluster, 32 hexadecimal digits. `initialised` turns true when the log's first segment is
    durable: from then on, a directory without a log lost it.

    A member of a cluster has an `incarnation`, which is drawn with the directory (32 hexadecimal digits), and a
    `raft_id`; before it has entered its cluster, `cell` is empty and `raft_id` 0. A standalone member has neither.

    `seed` is set while the directory holds a state that belongs to no cluster yet; any member may start on it. `stamp`
    then tells the directory that the incarnation was drawn for from a copy of it.
    """

    cell: str
    member: int
    initialised: bool
    raft_id: int = 0
    incarnation: str = ""
    format: int = FORMAT
    #: The feature level that a version must support to open the directory.
    level: int = Level.BASE
    seed: Origin | None = None
    stamp: str = ""
    #: The id of the cluster that a backup was copied from, until a member starts on it.
    copy_of: str = ""

    @property
    def standalone(self) -> bool:
        """The member is the only voter of its cluster and has no peers."""
        return not self.incarnation

    def encode(self) -> bytes:
        """The content of the file, its checksum last."""
        text = (
            f"znoded data directory\nformat {self.format}\ncell {self.cell}\nmember {self.member}\n"
            f"initialised {int(self.initialised)}\n"
        ).encode()
        if self.incarnation:
            text += f"raft_id {self.raft_id}\nincarnation {self.incarnation}\n".encode()
        if self.level > Level.BASE:
            text += f"level {self.level:d}\n".encode()
        if self.seed:
            text += f"seed {self.seed.value}\n".encode()
        if self.stamp:
            text += f"stamp {self.stamp}\n".encode()
        if self.copy_of:
            text += f"copy_of {self.copy_of}\n".encode()
        return with_checksum(text)

    @classmethod
    def decode(cls, content: bytes, path: str) -> Meta:
        """Raise `DirectoryError` unless `content` is whole and of a format that this version knows."""
        lines = content.split(b"\n")
        if lines[0] != b"znoded data directory" or len(lines) < 2:
            raise FileDamaged(f"{path} is not a znoded meta file; if this is the right data directory, it is damaged")
        formats = {b"format %d" % number: number for number in range(1, FORMAT + 1)}
        if lines[1] not in formats:
            raise DirectoryError(
                f"{path} says {lines[1].decode(errors='replace')!r}, this version reads formats up to {FORMAT}; "
                "start the version that wrote the directory"
            )
        _, _, *fields = without_checksum(content, path).decode().splitlines()
        value = dict(field.split(" ", 1) for field in fields)
        level = int(value.get("level", Level.BASE))
        if level > CURRENT:
            raise DirectoryError(
                f"{path} needs feature level {level}, and znoded {__version__} supports levels up to {CURRENT:d}; "
                "start the version that wrote the directory, or a later one"
            )
        return cls(
            value["cell"],
            int(value["member"]),
            value["initialised"] == "1",
            int(value.get("raft_id", "0")),
            value.get("incarnation", ""),
            formats[lines[1]],
            level,
            seed=Origin(value["seed"]) if "seed" in value else None,
            stamp=value.get("stamp", ""),
            copy_of=value.get("copy_of", ""),
        )


def find_meta(path: str) -> Meta | None:
    """What the file `meta` of a directory says; None if it has none. Raises DirectoryError or OSError."""
    meta_path = os.path.join(path, "meta")
    try:
        with open(meta_path, "rb") as file:
            return Meta.decode(file.read(), meta_path)
    except FileNotFoundError:
        return None


def read_meta(path: str) -> Meta:
    """What the file `meta` of a data directory says. Raises DirectoryError or OSError."""
    if meta := find_meta(path):
        return meta
    raise DirectoryError(f"{path} is not a data directory: it has no file `meta`")


class DataDirectory:
    """An open data directory. It belongs to this process until `close`."""

    def __init__(
        self,
        path: str,
        member: int,
        files: Files | None = None,
        *,
        standalone: bool = False,
        log_dir: str | None = None,
        lock_only: bool = False,
    ) -> None:
        """Open the directory, making one for this member when there is none. Who may run on it is for `Startup`.

        Raises `DirectoryError` when another process has it, or it is damaged. With `lock_only` the member is an empty
        one whose `meta` is in memory only, and the files stay as they are until `open` or `begin_empty`.
        """
        self.has_old_files = True
        self.log_dir = log_dir
        self.path = os.path.abspath(path)
        self.log_path = os.path.join(self.path, "log")
        self.state_path = os.path.join(self.path, "state")
        self.files = files or Files()
        for each in (self.path, self.log_path, self.state_path):
            try:
                self.files.make_directory(each)
            except (FileExistsError, NotADirectoryError) as error:
                raise DirectoryError(
                    f"cannot create the data directory: {each} or one of its parents is not a directory"
                ) from error
        self._descriptors = [take_lock(self.path)]
        self._has_log_lock = False
        self._folders: dict[str, os.stat_result] = {}
        try:
            self._hold(self.path, self.log_path, self.state_path)
            self.meta = empty_member(member)
            self._old_files = self._list_files()
            if not lock_only:
                self.open(standalone)
        except BaseException:
            self.close()
            raise

    @classmethod
    def existing(cls, path: str, files: Files | None = None, log_dir: str | None = None) -> DataDirectory:
        """Open a directory whoever it belongs to. Unlike a start, this makes none where there is none."""
        meta = read_meta(path)
        return cls(path, meta.member, files, standalone=meta.standalone, log_dir=log_dir)

    @property
    def meta_path(self) -> str:
        """The file that says whose directory this is."""
        return os.path.join(self.path, "meta")

    @property
    def identity(self) -> Identity:
        """Who the member is towards the others."""
        meta = self.meta
        cell = bytes.fromhex(meta.cell) or NO_CLUSTER
        raft_id = STANDALONE_RAFT_ID if meta.standalone else meta.raft_id
        return Identity(cell, meta.member, raft_id, bytes.fromhex(meta.incarnation))

    def has_other_files(self) -> bool:
        """A volume was mounted since this was opened, or the old files have changed. Any thread may ask."""
        for path, held in tuple(self._folders.items()):
            with suppress(OSError):  # a folder that is only gone makes the log fail
                if not os.path.samestat(os.stat(path), held):
                    return True
        return self.has_old_files and self._list_files() != self._old_files

    def open(self, standalone: bool) -> None:
        """Read `meta` or make it, and find the log. Raises DirectoryError or OSError."""
        self.has_old_files = False
        self.meta = find_meta(self.path) or self._found(self.meta.member, standalone)
        self._find_log()

    def begin_empty(self) -> None:
        """The old files are gone: the directory is that of the empty member now. Raises DirectoryError or OSError."""
        self.has_old_files = False
        self.set_meta(self.meta)
        self._find_log()

    def enter_cluster(self, cell: bytes, raft_id: int) -> None:
        """Remember for good that the member is in this cluster under this id."""
        self.set_meta(replace(self.meta, cell=cell.hex(), raft_id=raft_id, seed=None, stamp=""))
        with suppress(FileNotFoundError):
            os.unlink(os.path.join(self.path, SEED_STAMP))

    def renew(self, member: int, standalone: bool, seed: Origin | None) -> None:
        """Give a directory that is in no cluster to this member, with a new identity.

        A seed that only restarts keeps its incarnation: the cluster may have bound its id to that already.
        """
        cell = os.urandom(CLUSTER_ID_BYTES).hex() if standalone and not seed else ""
        incarnation = "" if standalone else os.urandom(INCARNATION_BYTES).hex()
        stamp = self._stamp() if seed and not standalone else ""
        if stamp and (stamp, member) == (self.meta.stamp, self.meta.member):
            incarnation = self.meta.incarnation
        # No level is required yet: a cluster that it joins would adopt that, and shut its older members out.
        self.set_meta(Meta(cell, member, self.meta.initialised, incarnation=incarnation, seed=seed, stamp=stamp))

    def require_level(self, level: int) -> None:
        """Keep versions that do not support this feature level from opening the directory, durably. Raises OSError."""
        self.set_meta(replace(self.meta, level=level, format=FORMAT))

    def set_initialised(self) -> None:
        """Remember that the log is there; call it once its first segment is durable, and before it is appended to.

        This is also the whole conversion of a standalone directory of format 1: one atomic replacement of the file.
        """
        meta = replace(self.meta, initialised=True, format=FORMAT if self.meta.standalone else self.meta.format)
        if meta != self.meta:
            self.set_meta(meta)

    def found_copy(self, path: str) -> None:
        """Make `path`, which has a copy of the checkpoint, a seed: it must never pass for this member."""
        self.files.make_directory(path)
        meta = replace(self.meta, cell="", initialised=False, raft_id=0, incarnation="", format=FORMAT, stamp="")
        meta = replace(meta, seed=Origin.RESTORE, copy_of=self.meta.cell)
        self.files.replace(os.path.join(path, "meta"), meta.encode())

    def close(self) -> None:
        """Let another process have the directory."""
        for descriptor in self._descriptors:
            os.close(descriptor)

    def _hold(self, *paths: str) -> None:
        """Only an open folder keeps its inode number on every file system."""
        for path in paths:
            with suppress(FileNotFoundError):  # recovery reports a missing log
                self._descriptors.append(os.open(path, os.O_RDONLY | os.O_CLOEXEC))
                self._folders[path] = os.fstat(self._descriptors[-1])

    def _list_files(self) -> list[str]:
        """The incarnation in `meta`, and the files of the log and the checkpoint, as far as they can be read."""
        found = []
        with suppress(DirectoryError, OSError):
            found.append(read_meta(self.path).incarnation)
        with suppress(OSError):
            found += paths_in(self.path, ("log", "state"))
            if root := own_log_root(self.path, self.log_dir):
                found += paths_in(root, ("log",))
        return found

    def _stamp(self) -> str:
        path = os.path.join(self.path, SEED_STAMP)
        if not os.path.exists(path):
            self.files.replace(path, b"")
        status = os.stat(path)
        return f"{status.st_ino}-{status.st_ctime_ns}"

    def _find_log(self) -> None:
        if log_root := separate_log(self.path, self.log_dir, self.meta.initialised, self.files, self._lock):
            self.log_path = os.path.join(log_root, "log")
            self._hold(self.log_path)

    def _lock(self, directory: str) -> None:
        if not self._has_log_lock:  # `open` may be repeated
            self._descriptors.append(take_lock(directory))
            self._has_log_lock = True

    def _found(self, member: int, standalone: bool) -> Meta:
        for path in (self.log_path, self.state_path):
            if names := contents_of(path):
                raise FileDamaged(f"{self.meta_path} is missing, but {path} is not empty: it has {min(names)}")
        if os.path.exists(os.path.join(self.path, LOCATION_FILE)):
            raise FileDamaged(f"{self.meta_path} is missing, but the directory has a log elsewhere")
        # The names just made have to outlive a power cut before anything inside them counts.
        self.files.sync_directory(os.path.dirname(self.path))
        if standalone:
            return self.set_meta(Meta(os.urandom(CLUSTER_ID_BYTES).hex(), member, initialised=False))
        return self.set_meta(self.meta)

    def set_meta(self, meta: Meta) -> Meta:
        """Replace the file, atomically and durably."""
        if not self.has_old_files:
            self.files.replace(self.meta_path, meta.encode())
        self.meta = meta
        return meta


def empty_member(member: int) -> Meta:
    """The `meta` of a cluster member that has not joined yet, with a new incarnation."""
    return Meta("", member, initialised=False, incarnation=os.urandom(INCARNATION_BYTES).hex(), format=CLUSTER_FORMAT)


def take_lock(directory: str) -> int:
    """The descriptor that holds the directory's lock. Raises DirectoryLocked if another process has it."""
    path = os.path.join(directory, "lock")
    lock = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, FILE_MODE)
    try:
        lock_file(lock)
    except OSError as error:
        holder = os.read(lock, PID_DIGITS_MOST).decode(errors="replace").strip() or "unknown"
        os.close(lock)
        raise DirectoryLocked(
            f"{path} is locked by another process (pid {holder}); stop it or use another data directory"
        ) from error
    holder_line = b"%d\n" % os.getpid()
    os.pwrite(lock, holder_line, 0)  # first: a full disk may have no block for it once this one was given back
    os.ftruncate(lock, len(holder_line))
    return lock
