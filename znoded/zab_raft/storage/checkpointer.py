"""Keeps the checkpoint behind a member's state, in a thread: in turn, when enough has changed, or on demand.

It also verifies the checkpoint now and then, rewrites a damaged one from memory, and compacts a sparse one. Both build
a new file in a directory inside the checkpoint's, verify it, and rename it into place.
"""

from __future__ import annotations

import os
import shutil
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

#: A file may be this much larger than twice its data. Compaction copies the data, so its cost stays below that of the
#: writes that left the free pages.
SLACK_BYTES = 16 << 20
T = TypeVar("T")
_log = Logger()
#: So many changes, in one increment or in several, leave gaps in memory that the next ones will not all fill.
TRIMMED_ITEMS = 50_000
#: Damage that is found while the member runs is repaired from memory; the next start would find it too late for that.
SCRUB_INTERVAL_S = 3600.0


class CheckpointedMachine(Protocol):
    """The part of a state machine that checkpoints need. All calls come in the reactor's thread."""

    @property
    def loose_tables(self) -> Collection[bytes]:
        """Tables whose items count only while an item of another table refers to them.

        Their new items may be stored before what refers to them. Nobody reads them all, so each has its own checksum.
        Their keys are short.
        """

    def check_loose(self, read_table: ReadTable, read_part: Callable[[bytes, bytes, slice], bytes | None]) -> str:
        """What is wrong with the stored items of `loose_tables`; empty if nothing. Called in another thread."""

    @property
    def dirty_bytes(self) -> int:
        """About how many bytes `take_changes` would return."""

    @property
    def unstored_bytes(self) -> int:
        """The memory that those changes hold, beside that of the state, until they are stored."""

    def load(self, read_table: ReadTable) -> None:
        """Become the state that these tables hold."""

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        """Apply commands whose log indexes are `first_index`, `first_index + 1`, ..; never raises for any command."""

    def take_changes(self) -> Changes:
        """All that changed since the last call, as of the last applied command.

        Another thread reads it from here on, so the machine has to leave it as it is.
        """

    def take_everything(self) -> Changes:
        """As `take_changes`, but for an empty checkpoint: the stored one is damaged, and nothing of it is kept."""

    def changes_stored(self) -> None:
        """The changes that were taken last are durable."""

    def restore_changes(self, changes: Changes) -> None:
        """Take back changes that could not be stored; newer ones win."""


def checkpoint_pool() -> ThreadPool:
    """The one thread that stores and reads checkpoints, when there is something to do."""
    return ThreadPool(0, 1, "checkpoint")


class Increment(NamedTuple):
    """What leads from the last checkpoint to the state that `snapshot` names; `cluster` goes with it."""

    snapshot: Snapshot
    cluster: Changes
    #: Fires when the log is durable as far as the snapshot, which the write waits for; with False if it never will be.
    logged: Deferred[bool]


class CheckpointListener(Protocol):
    """Says what is to be stored, and is told the result."""

    def next_increment(self) -> Increment | None:
        """What a checkpoint would be now; None if there is nothing to store."""

    def checkpoint_stored(self, snapshot: Snapshot) -> None:
        """A checkpoint is durable."""

    def checkpoint_crashed(self, error: BaseException) -> None:
        """A checkpoint met a fault of the program."""


class Checkpointer:
    """Decides when `store` is written."""

    def __init__(
        self,
        reactor: Reactor,
        options: StorageOptions,
        store: Checkpoint,
        machine: CheckpointedMachine,
        pool: ThreadPool,
    ) -> None:
        self.is_stuck = False
        #: The last checkpoint was not stored. Unlike `is_stuck`, it stays while the next one is tried.
        self.has_failed = False
        self._reactor = reactor
        self._options = options
        self.store = store
        self._machine = machine
        self._pool = pool
        self._busy: Deferred[None] = succeed(None)
        self._submitted: Deferred[Any] = succeed(None)  # the thread has the checkpoint that was begun last
        self._begun_calls = self._ended_calls = 0
        self._taken_index = 0  # the machine's unstored changes lead on from here, or from a later snapshot
        # Of the machine's `unstored_bytes`: what the checkpoint under way has taken, what waits for the next one, and
        # what did so after the first very large batch.
        self._storing_bytes = self._waiting_bytes = self._burst_bytes = 0
        self._untrimmed_items = 0  # stored since the last malloc_trim
        self._scrubbed_s = reactor.seconds()
        self._may_compact = True  # not after a failure, until the next scrub

    def start(self, listener: CheckpointListener) -> None:
        """Begin to store what changes."""
        self._listener = listener
        self._pool.start()
        self._schedule()

    def stop(self) -> None:
        """Store nothing more; `idle` must have fired."""
        if self._timer.active():
            self._timer.cancel()
        self._pool.stop()

    @property
    def idle(self) -> Deferred[None]:
        """Fires when the checkpoint that is being stored now is stored, or has failed."""
        return _after(self._busy)

    def in_thread(self, call: Callable[..., T], *arguments: object) -> Deferred[T]:
        """Run the call in the thread that stores, behind what it is doing."""
        self._begun_calls += 1
        return deferToThreadPool(cast(Any, self._reactor), self._pool, call, *arguments).addBoth(self._call_ended)

    def _call_ended(self, result: Any) -> Any:
        self._ended_calls += 1
        return result

    @property
    def steps(self) -> int | None:
        """Grows while the thread's work advances; None if it has none."""
        return self._ended_calls + self.store.steps if self._begun_calls > self._ended_calls else None

    def digest(self, changes: Changes, rest: bytes) -> Deferred[int | None]:
        """The 64-bit digest of the machine's state, given its unstored changes and what it has beside those tables.

        It comes from the stored tables' digests, in the thread that stores. None while increments cannot be stored.
        """

        def compute(index: int) -> int | None:
            tables = self.store.digest(changes, index)
            return None if tables is None else state_digest(tables, rest)

        index = max(self._taken_index, self.store.index)
        return _after(self._submitted).addCallback(lambda _none: self.in_thread(compute, index))

    @inlineCallbacks
    def verify(self) -> Generator[Deferred[Any], Any, bool]:
        """Fires with whether the checkpoint was sound. A damaged one is rewritten from memory first."""
        yield self.in_thread(self._scrub)
        if not self.store.damage:
            return True
        yield self.idle
        if self._timer.active():
            yield self.begin()
        return False

    def grown(self) -> None:
        """More was applied."""
        before_bytes, self._waiting_bytes = self._waiting_bytes, self._machine.unstored_bytes
        if not self._burst_bytes and 2 * (self._waiting_bytes - before_bytes) > self._options.unstored_limit_bytes:
            self._burst_bytes = self._waiting_bytes
        if self._is_due and not self.is_stuck:
            self.begin()

    def has_work(self, index: int) -> bool:
        """Whether there is anything to store of the state at `index`.

        A machine may drop old data without a command, or pack its history, which counts as backlog until it is stored.
        """
        is_changed = index == self.store.index and self._machine.dirty_bytes + self._machine.unstored_bytes > 0
        return index > self.store.index or is_changed or bool(self.store.damage)

    @property
    def _is_due(self) -> bool:
        machine, options = self._machine, self._options
        is_holding_much = 4 * self._waiting_bytes >= options.unstored_limit_bytes
        # What waits in memory has each value twice: before and after its change.
        return is_holding_much or max(machine.dirty_bytes, self._waiting_bytes // 2) >= options.checkpoint_bytes

    @property
    def unstored_bytes(self) -> int:
        """What waits in memory for a checkpoint, as backpressure counts it.

        One deletion can exceed the limit many times. Until it is stored, a quarter stays for other writes.
        """
        waiting_bytes = self._machine.unstored_bytes
        if self.has_failed:
            return self._storing_bytes + waiting_bytes
        burst_bytes = min(self._burst_bytes, waiting_bytes)
        max_bytes = self._options.unstored_limit_bytes * 3 // 4
        return min(self._storing_bytes + burst_bytes, max_bytes) + waiting_bytes - burst_bytes

    @property
    def is_behind(self) -> bool:
        """Half of the limit waits in memory, so that writes have to slow down."""
        return 2 * (self._storing_bytes + self._waiting_bytes) >= self._options.unstored_limit_bytes

    @property
    def room_bytes(self) -> int | None:
        """What may be added while a checkpoint holds more than the limit by itself; None at other times."""
        limit_bytes = self._options.unstored_limit_bytes
        return limit_bytes - self._machine.unstored_bytes if self._storing_bytes > limit_bytes else None

    def begin(self) -> Deferred[None]:
        """Begin a checkpoint, unless one is under way or there is nothing to store; fires when the last one ended."""
        if self._busy.called and (increment := self._listener.next_increment()):
            self._taken_index = increment.snapshot.index
            self._storing_bytes, self._waiting_bytes, self._burst_bytes = self._machine.unstored_bytes, 0, 0
            damage = self.store.damage
            try:
                changes = self._machine.take_everything() if damage else self._machine.take_changes()
            except Exception as error:
                self._listener.checkpoint_crashed(error)  # what changed is not known any more; the log still has it
                return self.idle
            self._busy = Deferred()
            self._submitted = increment.logged.addCallback(self._submit, increment, changes, damage)
            self._untrimmed_items += sum(map(len, changes.values()))
            if self._untrimmed_items >= TRIMMED_ITEMS:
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
            self._give_back(changes)
            busy.callback(None)

    def _write(self, changes: Changes, snapshot: Snapshot, damage: CheckpointFailed | None) -> None:
        """In the thread."""
        if damage:
            _log.error("{damage}; it is rewritten from memory, without its history. Check the disk", damage=damage)
            rewrite(self.store, changes, snapshot.index, snapshot.term, self._machine.loose_tables)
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
        """In the thread. What is found stays with the store, and the next checkpoint repairs it."""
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
            self._timer.reset(0)  # so much was applied meanwhile, and maybe nothing will be soon

    def _give_back(self, changes: Changes) -> None:
        self._storing_bytes = 0
        self._machine.restore_changes(changes)
        self._waiting_bytes = self._machine.unstored_bytes

    def _failed(self, failure: Failure, changes: Changes) -> None:
        self._give_back(changes)
        self.is_stuck = self.has_failed = True
        if failure.check(CheckpointFailed):
            _log.error("{error}; retrying", error=failure.getErrorMessage())
        else:
            self._listener.checkpoint_crashed(cast(BaseException, failure.value))

    def _in_turn(self) -> None:
        self._schedule()
        self.is_stuck = False
        self._waiting_bytes = self._machine.unstored_bytes  # a snapshot may have replaced the state
        self.begin()
        self.has_failed &= not self._busy.called or self.is_stuck  # or nothing is left to store
        if self._reactor.seconds() - self._scrubbed_s >= SCRUB_INTERVAL_S:
            self._scrubbed_s = self._reactor.seconds()
            self.in_thread(self._scrub)

    def _schedule(self) -> None:
        self._timer = self._reactor.callLater(self._options.checkpoint_interval_ms / 1000, self._in_turn)


def _after(deferred: Deferred[Any]) -> Deferred[None]:
    """Fires after the callbacks that `deferred` has now, and does not hold up later ones."""
    after: Deferred[None] = Deferred()
    deferred.addCallback(lambda _result: after.callback(None))
    return after


def rewrite(store: Checkpoint, tables: Changes, index: int, term: int, loose_tables: Collection[bytes]) -> None:
    """Replace the checkpoint by one that holds exactly these tables. Raises `CheckpointFailed`."""
    with _replacement(store) as path, closing(Checkpoint(path, store.files, loose_tables)) as new:
        new.write(tables, index, term)


def compact_if_sparse(store: Checkpoint) -> int:
    """Shrink the file if most of it is free pages, which LMDB reuses but never releases. Returns the bytes freed.

    Not while a snapshot or backup is read from it, nor if the copy would take room that the log may need. Raises
    `CheckpointFailed`.
    """
    path = os.path.join(store.path, DATA_FILE)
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
    """An empty directory. The durable checkpoint that is left in it takes the place of `store`."""
    path = os.path.join(store.path, SCRATCH)
    shutil.rmtree(path, ignore_errors=True)
    try:
        store.files.make_directory(path)
        yield path
        with closing(Checkpoint(path, store.files)) as new:
            new.source().close()
        store.install(path)
    except OSError as error:
        raise CheckpointFailed(f"the checkpoint in {store.path} cannot be rebuilt: {error}") from error
    finally:
        shutil.rmtree(path, ignore_errors=True)


def _find_malloc_trim() -> Callable[[int], object] | None:
    """None where the C library is another one, or Python was built without ctypes."""
    try:
        import ctypes

        trim: Callable[[int], object] = ctypes.CDLL(None).malloc_trim
    except (ImportError, OSError, AttributeError):
        return None
    return trim


_malloc_trim = _find_malloc_trim()


def malloc_trim() -> None:
    """Give memory that was needed once back to the system.

    It takes some tens of ms with a large heap, and does not hold the interpreter meanwhile: for a thread.
    """
    if _malloc_trim is not None:
        _malloc_trim(0)
