"""Reads back, in a thread, the entries that a start has left on disk, as the core gets to apply them."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.threads import deferToThreadPool
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.core.messages import Entry
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.replica.lifecycle import Lifecycle
from znoded.zab_raft.storage.log_reader import LogReader


class Replay:
    """One read at a time. `wake()` asks for a turn of the `ReadyLoop` soon."""

    def __init__(
        self, reactor: Reactor, node: Node, life: Lifecycle, log_path: str, pool: ThreadPool, wake: Callable[[], None]
    ) -> None:
        self._reactor = reactor
        self._node = node
        self._life = life
        self._log_path = log_path
        self._pool = pool
        self._wake = wake
        self._reader: LogReader | None = None
        self._is_reading = False

    def read_wanted(self) -> None:
        """Begin the next read, if the core waits for one."""
        log = self._node.raft.log
        if self._is_reading or self._life.failed or not (wanted := log.wanted_from_disk):
            return
        self._is_reading = True
        reader = self._reader or LogReader(self._log_path, wanted.start)
        arguments = wanted.stop, self._node.raft.options.message_bytes, log.stored.term_runs
        reading = deferToThreadPool(self._reactor, self._pool, reader.read, *arguments)
        reading.addBoth(self._was_read, reader)

    def _was_read(self, result: list[Entry] | Failure, reader: LogReader) -> None:
        log = self._node.raft.log
        self._is_reading, self._reader = False, None
        if not log.wanted_from_disk:
            return  # a snapshot takes the place of the log
        if not isinstance(result, Failure):
            log.stored.unread.entries += result
            if reader.next_index < log.stored.unread.end_index:
                self._reader = reader
        else:
            self._life.fail(result.value or RuntimeError("cannot read the log"))
        self._wake()
