"""Scheduled backups. The leader takes one when the newest backup in the store is older than the interval.

Only the stored backups show when the last one was taken, so a restart or a failover neither skips a backup nor takes
two. Retention counts only this cluster's backups: a cluster that was started empty by mistake must not rotate out its
predecessor's backups. A name has only the start of the cluster id, which all clusters recovered from one cluster
share, so a backup's zxid must fit too.
"""

from __future__ import annotations

import io
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any, BinaryIO

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.common.backoff import Backoff
from znoded.common.metrics.metric import PARENT, Metric, gauge
from znoded.config.schema import BackupConfig
from znoded.member.backup.backups import Backups
from znoded.member.backup.extras import extra_needed, open_store
from znoded.member.backup.store import CELL_DIGITS, BackupError, Store, Stored, backups_among
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.zab_raft.errors import StorageError
from znoded.zab_raft.replica.checkpoints.archive import ArchiveWriter
from znoded.zab_raft.replica.replica import Replica

CHECK_S = 0.5
#: The initial and maximum delay of the exponential backoff after a failure.
RETRY_FIRST_S, RETRY_LAST_S = 2.0, 300.0
_STOPPING = "the member is stopping"

log = Logger()


class Schedule:
    """Takes periodic backups while this member is the leader, and deletes old ones.

    The constructor raises BackupError for a missing library or a bad key, so the member never starts without backups.
    """

    def __init__(self, config: BackupConfig, backups: Backups, replica: Replica, reactor: Reactor) -> None:
        self._config, self._backups, self._replica, self._reactor = config, backups, replica, reactor
        self._store: Store = open_store(config.destination, config.s3_endpoint, config.s3_region)
        self._encode = _encoder(config)
        self._checks = Periodic(reactor, self._check)
        self._due_s = 0.0
        self._backoff = Backoff(RETRY_FIRST_S, RETRY_LAST_S)
        self._term = 0
        #: When the pending backup became due at this leader, and how many attempts have failed since.
        self._due_since_s: float | None = None
        self._failures = 0
        self._running: Deferred[None] | None = None
        self._store_call: Deferred[Any] | None = None

    def start(self) -> None:
        self._checks.start(CHECK_S, now=False)

    async def stop(self) -> None:
        """Stop the schedule and abort a running backup. Waits for its local cleanup, but not for a hung upload."""
        self._checks.stop()
        if self._store_call is not None and not self._store_call.called:
            self._store_call.errback(BackupError(_STOPPING))
        if self._running is not None:
            await self._running

    def metrics(self) -> Iterator[Metric]:
        """Yield metrics: how long the scheduled backup is overdue, and how often it has failed since it became due."""
        due_s = 0 if self._due_since_s is None else self._reactor.seconds() - self._due_since_s
        yield gauge("scheduled_backup_due_seconds", due_s, "seconds", "For how long a backup has been due", PARENT)
        yield gauge("scheduled_backup_failures", self._failures, "attempts", "Failures since it became due", PARENT)

    def _check(self) -> None:
        replica = self._replica
        is_due = replica.term != self._term or self._reactor.seconds() >= self._due_s
        if not replica.leads:
            self._due_since_s, self._failures = None, 0
        elif is_due and self._due_since_s is None:
            self._due_since_s = self._reactor.seconds()
        if is_due and replica.leads and (self._running is None or self._running.called):
            self._term = replica.term
            self._running = Deferred.fromCoroutine(self._run())
            self._running.addErrback(lambda failure: log.failure("a scheduled backup failed", failure))

    async def _run(self) -> None:
        interval_s = self._config.interval_ms / 1000
        cell = self._replica.directory.meta.cell[:CELL_DIGITS]
        self._due_s = self._reactor.seconds() + RETRY_LAST_S
        try:
            found = backups_among(await self._in_thread(self._store.names))
            stored = [each for each in found if each.cell == cell and self._backups.is_own_zxid(each.zxid)]
            if stored:
                self._backups.note_existing(stored[-1].time_s)
            # Check all backups, not just the last: one dated by a fast clock can sort last until the next write.
            wait_s = max((interval_s - abs(time.time() - each.time_s) for each in stored), default=0.0)
            if wait_s <= 0:
                await self._take(cell)
                await self._in_thread(self._clean_up, cell, stored)
            self._backoff.reset()
            self._due_since_s, self._failures = None, 0
        except (BackupError, StorageError, OSError) as error:
            self._failures += 1
            wait_s = min(self._backoff.next(), interval_s)
            if self._checks.running:
                self._backups.failed(f"{error}; retrying in {wait_s:.0f} s")
        self._due_s = self._reactor.seconds() + wait_s

    async def _take(self, cell: str) -> None:
        with closing(await self._backups.open_archive()) as archive:
            name = Stored(cell, archive.header.zxid, int(time.time()), bool(self._config.age_recipients)).name
            await self._in_thread(self._upload, archive, name)
        self._backups.done(f"written to {self._store.location_of(name)}")

    def _upload(self, archive: ArchiveWriter, name: str) -> None:
        with self._encode(io.BufferedReader(_ArchiveStream(archive))) as content:
            self._store.put(name, content)

    def _clean_up(self, cell: str, older: list[Stored]) -> None:
        """Once a new backup is stored, delete the `older` ones beyond the retention count, and unfinished uploads."""
        for backup in older[: max(0, len(older) + 1 - self._config.keep)]:
            self._store.delete(backup.name)
        self._store.drop_unfinished(cell)

    def _in_thread(self, call: Callable[..., Any], *arguments: object) -> Deferred[Any]:
        """Call the backup store in a daemon thread. A call that hung in the reactor's pool would block the exit."""
        if not self._checks.running:
            raise BackupError(_STOPPING)
        result: Deferred[Any] = Deferred()
        self._store_call = result

        def finish(outcome: object) -> None:
            if not result.called:
                result.errback(outcome) if isinstance(outcome, Failure) else result.callback(outcome)

        def work() -> None:
            try:
                outcome = call(*arguments)
            except BaseException:
                outcome = Failure()
            self._reactor.callFromThread(finish, outcome)

        threading.Thread(target=work, name="backup store", daemon=True).start()
        return result


def check_backup_config(config: BackupConfig) -> None:
    """Raise BackupError if the backup settings would stop a member from starting. Does not contact the store."""
    open_store(config.destination, config.s3_endpoint, config.s3_region)
    _encoder(config)


def _encoder(config: BackupConfig) -> Callable[[BinaryIO], BinaryIO]:
    if not config.age_recipients:
        return lambda plain: plain
    with extra_needed("backup.age_recipients"):
        from znoded.member.backup import age
    recipients = age.recipients_of(config.age_recipients)
    return lambda plain: age.encrypted(plain.read, recipients)


class _ArchiveStream(io.RawIOBase):
    def __init__(self, archive: ArchiveWriter) -> None:
        self._archive = archive
        self._piece = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        piece = self._piece or memoryview(self._archive.next())
        count = min(len(buffer), len(piece))
        buffer[:count], self._piece = piece[:count], piece[count:]
        return count
