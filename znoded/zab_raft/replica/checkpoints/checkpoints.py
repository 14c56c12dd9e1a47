"""Decides what goes into a replica's next checkpoint, and how much of the log to drop once it is stored."""

from __future__ import annotations

import os
import shutil
from collections.abc import Generator
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred, inlineCallbacks

from znoded.zab_raft.core.messages import Snapshot
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.progress import Progress
from znoded.zab_raft.errors import CheckpointFailed
from znoded.zab_raft.replica.checkpoints.last_entry import with_last_entry
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.loop.log_writer import LogWriter
from znoded.zab_raft.replica.machine import StateMachine
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.timings import Timings
from znoded.zab_raft.storage.checkpoint import DATA_FILE, Checkpoint
from znoded.zab_raft.storage.checkpointer import Checkpointer, Increment
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.seed import copy_checkpoint

EVIDENCE_FOLDER = "diverged"
#: The share of free disk space that a diverged state's copy may use. The repair needs space for two checkpoints.
FREE_SPACE_SHARE = 1 / 4


class ReceivedSnapshot(NamedTuple):
    """A snapshot received from the leader, and the directory that holds its checkpoint."""

    snapshot: Snapshot
    path: str


class Checkpoints:
    """The replica's `CheckpointListener`: supplies each checkpoint's content, then compacts the log."""

    def __init__(
        self,
        node: Node,
        driver: Driver,
        checkpointer: Checkpointer,
        *,
        directory: DataDirectory,
        members: MembershipTracker,
        log: LogWriter,
        events: EventLog,
        timings: Timings,
    ) -> None:
        self.checkpointer = checkpointer
        #: The received snapshot that is about to replace the checkpoint, if any.
        self.arrival: ReceivedSnapshot | None = None
        #: What has happened to the data files, if a start would not find them. No snapshot can be installed then.
        self.lost_files = ""
        self._node = node
        self._driver = driver
        self._directory = directory
        self._store = checkpointer.store
        self._members = members
        self._log = log
        self._events = events
        self._timings = timings
        self._saving_bytes = 0

    def digest(self, machine: StateMachine) -> Deferred[int | None] | None:
        """Start hashing the current state. Returns None if stopping or installing a snapshot; fires None on failure."""
        return None if self.arrival or self._driver.closed else self.checkpointer.digest(*machine.digest_input())

    @inlineCallbacks
    def store_applied(self) -> Generator[Deferred[Any], Any, None]:
        """Checkpoint everything applied so far, for a backup. Fails with `CheckpointFailed`."""
        index = self._node.applied_index
        if self._store.index == index and not self.arrival and self.checkpointer.has_work(index):
            yield self._store_now()  # a failure only leaves extra history in the backup
        while self._store.index < index:
            if self.arrival:
                raise CheckpointFailed("no backup was made: a snapshot of the leader is put in place just now")
            if not (yield self._store_now()):
                raise CheckpointFailed("no backup was made: the checkpoint cannot be stored")

    @inlineCallbacks
    def _store_now(self) -> Generator[Deferred[Any], Any, bool]:
        """Store a checkpoint. Fires with False if that fails, or would have to wait for the log on a full disk."""
        node, stored = self._node, self.checkpointer.begin().addCallback(lambda _none: self._driver.waiters.poke())
        yield self._driver.wait_until(
            lambda: stored.called or (not self._log.has_space and node.durably_applied_index < node.applied_index), None
        )
        return stored.called and not (self.checkpointer.is_stuck or self._driver.failed)

    @inlineCallbacks
    def keep_evidence(self) -> Generator[Deferred[Any], Any, str]:
        """Save a copy of the diverged state for diagnosis. Fires with a sentence that says where the copy is.

        A checkpoint is stored first, because replaying the log would not reproduce corruption in memory.
        """
        yield self.checkpointer.idle
        yield self.checkpointer.begin()
        where: str = yield self.checkpointer.in_thread(keep_evidence, self._directory, self._store)
        return where

    def next_increment(self) -> Increment | None:
        snapshot = self._node.snapshot() if self._driver.error is None else None
        if snapshot is None or not self.checkpointer.has_work(snapshot.index):
            return None
        self._timings.checkpoint_began()
        log = self._node.raft.log
        self._saving_bytes = log.stored.unsaved_bytes + log.ahead_bytes
        cluster = with_last_entry(self._members.changes(), log, snapshot.index)
        return Increment(snapshot, cluster, self._wait_until_durable(snapshot.index))

    def _wait_until_durable(self, index: int) -> Deferred[bool]:
        """Wait until the log is durable up to `index`. Fires with False if the replica stops or gets a snapshot."""
        log = self._node.raft.log
        waiting = self._driver.wait_until(lambda: log.durably_applied >= index or bool(log.unstable.snapshot), None)
        return waiting.addCallback(lambda _none: log.durably_applied >= index)

    def checkpoint_crashed(self, error: BaseException) -> None:
        self._driver.fail(error)

    def checkpoint_stored(self, snapshot: Snapshot) -> None:
        self._timings.checkpoint_stored(snapshot.index)
        self._node.raft.log.stored.unsaved_bytes -= self._saving_bytes
        followers = self._followers()
        needed = {raft_id: progress.needed_index for raft_id, progress in followers.items()}
        advancing = min((each.needed_index for each in followers.values() if self._is_advancing(each)), default=None)
        keep_from = self._log.retention.keep_from(
            snapshot.index, min(needed.values(), default=snapshot.index + 1), advancing
        )
        for raft_id, index in needed.items():
            if index < keep_from:
                self._events.fell_behind(raft_id)
        self._driver.guarded(self._node.compact, snapshot, keep_from)
        # Drop unreadable entries too, so that the next start does not run into them.
        readable_from = min(self._node.raft.log.stored.oldest_index, snapshot.index + 1)
        self._log.thread.forget(max(keep_from, readable_from) - 1)
        if advancing is not None and advancing <= snapshot.index and not self._driver.failed:
            checkpoint_file = os.path.join(self._store.path, DATA_FILE)
            self.checkpointer.in_thread(self._log.retention.measure_space, self._directory.log_path, checkpoint_file)
        self._driver.wake()  # a follower may be waiting for this checkpoint

    def _followers(self) -> dict[int, Progress]:
        """Return the followers for which the log is retained, by raft id. A full disk retains it for none.

        A follower that is catching up counts even while disconnected, since a slow link may also be unreliable.
        """
        node = self._node
        oldest_index = node.raft.log.oldest_index if self._log.has_space else node.last_index + 1
        return {
            raft_id: progress
            for raft_id, progress in node.progress.items()
            if raft_id != node.id
            and progress.needed_index >= oldest_index
            and (self._members.is_connected(raft_id) or (progress.is_catching_up and self._is_advancing(progress)))
        }

    def _is_advancing(self, progress: Progress) -> bool:
        return progress.idle_ticks < self._node.raft.options.snapshot_ticks


def keep_evidence(directory: DataDirectory, store: Checkpoint) -> str:
    """Copy a checkpoint that differs from the other members' to `DATA/diverged/`, for diagnosis. Blocks.

    The first copy, which is closest to the cause, and the latest are kept. Returns a sentence for the operator: where
    the copy is, or why there is none.
    """
    folder = directory.files.locate(os.path.join(directory.path, EVIDENCE_FOLDER))
    first, latest, partial = (os.path.join(folder, name) for name in ("first", "latest", "partial"))
    path = latest if os.path.exists(first) else first
    try:
        directory.files.make_directory(folder)
        shutil.rmtree(partial, ignore_errors=True)
        size_bytes = store.used_bytes()
        if size_bytes > FREE_SPACE_SHARE * shutil.disk_usage(folder).free:
            return f"its state is not kept: {size_bytes} bytes are more than a quarter of the free disk space"
        shutil.rmtree(path, ignore_errors=True)
        copy_checkpoint(directory, store, partial)
        directory.files.rename(partial, path)
        directory.files.sync_directory(folder)
    except (CheckpointFailed, OSError) as error:
        return f"its state is not kept: {error}"
    return f"its state is kept in {path}, which `znoded alarms compare` compares with a backup"
