"""Writes the state machine's changes to the checkpoint in a thread: periodically, at a size threshold, or on demand.

It also verifies the checkpoint periodically, rewrites a damaged one from memory, and compacts a sparse one. Rewriting
and compacting build a new file in a subdirectory, verify it, and rename it into place.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Callable, Collection, Generator, Iterator
from contextlib import closing, contextmanager
from typing import Any, NamedTuple, Protocol, TypeVar, cast

from twisted.internet.defer import Deferred, inlineCallbacks, succeed
from twisted.internet.threads import deferToThreadPool
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.core.messages import Snapshot
from znoded.zab_raft.errors import CheckpointFailed
from znoded.zab_raft.storage.checkpoint import DATA_FILE, SCRATCH, Checkpoint, ReadTable
from znoded.zab_raft.storage.increment import Changes
from znoded.zab_raft.storage.options import StorageOptions
from znoded.zab_raft.storage.table_digests import state_digest

#: The file is compacted when it exceeds twice its data by this much. Compaction copies the data, so it then costs less
#: than the writes that left the free pages.
SLACK_BYTES = 16 << 20
T = TypeVar("T")
_log = Logger()
#: Call malloc_trim after storing this many changes: they leave gaps in the heap that later changes will not all fill.
TRIM_AFTER_ITEMS = 50_000
#: How often the checkpoint is verified. A running member can repair damage from memory; after a restart it cannot.
SCRUB_INTERVAL_S = 3600.0


class CheckpointedMachine(Protocol):
    """What a state machine must provide to be checkpointed. It is called in the reactor thread unless noted."""

    @property
    def loose_tables(self) -> Collection[bytes]:
        """The names of the tables whose items are only looked up through references in other tables, as for history.

        New items may therefore be stored before the references to them. These tables are never loaded as a whole, so
        each item has its own checksum. Their keys must not exceed KEY_BYTES_LIMIT.
        """

    def check_loose(self, read_table: ReadTable, read_part: Callable[[bytes, bytes, slice], bytes | None]) -> str:
        """Verify the stored items that have their own checksums, and return an error message or "".

        Runs in another thread. `read_table` reads a whole table, and `read_part(table, key, slice)` part of a value.
        """

    @property
    def dirty_bytes(self) -> int:
        """About how many bytes `take_changes` would return."""

    @property
    def unstored_bytes(self) -> int:
        """The extra memory, beyond the state itself, that pending changes occupy until they are checkpointed."""

    def load(self, read_table: ReadTable) -> None:
        """Replace the state with the contents of a checkpoint's tables."""

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        """Apply commands whose log indexes are `first_index`, `first_index + 1`, ..; never raises for any command."""

    def take_changes(self) -> Changes:
        """Return all changes since the previous call, up to the last applied command.

        Another thread reads the result, so the state machine must not modify it afterwards.
        """

    def take_everything(self) -> Changes:
        """Like `take_changes`, but return the entire state, to rebuild a damaged checkpoint from scratch."""

    def changes_stored(self) -> None:
        """Called when the changes from the last `take_changes` or `take_everything` are durable."""

    def restore_changes(self, changes: Changes) -> None:
        """Mark changes that could not be stored as pending again. Newer changes to the same keys take precedence."""


def checkpoint_pool() -> ThreadPool:
    """Create the pool whose single thread, started on demand, writes and reads checkpoints."""
    return ThreadPool(0, 1, "checkpoint")


class Increment(NamedTuple):
    """Describes the next checkpoint: `snapshot` is its log position, and `cluster` the metadata to store with it."""

    snapshot: Snapshot
    cluster: Changes
    #: Fires with True when the log is durable up to `snapshot`, or False if it never will be. The write waits for it.
    logged: Deferred[bool]


class CheckpointListener(Protocol):
    """The callbacks through which a `Checkpointer` learns the next checkpoint's position and reports the result."""

    def next_increment(self) -> Increment | None:
        """Return the log position and cluster metadata for the next checkpoint; None if there is nothing to store."""

    def checkpoint_stored(self, snapshot: Snapshot) -> None:
        """Called when the checkpoint at `snapshot` is durable."""

    def checkpoint_crashed(self, error: BaseException) -> None:
        """Called when checkpointing raised an unexpected exception, which indicates a bug."""


class Checkpointer:
    """Schedules checkpoints, and writes the changes of `machine` to `store` in a background thread."""

    def __init__(
        self,
        reactor: Reactor,
        options: StorageOptions,
        store: Checkpoint,
        machine: CheckpointedMachine,
        pool: ThreadPool,
    ) -> None:
        self.is_stuck = False
        #: Whether the last checkpoint failed. Unlike `is_stuck`, this stays set during the retry.
        self.has_failed = False
        self._reactor = reactor
        self._options = options
        self.store = store
        self._machine = machine
        self._pool = pool
        self._busy: Deferred[None] = succeed(None)
        self._submitted: Deferred[Any] = succeed(None)  # fires once the latest checkpoint is queued for the thread
        self._begun_calls = self._ended_calls = 0
        self._taken_index = 0  # the base index of the pending changes, unless a later snapshot was installed
        # The memory held by unstored changes: those being written, those waiting for the next checkpoint, and those
        # that were waiting right after the first very large batch.
        self._storing_bytes = self._waiting_bytes = self._burst_bytes = 0
        self._untrimmed_items = 0  # stored since the last malloc_trim
        self._scrubbed_s = reactor.seconds()
        self._may_compact = True  # False from a failed compaction until the next scrub

    def start(self, listener: CheckpointListener) -> None:
        """Start the thread pool and the timer for periodic checkpoints."""
        self._listener = listener
        self._pool.start()
        self._schedule()

    def stop(self) -> None:
        """Stop the timer and the thread pool. The caller must first wait for any checkpoint in progress (`idle`)."""
        if self._timer.active():
            self._timer.cancel()
        self._pool.stop()

    @property
    def idle(self) -> Deferred[None]:
        """A Deferred that fires when the checkpoint in progress, if any, has succeeded or failed."""
        return _after(self._busy)

    def in_thread(self, call: Callable[..., T], *arguments: object) -> Deferred[T]:
        """Run `call` in the checkpoint thread, after the work that is already queued there."""
        self._begun_calls += 1
        return deferToThreadPool(cast(Any, self._reactor), self._pool, call, *arguments).addBoth(self._call_ended)

    def _call_ended(self, result: Any) -> Any:
        self._ended_calls += 1
        return result

    @property
    def steps(self) -> int | None:
        """A progress counter of the checkpoint thread, for detecting a hung disk. None while the thread is idle."""
        return self._ended_calls + self.store.steps if self._begun_calls > self._ended_calls else None

    def digest(self, changes: Changes, rest: bytes) -> Deferred[int | None]:
        """Compute the 64-bit digest of the whole state, from the checkpoint's table digests and the unstored `changes`.

        `rest` is the encoded state that is in no table. The work runs in the checkpoint thread. Fires with None if the
        checkpoint is unreadable or its last write failed.
        """

        def compute(index: int) -> int | None:
            tables = self.store.digest(changes, index)
            return None if tables is None else state_digest(tables, rest)

        index = max(self._taken_index, self.store.index)
        return _after(self._submitted).addCallback(lambda _none: self.in_thread(compute, index))

    @inlineCallbacks
    def verify(self) -> Generator[Deferred[Any], Any, bool]:
        """Verify the checkpoint, and rewrite it from memory if it is damaged. Fires with whether it was intact."""
        yield self.in_thread(self._scrub)
        if not self.store.damage:
            return True
        yield self.idle
        if self._timer.active():
            yield self.begin()
        return False

    def on_applied(self) -> None:
        """Account for newly applied commands, and start a checkpoint if enough changes are pending."""
        before_bytes, self._waiting_bytes = self._waiting_bytes, self._machine.unstored_bytes
        if not self._burst_bytes and 2 * (self._waiting_bytes - before_bytes) > self._options.unstored_limit_bytes:
            self._burst_bytes = self._waiting_bytes
        if self._is_due and not self.is_stuck:
            self.begin()

    def has_work(self, index: int) -> bool:
        """Return whether a checkpoint at the applied index `index` would have anything to write.

        That can be true even if no command was applied since the last checkpoint: the state machine also drops and
        compresses old data in the background, and those changes take memory until they are stored.
        """
        is_changed = index == self.store.index and self._machine.dirty_bytes + self._machine.unstored_bytes > 0
        return index > self.store.index or is_changed or bool(self.store.damage)

    @property
    def _is_due(self) -> bool:
        machine, options = self._machine, self._options
        is_holding_much = 4 * self._waiting_bytes >= options.unstored_limit_bytes
        # Pending changes hold each value twice in memory: the old one and the new one.
        return is_holding_much or max(machine.dirty_bytes, self._waiting_bytes // 2) >= options.checkpoint_bytes

    @property
    def unstored_bytes(self) -> int:
        """The memory held by changes that are not checkpointed yet, as counted for slowing writes down.

        One large deletion can exceed `unstored_limit_bytes` many times over. So that writes continue, its memory plus
        that of the checkpoint being written is capped at 3/4 of the limit, unless checkpoints are failing.
        """
        waiting_bytes = self._machine.unstored_bytes
        if self.has_failed:
            return self._storing_bytes + waiting_bytes
        burst_bytes = min(self._burst_bytes, waiting_bytes)
        max_bytes = self._options.unstored_limit_bytes * 3 // 4
        return min(self._storing_bytes + burst_bytes, max_bytes) + waiting_bytes - burst_bytes

    @property
    def is_behind(self) -> bool:
        """Whether changes that await a checkpoint have reached half of their memory limit, so writes must slow down."""
        return 2 * (self._storing_bytes + self._waiting_bytes) >= self._options.unstored_limit_bytes

    @property
    def free_bytes(self) -> int | None:
        """How much of `unstored_limit_bytes` is left for new changes while a very large checkpoint is being written.

        That is a checkpoint whose own changes exceed the limit. At all other times this is None.
        """
        limit_bytes = self._options.unstored_limit_bytes
        return limit_bytes - self._machine.unstored_bytes if self._storing_bytes > limit_bytes else None

    def begin(self) -> Deferred[None]:
        """Start a checkpoint, unless one is running or nothing has changed. Fires when the running one has ended."""
        if self._busy.called and (increment := self._listener.next_increment()):
            self._taken_index = increment.snapshot.index
            self._storing_bytes, self._waiting_bytes, self._burst_bytes = self._machine.unstored_bytes, 0, 0
            damage = self.store.damage
            try:
                changes = self._machine.take_everything() if damage else self._machine.take_changes()
            except Exception as error:
                self._listener.checkpoint_crashed(error)  # the set of changes is lost, but the log has the commands
                return self.idle
            self._busy = Deferred()
            self._submitted = increment.logged.addCallback(self._submit, increment, changes, damage)
            self._untrimmed_items += sum(map(len, changes.values()))
            if self._untrimmed_items >= TRIM_AFTER_ITEMS:
                self._untrimmed_items = 0
                self._busy.addCallback(lambda _none: self.in_thread(malloc_trim))
        return self.idle

    def _submit(self, is_logged: bool, increment: Increment, changes: Changes, damage: CheckpointFailed | None) -> None:
        busy, snapshot = self._busy, increment.snapshot
        if is_logged:
            writing = self.in_thread(self._write, {**changes, **increment.cluster}, snapshot, damage)
            writing.addCallbacks(lambda _none: self._stored(snapshot), lambda failure: self._failed(failure, changes))
            writing.chainDeferred(busy)
        else:
            self._restore_changes(changes)
            busy.callback(None)

    def _write(self, changes: Changes, snapshot: Snapshot, damage: CheckpointFailed | None) -> None:
        """Write `changes` to the checkpoint, or rebuild it from them if it has `damage`. Runs in a thread."""
        if damage:
            _log.error("{damage}; it is rewritten from memory, without its history. Check the disk", damage=damage)
            rewrite(self.store, changes, snapshot.index, snapshot.term, self._machine.loose_tables)
            if self.store.is_lost:
                _log.warn("The new checkpoint is a temporary file: a backup reads it, but a restart will not find it")
            else:
                _log.info("The checkpoint in {path} is repaired", path=self.store.path)
            return
        self.store.write(changes, snapshot.index, snapshot.term)
        try:
            if self._may_compact and (freed_bytes := compact_if_sparse(self.store)):
                _log.info("The checkpoint is compacted: {freed_bytes} bytes are freed", freed_bytes=freed_bytes)
        except (CheckpointFailed, OSError) as error:
            self._may_compact = False
            _log.warn("The checkpoint is not compacted: {error}", error=error)

    def _scrub(self) -> None:
        """Verify the checkpoint, in its thread. Corruption sets `store.damage`, and the next checkpoint repairs it."""
        self._may_compact = True
        try:
            self.store.source().close()
        except CheckpointFailed as error:
            _log.error("The periodic verification of the checkpoint failed: {error}", error=error)

    def _stored(self, snapshot: Snapshot) -> None:
        self.is_stuck = self.has_failed = False
        self._storing_bytes = 0
        self._machine.changes_stored()
        self._listener.checkpoint_stored(snapshot)
        if self._is_due and self._timer.active():
            self._timer.reset(0)  # the next checkpoint is already due, and no further command may come to start it

    def _restore_changes(self, changes: Changes) -> None:
        self._storing_bytes = 0
        self._machine.restore_changes(changes)
        self._waiting_bytes = self._machine.unstored_bytes

    def _failed(self, failure: Failure, changes: Changes) -> None:
        self._restore_changes(changes)
        self.is_stuck = self.has_failed = True
        if failure.check(CheckpointFailed):
            _log.error("{error}; retrying", error=failure.getErrorMessage())
        else:
            self._listener.checkpoint_crashed(cast(BaseException, failure.value))

    def _on_timer(self) -> None:
        self._schedule()
        self.is_stuck = False
        self._waiting_bytes = self._machine.unstored_bytes  # a snapshot may have replaced the state
        self.begin()
        self.has_failed &= not self._busy.called or self.is_stuck  # cleared if nothing is left to store
        if self._reactor.seconds() - self._scrubbed_s >= SCRUB_INTERVAL_S:
            self._scrubbed_s = self._reactor.seconds()
            self.in_thread(self._scrub)

    def _schedule(self) -> None:
        self._timer = self._reactor.callLater(self._options.checkpoint_interval_ms / 1000, self._on_timer)


def _after(deferred: Deferred[Any]) -> Deferred[None]:
    """Return a new Deferred that fires when `deferred` does. Its callbacks cannot hold up those of `deferred`."""
    after: Deferred[None] = Deferred()
    deferred.addCallback(lambda _result: after.callback(None))
    return after


def rewrite(store: Checkpoint, tables: Changes, index: int, term: int, loose_tables: Collection[bytes]) -> None:
    """Replace the checkpoint by one that holds exactly these tables. Raises `CheckpointFailed`."""
    with _replacement(store) as path, closing(Checkpoint(path, store.files, loose_tables)) as new:
        new.write(tables, index, term)


def compact_if_sparse(store: Checkpoint) -> int:
    """Shrink the file if most of it is free pages, which LMDB reuses but never releases. Return the bytes freed.

    Do nothing while a snapshot or backup reads the file, or if the copy would take disk space that the log may need.
    Raises `CheckpointFailed`.
    """
    if store.is_lost:
        return 0
    path = store.files.locate(os.path.join(store.path, DATA_FILE))
    size_bytes = os.path.getsize(path)
    if size_bytes <= SLACK_BYTES or store.is_being_read:
        return 0
    used_bytes = store.used_bytes()
    if size_bytes <= 2 * used_bytes + SLACK_BYTES or shutil.disk_usage(path).free < 2 * used_bytes:
        return 0
    with _replacement(store) as scratch:
        store.backup(scratch)
    return size_bytes - os.path.getsize(path)


@contextmanager
def _replacement(store: Checkpoint) -> Iterator[str]:
    """Yield an empty directory in which to build a durable checkpoint. On exit, verify it and install it as `store`.

    If the data file is lost, its place may be another server's. The new one is then a temporary file without a name.
    """
    is_lost = store.is_lost
    try:
        with tempfile.TemporaryDirectory(prefix="znoded-") if is_lost else _scratch(store) as path:
            yield path
            with closing(Checkpoint(path, store.files)) as new:
                new.source().close()
            (store.detach if is_lost else store.install)(path)
    except OSError as error:
        raise CheckpointFailed(f"the checkpoint in {store.path} cannot be rebuilt: {error}") from error


@contextmanager
def _scratch(store: Checkpoint) -> Iterator[str]:
    path = os.path.join(store.path, SCRATCH)
    shutil.rmtree(store.files.locate(path), ignore_errors=True)
    try:
        store.files.make_directory(path)
        yield path
    finally:
        shutil.rmtree(store.files.locate(path), ignore_errors=True)


def _find_malloc_trim() -> Callable[[int], object] | None:
    """Return glibc's `malloc_trim`, or None with another C library or a Python without ctypes."""
    try:
        import ctypes

        trim: Callable[[int], object] = ctypes.CDLL(None).malloc_trim
    except (ImportError, OSError, AttributeError):
        return None
    return trim


_malloc_trim = _find_malloc_trim()


def malloc_trim() -> None:
    """Return freed heap memory to the operating system, if the C library supports that.

    Call this in a thread: it takes tens of ms with a large heap, and releases the GIL meanwhile.
    """
    if _malloc_trim is not None:
        _malloc_trim(0)
