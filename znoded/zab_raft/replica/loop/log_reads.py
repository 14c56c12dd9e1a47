"""Reads log entries that are not in memory, in a thread: for followers that lag, and to apply them after a start."""

from __future__ import annotations

from functools import partial

from twisted.internet.threads import deferToThreadPool
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from znoded.zab_raft.core.leadership import Leadership
from znoded.zab_raft.core.messages import Entry
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.errors import LogDamaged
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.log_reader import LogReader

#: Append messages filled per disk read. A read takes at least one reactor iteration, in which a busy leader appends
#: several messages' worth of new writes.
APPENDS_PER_READ = 6
Appends = list[list[Entry]]


class LogReads:
    """Reads log entries from disk, with at most one read in flight per follower and one for local replay.

    It has its own thread pool, because the checkpoint's pool may verify for minutes, or hang with its disk.
    """

    def __init__(
        self, node: Node, driver: Driver, directory: DataDirectory, pool: ThreadPool, events: EventLog
    ) -> None:
        self.pool = pool
        self._reactor = driver.reactor
        self._node = node
        self._driver = driver
        self._reader_from = partial(LogReader, directory.log_path, files=directory.files)
        self._events = events
        self._readers: dict[int, LogReader] = {}
        self._reading: set[int] = set()
        self._replay_reader: LogReader | None = None
        self._is_replaying = False

    def read_unapplied(self) -> None:
        """Start reading from disk the next entries to apply, if the log was too long to load whole at startup."""
        log = self._node.raft.log
        if self._is_replaying or self._driver.failed or not (wanted := log.wanted_from_disk):
            return
        self._is_replaying = True
        reader = self._replay_reader or self._reader_from(wanted.start)
        arguments = wanted.stop, self._node.raft.options.message_bytes, log.stored.term_runs
        reading = deferToThreadPool(self._reactor, self.pool, reader.read, *arguments)
        reading.addBoth(self._unapplied_read_done, reader)

    def _unapplied_read_done(self, result: list[Entry] | Failure, reader: LogReader) -> None:
        log = self._node.raft.log
        self._is_replaying, self._replay_reader = False, None
        if not log.wanted_from_disk:
            return  # a snapshot is replacing the log
        if not isinstance(result, Failure):
            log.stored.unread.entries += result
            if reader.next_index < log.stored.unread.end_index:
                self._replay_reader = reader
        else:
            self._driver.fail(result.value or RuntimeError("cannot read the log"))
        self._driver.wake()

    def tick(self) -> None:
        """Drop the readers of followers that no longer need entries from disk. Each reader buffers a log record."""
        following = self._node.progress
        self._readers = {
            raft_id: reader
            for raft_id, reader in self._readers.items()
            if raft_id in following and following[raft_id].next_index < self._node.first_index
        }

    def read_for_followers(self, leadership: Leadership) -> None:
        """Start a disk read for each follower whose next entries the Raft core has requested."""
        wanted, leadership.entries_wanted = leadership.entries_wanted, set()
        stored = self._node.raft.log.stored
        for raft_id in sorted(wanted - self._reading):
            progress = leadership.progress.get(raft_id)
            if progress is None or not stored.oldest_index <= progress.next_index < stored.first_index:
                continue
            reader = self._readers.get(raft_id)
            if reader is None or reader.next_index != progress.next_index:
                reader = self._readers[raft_id] = self._reader_from(progress.next_index)
            self._reading.add(raft_id)
            options = self._node.raft.options
            free_slots = (options.window_bytes - progress.window.bytes) // options.message_bytes
            count = max(1, min(APPENDS_PER_READ, free_slots))
            arguments = reader, count, stored.first_index, options.message_bytes, stored.term_runs
            reading = deferToThreadPool(self._reactor, self.pool, _read_appends, *arguments)
            reading.addBoth(self._follower_read_done, leadership, raft_id, reader)

    def _follower_read_done(
        self, result: Appends | Failure, leadership: Leadership, raft_id: int, reader: LogReader
    ) -> None:
        """Pass the entries read for a follower to the Raft core, or handle the read error.

        The entries are dropped if the leadership has changed, since they may have been replaced. A read error is fatal
        if this member has not applied the entry yet; its next start then repairs the log.
        """
        self._reading.discard(raft_id)
        if self._driver.failed or leadership is not self._node.raft.leadership:
            self._readers.pop(raft_id, None)
            return
        if not isinstance(result, Failure):
            for entries in result:
                self._driver.guarded(leadership.entries_read, raft_id, entries)
        elif isinstance(result.value, LogDamaged | OSError) and reader.next_index <= self._node.applied_index:
            self._readers.pop(raft_id, None)
            if reader.next_index >= self._node.raft.log.oldest_index:  # else a checkpoint has removed it meanwhile
                self._events.log_unreadable(raft_id, str(result.value))
                self._driver.guarded(leadership.entries_unreadable, reader.next_index)
        else:
            self._driver.fail(result.value or RuntimeError("cannot read the log"))
        self._driver.wake()


def _read_appends(
    reader: LogReader, count: int, end_index: int, message_bytes: int, term_runs: list[tuple[int, int]]
) -> Appends:
    appends: Appends = []
    while len(appends) < count and reader.next_index < end_index:
        appends.append(reader.read(end_index, message_bytes, term_runs))
    return appends
