"""Backs up a running member, either as a data directory on its own disk or as an archive to stream."""

from __future__ import annotations

import errno
import glob
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from typing import TypeVar

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded import __version__
from znoded.common.metrics.metric import PARENT, Metric, counter, gauge
from znoded.jute.primitives import LONG
from znoded.member.backup.recent_history import with_recent_history
from znoded.net.blocking import BlockingCall
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.tree.tables import META
from znoded.tree.tree import Tree
from znoded.zab_raft.errors import CheckpointFailed
from znoded.zab_raft.replica.checkpoints.archive import ArchiveWriter, Header
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.checkpoint import DATA_FILE, CheckpointSource

#: How long to wait for a quorum to confirm that the member is up to date, and how often to ask during an election.
CONFIRM_S, CONFIRM_PAUSE_S = 3.0, 0.25
#: The subfolder of the data directory that holds backups if the parent directory is not writable.
INNER_FOLDER = "backups"
#: Limits for callers who are not operators: the copies per folder, and each copy's assumed size beyond its checkpoint.
MAX_COPIES = 10_000
COPY_OVERHEAD_BYTES = 64 * 1024
_NOT_WRITABLE = (errno.EROFS, errno.EACCES, errno.EPERM)

T = TypeVar("T")
log = Logger()


class NothingToBackUp(CheckpointFailed):
    """The member has no data to back up, because it has not joined its cluster yet."""


class NoQuorum(CheckpointFailed):
    """No quorum confirmed that the member is up to date, so its backup could lack acknowledged writes."""


class NoSpaceForBackup(CheckpointFailed):
    """A local backup is refused, because it could use up the disk space that the log needs."""


class Backups:
    """Makes one member's backups, one at a time, and keeps their metrics. Calls fail with StorageError or OSError.

    A backup needs a quorum. With `allows_stale` it takes what the member has, which may be the only copy left.
    """

    def __init__(self, reactor: Reactor, replica: Replica, tree: Tree) -> None:
        self._reactor = reactor
        self._replica = replica
        self._tree = tree
        self._one_at_a_time = DeferredLock()
        self._last_done_s: float | None = None
        self._failure_count = 0
        self._request_failed_s: float | None = None

    def to_directory(self, is_limited: bool = False, allows_stale: bool = False) -> Deferred[str]:
        """Copy the member's state to a new directory from which a cluster can bootstrap. Fires with its path.

        The copy goes beside the data directory, or inside it if the parent is read-only. With `is_limited`, it fails if
        this and the earlier copies would take more than half of the disk space that is available to them.
        """
        return self._one_at_a_time.run(self._to_directory, is_limited, allows_stale).addErrback(self._failed)

    def to_archive(self, allows_stale: bool = False) -> Deferred[ArchiveWriter]:
        """Open a backup archive of a verified checkpoint, and log any failure. The caller must close the archive."""
        return self.open_archive(allows_stale).addErrback(self._failed)

    def open_archive(self, allows_stale: bool = False) -> Deferred[ArchiveWriter]:
        """Open a backup archive for reading. The caller must report the outcome to `self.done` or `self.failed`."""
        return self._one_at_a_time.run(self._to_archive, allows_stale)

    async def next_piece(self, archive: ArchiveWriter) -> bytes:
        """Read the archive's next chunk of bytes in a thread. At the end, record the backup as done and return b""."""
        piece: bytes = await self._in_thread(archive.next).addErrback(self._failed)
        if not piece:
            self.done(f"sent as an archive of {archive.size_bytes} bytes")
        return piece

    def metrics(self) -> Iterator[Metric]:
        """Yield metrics: the number of failed backups, the last success time, and the last on-demand failure time."""
        yield counter("backup_failures", self._failure_count, "backups", "Backups that failed at this member", PARENT)
        if self._last_done_s is not None:
            text = "When this member last finished a backup"
            yield gauge("last_backup_timestamp_seconds", self._last_done_s, "seconds since 1970", text, PARENT)
        if self._request_failed_s is not None:
            text = "When a requested backup failed at this member, unless one has succeeded here since"
            yield gauge("failed_backup_timestamp_seconds", self._request_failed_s, "seconds since 1970", text, PARENT)

    def is_own_zxid(self, zxid: int) -> bool:
        """Return whether this cluster has passed `zxid` since its last restore or recovery, which skips to new ones."""
        return zxid <= self._tree.zxid and not self._tree.jumps.precedes_loss(zxid)

    def note_existing(self, time_s: float) -> None:
        """Advance the last-backup metric to `time_s`, the time of a stored backup that any member may have made."""
        self._last_done_s = max(time_s, self._last_done_s or 0)

    def done(self, how: str) -> None:
        """Log a completed backup and record its time. `how` ends the log line, as in "written to PATH"."""
        self._last_done_s, self._request_failed_s = time.time(), None
        log.info("a backup was {how}", how=how)

    def failed(self, why: str) -> None:
        """Count and log a failed backup."""
        self._failure_count += 1
        log.error("a backup failed: {error}", error=why)

    def _failed(self, failure: Failure) -> Failure:
        self._request_failed_s = time.time()
        self.failed(failure.getErrorMessage())
        return failure

    async def _to_directory(self, is_limited: bool, allows_stale: bool) -> str:
        await self._catch_up(allows_stale)
        beside = f"{self._replica.directory.path}.backup-"
        try:
            await self._on_disk(self._prepare_beside, beside, is_limited)
            path = await self._copy(beside)
        except OSError as error:
            if error.errno not in _NOT_WRITABLE:
                raise
            inside = os.path.join(self._replica.directory.path, INNER_FOLDER, "backup-")
            await self._on_disk(self._prepare_inside, inside, is_limited)
            path = await self._copy(inside)
        self.done(f"written to {path}")
        return path

    async def _copy(self, prefix: str) -> str:
        path = f"{prefix}{self._tree.zxid:x}"
        await self._replica.backup(path)
        return path

    def _in_thread(self, work: Callable[..., T], *arguments: object) -> Deferred[T]:
        return deferToThreadPool(self._reactor, self._reactor.getThreadPool(), work, *arguments)

    def _on_disk(self, work: Callable[[str, bool], None], prefix: str, is_limited: bool) -> Deferred[None]:
        return BlockingCall(os.path.dirname(os.path.abspath(prefix)), work).deferred(prefix, is_limited)

    def _prepare_beside(self, prefix: str, is_limited: bool) -> None:
        if is_limited and os.access(os.path.dirname(os.path.abspath(prefix)), os.W_OK):
            self._require_space(prefix, is_limited)

    def _prepare_inside(self, prefix: str, is_limited: bool) -> None:
        directory = self._replica.directory
        directory.files.make_directory(os.path.dirname(prefix))
        directory.files.sync_directory(directory.path)
        self._require_space(prefix, is_limited)

    def _require_space(self, prefix: str, counts_copies: bool) -> None:
        folder = os.path.dirname(os.path.abspath(prefix))
        sizes = _copies_bytes(prefix) if counts_copies else []
        try:
            size_bytes = os.path.getsize(os.path.join(self._replica.directory.state_path, DATA_FILE))
        except FileNotFoundError:
            size_bytes = self._replica.checkpoint_bytes()
        needed_bytes = 2 * size_bytes + sum(sizes)
        advice = "move earlier backups away, or use `znoded backup FILE`, which needs no room there"
        if len(sizes) >= MAX_COPIES:
            raise NoSpaceForBackup(f"{folder} holds {len(sizes)} backups; {advice}")
        if shutil.disk_usage(folder).free < needed_bytes:
            raise NoSpaceForBackup(f"{folder} has less than {needed_bytes} bytes free; {advice}")

    async def _to_archive(self, allows_stale: bool) -> ArchiveWriter:
        is_current = await self._catch_up(allows_stale)
        source = await self._replica.backup_source()
        try:
            return await self._in_thread(_archive, source, is_current, self._replica.cluster_id)
        except BaseException:
            source.close()
            raise

    async def _catch_up(self, allows_stale: bool) -> bool:
        """Wait until every acknowledged write is applied here, and return whether a quorum has confirmed that."""
        if not self._replica.has_joined or not self._replica.applied_index:
            raise NothingToBackUp("the member has not joined its cluster yet: there is nothing to back up")
        deadline_s = self._reactor.seconds() + CONFIRM_S
        while not (is_current := await self._confirm(deadline_s - self._reactor.seconds())) and not allows_stale:
            if self._reactor.seconds() + CONFIRM_PAUSE_S > deadline_s:
                raise NoQuorum(
                    "no quorum confirmed that this member is up to date, so a backup could lack acknowledged writes; "
                    "retry or use another member; to rescue what it has, add consistency=serializable to the "
                    "request, or run `znoded backup` with --allow-stale"
                )
            await deferLater(self._reactor, CONFIRM_PAUSE_S)
        return is_current

    def _confirm(self, timeout_s: float) -> Deferred[bool]:
        confirmed: Deferred[bool] = Deferred()
        self._replica.confirm_reads(lambda is_current: None if confirmed.called else confirmed.callback(is_current))
        return confirmed.addTimeout(max(timeout_s, 0), self._reactor, lambda _failure, _timeout_s: False)


def _copies_bytes(prefix: str) -> list[int]:
    sizes = []
    for path in glob.glob(os.path.join(glob.escape(prefix) + "*", "state", DATA_FILE)):
        with suppress(OSError):  # the copy may be moved away meanwhile
            sizes.append(os.path.getsize(path) + COPY_OVERHEAD_BYTES)
    return sizes


def _archive(source: CheckpointSource, is_current: bool, cluster_id: str) -> ArchiveWriter:
    (zxid,) = LONG.unpack(dict(source.read(META))[b"zxid"])
    created = datetime.now(UTC).isoformat(timespec="seconds")
    header = Header(zxid, source.index, source.term, created, __version__, is_current, cluster_id)
    return ArchiveWriter(with_recent_history(source, wall_ms()), header)
