"""The data directory: its owner, its format, and the lock that keeps a second process out.

    DATA/meta     the member and cluster that own the directory, and its format
    DATA/lock     held (flock) by the process that runs on the directory
    DATA/log/     the log's segments, unless they are on another disk (see `log_location`)
    DATA/state/   the checkpoint

Every directory entry is synced before anything depends on it.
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

#: The newest directory format; older ones can be read too. In format 2, a standalone server's log holds Raft's own
#: entries as well as commands, which a release that reads only format 1 refuses.
FORMAT = 2
#: The format number for a cluster member's directory, which is the same in both formats. It keeps the number that older
#: releases accept until the cluster's feature level rises.
CLUSTER_FORMAT = 1
STANDALONE_RAFT_ID = 1
MAX_PID_DIGITS = 20
#: An empty marker file that exists while a seed (a new cluster's initial data, see `seed.py`) is being written.
UNFINISHED_SEED = "unfinished-seed"
#: An empty file, created when a member starts on a seed. Its inode and ctime distinguish the directory from any copy.
SEED_STAMP = "seed-stamp"


class Origin(Enum):
    """Where a new cluster's initial data came from. If later writes may be lost, the cluster skips their zxids."""

    #: A backup, or the surviving member after a quorum loss. Later writes may be lost.
    RESTORE = "restore"
    #: The complete data of a ZooKeeper ensemble.
    IMPORT = "import"
    #: The complete data of a standalone server.
    STANDALONE = "standalone"
    #: The seed is unused, and is being removed.
    SET_ASIDE = "set-aside"


@dataclass(frozen=True, slots=True)
class Meta:
    """The contents of the file `DATA/meta`, which identifies the member and cluster that own a data directory.

    `cell` is the cluster id, 32 hexadecimal digits. `initialised` is set once the first log segment is durable: from
    then on, a missing log means data loss.

    A cluster member has a `raft_id` and an `incarnation`, the directory's random id (32 hexadecimal digits); a
    standalone server has neither. Until a member has joined its cluster, `cell` is empty and `raft_id` is 0.

    `seed` is set while the directory holds data that belongs to no cluster yet; any member may start on it. That sets
    `stamp` to the inode and ctime of the file `seed-stamp`, so that a copied directory is detected and gets its own id.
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
        """Whether the directory belongs to a standalone server: a single voter without peers."""
        return not self.incarnation

    def encode(self) -> bytes:
        """Return the contents of the `meta` file, ending with a checksum line."""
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
        """Parse a `meta` file. Raises `DirectoryError` if it is damaged or needs a newer version."""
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
    """Read the `meta` file in the directory `path`, or return None if it has none. Raises DirectoryError or OSError."""
    meta_path = os.path.join(path, "meta")
    try:
        with open(meta_path, "rb") as file:
            return Meta.decode(file.read(), meta_path)
    except FileNotFoundError:
        return None


def read_meta(path: str) -> Meta:
    """Read the `meta` file in the directory `path`, which must have one. Raises DirectoryError or OSError."""
    if meta := find_meta(path):
        return meta
    raise DirectoryError(f"{path} is not a data directory: it has no file `meta`")


class DataDirectory:
    """An open data directory, locked by this process until `close`."""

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
        """Lock and open the directory, creating it if necessary. Raises `DirectoryError` if it is locked or damaged.

        This does not check that `member` may use the directory; `Startup` does. With `lock_only`, existing files stay
        untouched until `open` or `begin_empty`, and `meta` describes a new, empty member in memory only.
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
        #: The open descriptor and the status of each folder, by path.
        self.folders: dict[str, tuple[int, os.stat_result]] = {}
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
        """Open any member's existing data directory; never create one."""
        meta = read_meta(path)
        return cls(path, meta.member, files, standalone=meta.standalone, log_dir=log_dir)

    @property
    def meta_path(self) -> str:
        return os.path.join(self.path, "meta")

    @property
    def identity(self) -> Identity:
        """The ids with which this member identifies itself to its peers."""
        meta = self.meta
        cell = bytes.fromhex(meta.cell) or NO_CLUSTER
        raft_id = STANDALONE_RAFT_ID if meta.standalone else meta.raft_id
        return Identity(cell, meta.member, raft_id, bytes.fromhex(meta.incarnation))

    def has_other_files(self) -> bool:
        """Return whether the data directory's files were swapped behind this process's back. Thread-safe.

        That is so if a volume was mounted over it, or if it is locked but not yet opened and its files have changed.
        """
        for path, (_, held) in tuple(self.folders.items()):
            with suppress(OSError):
                if not os.path.samestat(os.stat(path), held):
                    return True
        return self.has_old_files and self._list_files() != self._old_files

    def open(self, standalone: bool) -> None:
        """Read or create the `meta` file, and locate the log. Raises DirectoryError or OSError."""
        self.has_old_files = False
        self.meta = find_meta(self.path) or self._create_meta(self.meta.member, standalone)
        self._find_log()

    def begin_empty(self) -> None:
        """Write a new `meta` file, after the member's old data was moved away. Raises DirectoryError or OSError."""
        self.has_old_files = False
        self.set_meta(self.meta)
        self._find_log()

    def enter_cluster(self, cell: bytes, raft_id: int) -> None:
        """Record durably that the member has joined the cluster with id `cell` under `raft_id`."""
        self.set_meta(replace(self.meta, cell=cell.hex(), raft_id=raft_id, seed=None, stamp=""))
        with suppress(FileNotFoundError):
            os.unlink(os.path.join(self.path, SEED_STAMP))

    def renew(self, member: int, standalone: bool, seed: Origin | None) -> None:
        """Assign a directory that belongs to no cluster to `member`, and generate new ids for it.

        `seed` is the origin of the data that it already holds, if any. As an exception, the directory id stays if the
        same member restarts on such data, because the cluster may already have reserved a raft id for it.
        """
        cell = os.urandom(CLUSTER_ID_BYTES).hex() if standalone and not seed else ""
        incarnation = "" if standalone else os.urandom(INCARNATION_BYTES).hex()
        stamp = self._stamp() if seed and not standalone else ""
        if stamp and (stamp, member) == (self.meta.stamp, self.meta.member):
            incarnation = self.meta.incarnation
        # Require no feature level yet: the cluster that this member joins would adopt it, and lock out older members.
        self.set_meta(Meta(cell, member, self.meta.initialised, incarnation=incarnation, seed=seed, stamp=stamp))

    def require_level(self, level: int) -> None:
        """Record in `meta` that only versions with this feature level may open the directory. Raises OSError."""
        self.set_meta(replace(self.meta, level=level, format=FORMAT))

    def set_initialised(self) -> None:
        """Record in `meta` that the log exists. Call this after its first segment is durable, and before any append.

        For a standalone server, the same write raises the directory's format number to the current one.
        """
        meta = replace(self.meta, initialised=True, format=FORMAT if self.meta.standalone else self.meta.format)
        if meta != self.meta:
            self.set_meta(meta)

    def write_backup_meta(self, path: str) -> None:
        """Write the `meta` file of the backup in `path`, without the ids that would let it pose as this member."""
        self.files.make_directory(path)
        meta = replace(self.meta, cell="", initialised=False, raft_id=0, incarnation="", format=FORMAT, stamp="")
        meta = replace(meta, seed=Origin.RESTORE, copy_of=self.meta.cell)
        self.files.replace(os.path.join(path, "meta"), meta.encode())

    def close(self) -> None:
        """Release the directory's locks and file descriptors."""
        for descriptor in self._descriptors:
            os.close(descriptor)

    def _hold(self, *paths: str) -> None:
        """Remember these folders' inodes, to notice a volume mounted over them. Keeping them open pins the inodes."""
        for path in paths:
            with suppress(FileNotFoundError):  # recovery reports a missing log
                self._descriptors.append(os.open(path, os.O_RDONLY | os.O_CLOEXEC))
                self.folders[path] = self._descriptors[-1], os.fstat(self._descriptors[-1])

    def _list_files(self) -> list[str]:
        """Return a fingerprint of the directory: its id, then the paths of its data files. Ignores read errors."""
        found = []
        with suppress(DirectoryError, OSError):
            found.append(read_meta(self.path).incarnation)
        with suppress(OSError):
            found += paths_in(self.path, ("log", "state"))
            if root := own_log_root(self.path, self.log_dir):
                found += paths_in(root, ("log",))
        return found

    def _stamp(self) -> str:
        """Return a text that no copy of the directory shares: the inode and ctime of a file created on demand."""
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

    def _create_meta(self, member: int, standalone: bool) -> Meta:
        for path in (self.log_path, self.state_path):
            if names := contents_of(path):
                raise FileDamaged(f"{self.meta_path} is missing, but {path} is not empty: it has {min(names)}")
        if os.path.exists(os.path.join(self.path, LOCATION_FILE)):
            raise FileDamaged(f"{self.meta_path} is missing, but the directory has a log elsewhere")
        # The new directory must survive a power cut before anything is stored in it.
        self.files.sync_directory(os.path.dirname(self.path))
        if standalone:
            return self.set_meta(Meta(os.urandom(CLUSTER_ID_BYTES).hex(), member, initialised=False))
        return self.set_meta(self.meta)

    def set_meta(self, meta: Meta) -> Meta:
        """Set and return `meta`. Once the directory has been opened, also replace its file, atomically and durably."""
        if not self.has_old_files:
            self.files.replace(self.meta_path, meta.encode())
        self.meta = meta
        return meta


def empty_member(member: int) -> Meta:
    """Return the `Meta` of a member that has not joined a cluster yet, with a new random directory id."""
    return Meta("", member, initialised=False, incarnation=os.urandom(INCARNATION_BYTES).hex(), format=CLUSTER_FORMAT)


def take_lock(directory: str) -> int:
    """Lock the directory and return the lock's descriptor. Raises DirectoryLocked if another process holds it."""
    path = os.path.join(directory, "lock")
    lock = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, FILE_MODE)
    try:
        lock_file(lock)
    except OSError as error:
        holder = os.read(lock, MAX_PID_DIGITS).decode(errors="replace").strip() or "unknown"
        os.close(lock)
        raise DirectoryLocked(
            f"{path} is locked by another process (pid {holder}); stop it or use another data directory"
        ) from error
    holder_line = b"%d\n" % os.getpid()
    os.pwrite(lock, holder_line, 0)  # before truncating: a full disk might not return a block once it is freed
    os.ftruncate(lock, len(holder_line))
    return lock
