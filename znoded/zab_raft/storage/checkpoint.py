"""The checkpoint: the state machine's tables in LMDB, updated by atomic batches of changes called increments.

Each table has a digest (`table_digests.py`) to detect corruption, except the "loose" tables. Their items have their own
checksums. Nothing reads such an item until another table refers to it, so it can be written early.
"""

from __future__ import annotations

import errno
import hashlib
import itertools
import os
import shutil
import sys
import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from struct import Struct
from struct import error as StructError
from typing import Any
from weakref import WeakSet

import lmdb

from znoded.zab_raft.errors import CheckpointDamaged, CheckpointFailed
from znoded.zab_raft.storage.files import DIRECTORY_MODE, FILE_MODE, UNFINISHED, Files, status_of
from znoded.zab_raft.storage.increment import (
    Changes,
    Chunk,
    IncrementReader,
    Item,
    SortedChunks,
    write_increment,
    yield_gil,
)
from znoded.zab_raft.storage.lmdb_engines import DAMAGE_ERRORS, engine_of, open_environment, table_names
from znoded.zab_raft.storage.mapped_pages import release_mapped_pages
from znoded.zab_raft.storage.table_digests import (
    DIGESTS_TABLE,
    POSITION_KEY,
    POSITION_TABLE,
    CheckLoose,
    DigestDiffers,
    Position,
    TableDigests,
    checked_chunks,
    digest_change,
    digest_of,
    verify_tables,
)

ReadTable = Callable[[bytes], Iterable[tuple[bytes, bytes]]]

#: Longer keys are stored under their hash in a companion table, because LMDB allows only 511 bytes.
KEY_BYTES_LIMIT = 500
#: The limits of one transaction. Its dirty pages, often one per item, stay in anonymous memory until the commit, and
#: then delay the log's syncs at the device. An increment that fits in one transaction needs no increment file.
TRANSACTION_ITEMS = 4096
TRANSACTION_BYTES = 1 << 21
#: A larger increment is split into about this many transactions, so that each delays the log's syncs only briefly.
INCREMENT_TRANSACTIONS = 32
#: The initial size of LMDB's map, which takes only address space. It is doubled whenever it is full.
FIRST_MAP_BYTES = 1 << 30
#: The file that LMDB keeps everything in.
DATA_FILE = "data.mdb"
#: LMDB's table of readers, which it maps into memory as it does the data file.
_READERS_FILE = "lock.mdb"
INCREMENT_FILE = "increment"
#: The directory in which a replacement of the data file is built.
SCRATCH = "next"
#: LMDB reuses no page that an open read view can see. When the file has grown by this much, the view is asked to close.
READER_GROWTH_BYTES = 16 << 20
#: The slice that selects a whole value.
WHOLE = slice(None)
_READERS_LIMIT = 16
#: How many items are read at once, to be checksummed while they are in the CPU cache. Items with long keys are copied
#: once more, so their chunks are smaller.
_CHUNK_ITEMS, _LONG_CHUNK_ITEMS = 1024, 8

_KEY_LENGTH = Struct(">I")
_LONG_KEYS = b"long keys of "
#: The table that lists the loose items written ahead of their increment, keyed by table, NUL, key. It has no digest:
#: the digests must not change while the index stays the same, or an interrupted snapshot transfer could not resume.
_AHEAD = b"stored ahead"
_SEPARATOR = b"\0"
#: Errors that indicate a corrupt file, as opposed to a failure of the system.
_DAMAGE: tuple[type[Exception], ...] = (DigestDiffers, StructError, *DAMAGE_ERRORS)


class Checkpoint:
    """An LMDB database that holds the state as of the log entry (`index`, `term`), which is (0, 0) while it is empty.

    Crash safety relies on LMDB's copy-on-write: a crash at any moment leaves the last committed transaction.
    """

    def __init__(
        self,
        path: str,
        files: Files | None = None,
        loose_tables: Collection[bytes] = (),
        check_loose: CheckLoose | None = None,
    ) -> None:
        """Open the checkpoint in the directory `path`, and finish any update that a crash interrupted.

        Items of `loose_tables` have their own checksums, which `check_loose` verifies. Raises `CheckpointFailed`, or
        `CheckpointDamaged` if a file is corrupt.
        """
        #: The corruption found in this checkpoint, if any. Cleared when a replacement is installed.
        self.damage: CheckpointDamaged | None = None
        #: Counts transactions and chunks read, so that long work is not mistaken for a hung disk.
        self.steps = 0
        self._check_loose = check_loose
        self.path = path
        self.files = files or Files()
        self._loose_tables = loose_tables
        self._increment_path = os.path.join(path, INCREMENT_FILE)
        self._data_path = os.path.join(path, DATA_FILE)
        self._environment: Any = None
        #: Some failures leave LMDB unusable. A reopened environment starts from the last good transaction.
        self._needs_reopening = False
        self._is_half_written = False
        #: The files that LMDB has mapped, as they were when it last used them. They never shrink.
        self._mapped: dict[str, os.stat_result] = {}
        self._was_overwritten = False
        #: What the data file may hold: the last committed position, and those of commits that failed since.
        self._own_positions: set[Position] = set()
        self._tables: dict[bytes, Any] = {}
        self._sources: WeakSet[CheckpointSource] = WeakSet()
        self._lock = threading.Lock()
        #: Held by `get`, and briefly while the environment is closed or resized.
        self._map_lock = threading.RLock()
        self._is_name_durable = False
        try:
            self._open()
            with suppress(FileNotFoundError):
                self.files.remove(self._increment_path + UNFINISHED)  # left by a crash; the log may need the space
            shutil.rmtree(self.files.locate(os.path.join(path, SCRATCH)), ignore_errors=True)
            self._sync_name()  # LMDB syncs a new file, but not its directory entry
            self._load_position()
            self._finish_increment()
            self._note_sizes()
        except (lmdb.Error, OSError) as error:
            self._close()
            raise self._failure("cannot be opened", error) from error
        except CheckpointDamaged:
            self._close()
            raise

    @contextmanager
    def reading(self) -> Iterator[ReadTable]:
        """Open a read transaction, and yield a function that takes a table name and iterates once over its items.

        The iterator raises `CheckpointDamaged` at the end of a corrupt table. A decoding error in the `with` block
        becomes `CheckpointFailed` instead, so that the member does not discard the checkpoint as damaged: the checksums
        match, so all members may have stored the same data.
        """
        with self._environment.begin() as transaction:
            try:
                yield partial(self._read, transaction, self._sealed_digests(transaction))
            except (LookupError, ValueError, StructError) as error:
                raise CheckpointFailed(
                    f"the checkpoint in {self.path} matches its checksums, but is not a valid state: {error!r}"
                ) from error

    def write(self, changes: Changes, index: int, term: int) -> None:
        """Store `changes` atomically and durably, which advances the checkpoint to the log entry (`index`, `term`).

        Raises `CheckpointFailed`; the next call must then include these changes too.
        """
        with self._lock:
            try:
                self._open()
                self._sync_name()
                self._write(changes, index, term)
                self._note_sizes()
            except (lmdb.Error, OSError, StructError) as error:
                self._release_sources()
                self._suspend()
                raise self._failure("was not written", error) from error
            self.index, self.term = index, term

    def digest(self, changes: Changes, index: int) -> int | None:
        """Compute a combined checksum of the tables named in `changes`, as if the changes were written. Writes nothing.

        Return None if the checkpoint is unreadable, or is not at `index`, the log index that the changes are based on.
        """
        with self._lock:
            self._check_position()
            if not self._is_usable or self.damage or self.index != index or self._has_increment():
                return None
            try:
                with self._environment.begin(buffers=True) as transaction:
                    stored = self._sealed_digests(transaction)
                    total = sum(stored.get(table, 0) + stored.get(_LONG_KEYS + table, 0) for table in changes)
                    for table, items, _ in _as_stored(SortedChunks(changes)):
                        total += digest_change(transaction, self._tables.get(table), items)
            except (lmdb.Error, CheckpointDamaged):
                return None  # the next write hits the same error, and reports it
            return total

    def get(self, table: bytes, key: bytes, part: slice = WHOLE) -> bytes | None:
        """Return the slice `part` of the value stored under `key`, or None. Safe in any thread, even during a write.

        Keys over KEY_BYTES_LIMIT are not found, nor is any key while the checkpoint is closed. After a failed write, as
        on a full disk, the last transaction is read, unless the write found damage or left LMDB unusable.
        """
        with self._map_lock, suppress(lmdb.PanicError):
            if table in self._tables and not (self._was_overwritten or (self._needs_reopening and self.damage)):
                with self._environment.begin(buffers=True) as transaction:
                    value: memoryview | None = transaction.get(key, db=self._tables[table])
                    return None if value is None else bytes(value[part])
        return None

    def backup(self, path: str) -> None:
        """Copy the checkpoint durably into the directory `path`, creating it if necessary. Writes block meanwhile.

        Raises OSError, and the same errors as `source`.
        """
        with self._lock:
            self._verified_source().close()
            self.files.make_directory(path)
            try:
                self._environment.copy(self.files.locate(path), compact=True)
            except lmdb.Error as error:
                raise self._failure("cannot be copied", error) from error
            copied_path = os.path.join(path, DATA_FILE)
            os.chmod(self.files.locate(copied_path), FILE_MODE)  # LMDB creates the copy world-readable
            descriptor = self.files.open(copied_path)
            try:
                self.files.sync(descriptor)
            finally:
                self.files.close(descriptor)
            self.files.sync_directory(path)

    def source(self) -> CheckpointSource:
        """Verify the whole checkpoint, which blocks, and return a consistent read view that the caller must close.

        Raises `CheckpointDamaged`, or `CheckpointFailed` if the file is unreadable or the last update is incomplete.
        """
        with self._lock:
            return self._verified_source()

    @property
    def is_lost(self) -> bool:
        """Whether the data file was removed, or its place is another server's, so that it cannot be replaced."""
        return self.files.is_lost(self._data_path)

    @property
    def is_being_read(self) -> bool:
        """Whether a read view returned by `source` is still open. Replacing the checkpoint would close that view."""
        return any(source.is_open for source in list(self._sources))

    def used_bytes(self) -> int:
        """Return the size of the data file without its free pages. Raises `CheckpointFailed`."""
        with self._lock:
            try:
                self._open()
                with self._environment.begin() as transaction:
                    stats = [transaction.stat(table) for table in self._tables.values()]
            except lmdb.Error as error:
                raise self._failure("cannot be read", error) from error
        return sum(map(_used_bytes, stats))

    def install(self, path: str) -> None:
        """Replace this checkpoint, atomically and durably, with the one in the directory `path`.

        The new checkpoint must be verified, closed, and not opened since it was synced. Raises `CheckpointFailed`; the
        old checkpoint then stays, unless the data file was already renamed.
        """
        with self._lock:
            try:
                self._move_in(os.path.join(path, DATA_FILE))
                self._is_name_durable = False
                with self._map_lock:  # so that `get` never finds the environment closed
                    self._close()
                    self._was_overwritten = False
                    self._open()
                self._sync_name()
                self._load_position()
                self.damage = None
                if self._has_increment():
                    self._remove_increment()  # it belonged to the replaced checkpoint
            except (lmdb.Error, OSError) as error:
                self._suspend()
                raise CheckpointFailed(f"the checkpoint in {path} cannot be installed: {error}") from error

    def detach(self, path: str) -> None:
        """Go on with the checkpoint in the directory `path`, which the caller then removes, and leave the lost file.

        No start will find it, but a backup can be made of it. Raises `CheckpointFailed`.
        """
        with self._lock, self._map_lock:
            try:
                self._close()
                self._open_file(os.path.join(path, DATA_FILE))
                self._load_position()
            except lmdb.Error as error:
                raise CheckpointFailed(f"the checkpoint in {path} cannot be opened: {error}") from error
            self.damage = None
            self._was_overwritten = self._needs_reopening = self._is_half_written = False

    def is_overwritten(self) -> bool:
        """Return whether another program has truncated a file or put another state into it. Thread-safe.

        Both count as `damage`.
        """
        if self._lock.acquire(blocking=False):  # otherwise its holder has just checked
            try:
                self._check_position()
            finally:
                self._lock.release()
        return self._is_truncated()

    def is_foreign(self) -> bool:
        """Return whether the data file holds what this process did not write. An emptied file is nobody's.

        Thread-safe; raises OSError if unknown.
        """
        # The last check fails if this process has meanwhile put a new file there.
        path = self.files.locate(self._data_path)
        return self.is_overwritten() and engine_of(path) is not None and self._is_modified() and self._was_overwritten

    def _check_position(self) -> None:
        """If the data file has been modified since it was last used, check that it still has the last commit."""
        with suppress(OSError):
            if self._is_truncated() or not self._is_modified():
                return
            try:
                with self._environment.begin() as transaction:
                    is_own = self._position(transaction) in self._own_positions
            except (lmdb.Error, CheckpointDamaged) as error:  # corruption is reported by whatever reads it
                is_own = not isinstance(error, lmdb.MapResizedError)
            if not is_own:
                self._give_up_file("it was overwritten")
            self._note_sizes()

    def _is_modified(self) -> bool:
        statuses = self._statuses(self._data_path)
        return bool(statuses) and len({(each.st_ctime_ns, each.st_mtime_ns, each.st_size) for each in statuses}) > 1

    def _statuses(self, path: str) -> tuple[os.stat_result, ...]:
        """Return a mapped file's status at its last use and now, or nothing if it is not at `path`. Raises OSError."""
        mapped, found = self._mapped.get(path), status_of(self.files.locate(path))
        return (mapped, found) if mapped and found and os.path.samestat(mapped, found) else ()

    def _is_truncated(self) -> bool:
        """Return whether a file has shrunk, or was found to be overwritten before."""
        for path in self._mapped:
            with suppress(OSError):
                if (statuses := self._statuses(path)) and statuses[1].st_size < statuses[0].st_size:
                    if path != self._data_path:  # closing touches this map, and a page beyond its end kills the process
                        os.truncate(self.files.locate(path), statuses[0].st_size)
                    self._give_up_file("it was truncated")
        return self._was_overwritten

    def _give_up_file(self, how: str) -> None:
        """Stop all use of the data file. Reading a mapped page beyond its end would kill the process."""
        self._record_damage(how)
        self._was_overwritten = True
        self._close_sources()

    def _note_sizes(self) -> None:
        if not self._is_truncated():
            with suppress(OSError):
                self._mapped = {path: (old, *self._statuses(path))[-1] for path, old in self._mapped.items()}

    def close(self) -> None:
        """Wait for any write in progress, then close the LMDB environment."""
        with self._lock:
            self._close()

    def _move_in(self, source: str) -> None:
        """Replace the data file atomically with the file `source`, which may be on another file system."""
        target = self._data_path
        try:
            self.files.rename(source, target)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
            scratch = os.path.join(self.path, SCRATCH)
            try:
                self.files.make_directory(scratch)
                self.files.copy(source, os.path.join(scratch, DATA_FILE))
                self.files.remove(source)
                self.files.rename(os.path.join(scratch, DATA_FILE), target)
            finally:
                shutil.rmtree(self.files.locate(scratch), ignore_errors=True)

    def _sync_name(self) -> None:
        if not self._is_name_durable:
            self.files.sync_directory(self.path)
            self._is_name_durable = True

    def _verified_source(self) -> CheckpointSource:
        if self._has_increment():
            raise CheckpointFailed(f"the checkpoint in {self.path} cannot be completed until disk space is freed")
        try:
            self._open()
            source = CheckpointSource(self._environment, self._step)
            with ExitStack() as on_error:
                on_error.callback(source.close)
                verify_tables(source)
                if source.index < self.index:
                    raise DigestDiffers(f"it is at index {source.index}, but index {self.index} was stored")
                if self._check_loose and (fault := self._check_loose(source.read, self.get)):
                    raise DigestDiffers(fault)
                on_error.pop_all()
        except (lmdb.Error, DigestDiffers) as error:
            raise self._failure("cannot be read", error) from error
        release_mapped_pages(self.files.locate(self._data_path))  # or the whole history would count as resident
        self._sources.add(source)
        return source

    def _step(self) -> None:
        self.steps += 1

    def _failure(self, what: str, error: Exception) -> CheckpointFailed:
        """Return the exception to raise for an LMDB, disk or digest error. Raises MemoryError if memory ran out."""
        if isinstance(error, lmdb.MemoryError):
            raise MemoryError(f"the checkpoint in {self.path} {what}: {error}") from error
        if isinstance(error, _DAMAGE):
            return self._record_damage(error)
        return CheckpointFailed(f"the checkpoint in {self.path} {what}: {error}")

    def _record_damage(self, how: object) -> CheckpointDamaged:
        self.damage = CheckpointDamaged(f"{self._data_path} is damaged, {how}")
        return self.damage

    def _write(self, changes: Changes, index: int, term: int) -> None:
        changes = self._store_ahead(changes)
        parts = SortedChunks(changes)
        # Startup replays only an increment with a higher index, so one with the same index must be one transaction.
        groups = iter([list(_as_stored(parts))]) if 0 < index == self.index else _transactions(_as_stored(parts))
        first, second = next(groups, []), next(groups, [])
        if second or self._has_increment():
            everything = itertools.chain(first, second, itertools.chain.from_iterable(groups))
            write_increment(self.files, self._increment_path, everything, index, term)
            self._apply_increment(
                _transactions(_as_stored(parts), parts.item_count // INCREMENT_TRANSACTIONS), index, term
            )
        else:
            self._commit(first, index, term)

    def _store_ahead(self, changes: Changes) -> Changes:
        """Write the items that need not be part of the atomic update, and return the changes that must be.

        These are new items of the "loose" tables, which nothing reads until another table refers to them. This keeps
        the atomic update small, which matters because a large update is written twice. If a crash leaves such items
        unreferenced, the next update deletes or rewrites them.
        """
        marked = self._written_ahead()
        deleted: dict[bytes, dict[bytes, bytes | None]] = {table: {} for table, _ in marked}
        ahead: set[tuple[bytes, bytes]] = set()

        def new_items() -> Iterator[Chunk]:
            """Yield each item to write early as a chunk. Read each value only once, since reading may compute it."""
            for table in self._loose_tables:
                for key, value in changes.get(table, {}).items():
                    if value is None:
                        deleted.setdefault(table, {})[key] = None
                    else:
                        yield Chunk(table, [(key, value)], len(key) + len(value))

        # A failed increment may have been stored anyway: keep its position, and do not list its items in _AHEAD again.
        with self._environment.begin() as transaction:
            position = self._position(transaction)
        for group in _transactions(new_items()):
            keys = [(table, key) for table, items, _ in group for key, _ in items]
            markers = [(table, key) for table, key in keys if self.get(table, key, slice(0)) is None]
            self._commit([*group, _ahead_markers(markers, b"")], position.index, position.term)
            marked += markers
            ahead.update(keys)
        for table, key in marked:
            if (table, key) not in ahead:
                deleted[table][key] = None
        rest = {table: items for table, items in changes.items() if table not in self._loose_tables}
        return {**rest, **deleted, _AHEAD: dict(_ahead_markers(marked, None).items)}

    def _written_ahead(self) -> list[tuple[bytes, bytes]]:
        """Return (table, key) of the items that were written in advance for a checkpoint update that never finished."""
        with self._environment.begin() as transaction:
            handle = self._existing_table(transaction, _AHEAD)
            markers = [] if handle is None else list(transaction.cursor(handle).iternext(values=False))
        return [(table, key) for table, _, key in (marker.partition(_SEPARATOR) for marker in markers)]

    def _apply_increment(self, groups: Iterable[list[Chunk]], index: int, term: int) -> None:
        """Write a large update in one transaction per group, then delete the file that backs it. Safe to repeat."""
        self._is_half_written = True
        for group in groups:
            self._commit(group, self.index, self.term)
        self._commit([], index, term)
        self._remove_increment()

    def _has_increment(self) -> bool:
        """Return whether a large update is unfinished. Its file alone does not tell: it may have been removed."""
        return self._is_half_written or os.path.exists(self.files.locate(self._increment_path))

    def _remove_increment(self) -> None:
        self._is_half_written = False
        self.files.remove(self._increment_path)
        self.files.sync_directory(self.path)

    def _finish_increment(self) -> None:
        if not self._has_increment():
            return
        increment = IncrementReader(self._increment_path)
        if increment.index > self.index:
            self._apply_increment(_transactions(increment.chunks()), increment.index, increment.term)
            self.index, self.term = increment.index, increment.term
        else:  # a newer checkpoint was installed since
            self._remove_increment()
        increment.close()

    def _commit(self, group: list[Chunk], index: int, term: int) -> None:
        """Store the changes in `group`, and the checkpoint's log index and term, in one durable transaction."""
        for source in list(self._sources):
            if (
                source.is_open
                and (grown_bytes := _file_bytes(self._environment) - source.file_bytes) > READER_GROWTH_BYTES
            ):
                source.request_release(grown_bytes)
        while True:
            try:
                puts = [(chunk.table, self._table(chunk.table), chunk.items) for chunk in group]
                position_table, digests_table = self._table(POSITION_TABLE), self._table(DIGESTS_TABLE)
                with self._environment.begin(write=True, buffers=True) as transaction:
                    digests = TableDigests(transaction, digests_table)
                    for name, table, items in puts:
                        if name not in self._loose_tables and name != _AHEAD:
                            digests.update(name, table, items)
                        _put(transaction, table, items)
                    position = Position(index, term, digests.seal)
                    transaction.put(POSITION_KEY, position.encode(), db=position_table)
                    self._own_positions.add(position)
                self._own_positions = {position}
                self._step()
                return
            except lmdb.MapFullError:
                self._grow()

    def _grow(self) -> None:
        """Double LMDB's memory map. That unmaps the old one, so all read views are closed first."""
        self._release_sources()
        self._close_sources()
        with self._map_lock:
            self._environment.set_mapsize(2 * self._environment.info()["map_size"])

    def _release_sources(self) -> None:
        for source in list(self._sources):
            source.request_release(0)

    def _close_sources(self) -> None:
        for source in list(self._sources):
            source.close()

    def _read(self, transaction: Any, digests: Mapping[bytes, int], table: bytes) -> Iterable[tuple[bytes, bytes]]:
        long = (_restore_long_key(value) for _, value in self._checked_items(transaction, digests, _LONG_KEYS + table))
        return itertools.chain(self._checked_items(transaction, digests, table), long)

    def _checked_items(
        self, transaction: Any, digests: Mapping[bytes, int], table: bytes
    ) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over a table's items. Raises `CheckpointDamaged` before the last item if the digest is wrong."""
        return itertools.chain.from_iterable(self._checked_chunks(transaction, digests.get(table, 0), table))

    def _checked_chunks(self, transaction: Any, digest: int, table: bytes) -> Iterator[Sequence[tuple[bytes, bytes]]]:
        try:
            handle = self._existing_table(transaction, table)
            chunk_items = _LONG_CHUNK_ITEMS if table.startswith(_LONG_KEYS) else _CHUNK_ITEMS
            yield from checked_chunks(() if handle is None else transaction.cursor(handle), digest, chunk_items)
        except (DigestDiffers, lmdb.Error) as error:
            raise self._table_damaged(table, error) from error

    def _table_damaged(self, table: bytes, error: object) -> CheckpointDamaged:
        return self._record_damage(f"table {table.decode()!r} is corrupt: {error}")

    def _existing_table(self, transaction: Any, table: bytes) -> Any | None:
        try:
            return self._environment.open_db(table, txn=transaction, create=False)
        except lmdb.NotFoundError:
            return None

    def _position(self, transaction: Any) -> Position:
        handle = self._existing_table(transaction, POSITION_TABLE)
        stored = None if handle is None else transaction.get(POSITION_KEY, db=handle)
        try:
            return Position.decode(None if stored is None else bytes(stored))
        except DigestDiffers as error:
            raise self._table_damaged(POSITION_TABLE, error) from error

    def _sealed_digests(self, transaction: Any) -> Mapping[bytes, int]:
        try:
            digests = TableDigests(transaction, self._existing_table(transaction, DIGESTS_TABLE))
            seal = self._position(transaction).seal
        except (lmdb.Error, StructError) as error:
            raise self._table_damaged(DIGESTS_TABLE, error) from error
        if digests.seal != seal:
            raise self._table_damaged(DIGESTS_TABLE, "its digest does not match")
        return digests.by_table

    def _load_position(self) -> None:
        with self._environment.begin() as transaction:
            position = self._position(transaction)
        self.index, self.term = position.index, position.term
        self._own_positions = {position}

    def _table(self, name: bytes) -> Any:
        """Return a table's LMDB handle, creating the table if needed. That takes a transaction, so none may be open."""
        if name not in self._tables:
            self._tables[name] = self._environment.open_db(name)
        return self._tables[name]

    @property
    def _is_usable(self) -> bool:
        return self._environment is not None and not (self._needs_reopening or self._was_overwritten)

    def _suspend(self) -> None:
        """Stop using the environment after a failure. It stays open, since its file may lose its name meanwhile."""
        self._close_sources()
        self._needs_reopening = True

    def _open(self) -> None:
        self._check_position()
        if self._was_overwritten:
            raise lmdb.Error("it was truncated or overwritten")
        if self._is_usable:
            return
        is_lost = self.is_lost
        if not is_lost:
            self._close()
        self._needs_reopening = False
        if self._environment is not None:
            return
        if is_lost:
            raise lmdb.Error(f"{self._data_path} was removed or replaced")
        with suppress(FileExistsError):  # LMDB would create it with FILE_MODE, and only root could enter it
            os.mkdir(self.files.locate(self.path), DIRECTORY_MODE)
        self._open_file(self.files.locate(self._data_path))
        paths = self._data_path, os.path.join(self.path, _READERS_FILE)
        self._mapped = {path: status for path in paths if (status := status_of(self.files.locate(path)))}

    def _open_file(self, path: str) -> None:
        self._environment = open_environment(path, map_size=FIRST_MAP_BYTES, max_readers=_READERS_LIMIT)
        with self._environment.begin() as transaction:
            names = table_names(transaction)
        for name in names:
            self._table(name)

    def _close(self) -> None:
        self._is_truncated()  # closing touches the mapped files
        self._mapped = {}
        self._close_sources()  # LMDB must not be in use elsewhere when it is closed
        with self._map_lock:
            if self._environment is not None:
                self._environment.close()
                self._environment = None
                self._tables.clear()


class CheckpointSource:
    """A consistent, thread-safe read view of a checkpoint's tables, exactly as they are stored in LMDB.

    It shows the state as of the log entry (`index`, `term`). The view is closed when the checkpoint closes or has to
    enlarge LMDB's memory map; calls then raise `CheckpointFailed`.
    `on_read()` is called in the reader's thread before each chunk is read.
    """

    def __init__(self, environment: Any, on_read: Callable[[], None] = lambda: None) -> None:
        self._on_read = on_read
        self._environment = environment
        self._transaction = environment.begin()
        self._lock = threading.Lock()
        self._release: Callable[[int], None] | None = None
        self.path: str = environment.path()
        self.file_bytes = _file_bytes(environment)
        stored = dict(self.read(POSITION_TABLE)).get(POSITION_KEY)
        position = Position.decode(stored)
        self.index, self.term, self.seal = position.index, position.term, position.seal

    @property
    def is_open(self) -> bool:
        return self._transaction is not None

    def on_release_request(self, release: Callable[[int], None]) -> None:
        """Register `release` to be called when this open read view hinders writes to the checkpoint.

        It runs in the writer's thread, and gets the bytes by which the file has grown so far. It must not raise.
        """
        self._release = release

    def request_release(self, grown_bytes: int) -> None:
        if release := self._release:
            release(grown_bytes)

    def tables(self) -> list[bytes]:
        """The names of all tables."""
        with self._lock:
            return table_names(self._open())

    def used_bytes(self) -> int:
        """Return the total size of the pages that the tables use in this view."""
        tables = self.tables()
        with self._lock:
            transaction = self._open()
            handles = [self._environment.open_db(table, txn=transaction, create=False) for table in tables]
            return sum(_used_bytes(transaction.stat(handle)) for handle in handles)

    def read(self, table: bytes) -> list[tuple[bytes, bytes]]:
        """All items of a small table."""
        return self.items(table, b"", sys.maxsize)

    def items(self, table: bytes, after: bytes, count: int, max_bytes: int = sys.maxsize) -> list[tuple[bytes, bytes]]:
        """Return up to `count` items in key order, starting after the key `after`, or at the beginning if it is empty.

        Stop early once the items reach `max_bytes`.
        """
        self._on_read()
        with self._lock:
            transaction = self._open()
            try:
                handle = self._environment.open_db(table, txn=transaction, create=False)
            except lmdb.NotFoundError:
                return []
            with transaction.cursor(handle) as cursor:
                if not (cursor.set_range(after) if after else cursor.first()):
                    return []
                if after and cursor.key() == after and not cursor.next():
                    return []
                found: list[tuple[bytes, bytes]] = []
                size_bytes = 0
                for key, value in itertools.islice(cursor.iternext(), count):
                    found.append((key, value))
                    size_bytes += len(key) + len(value)
                    if size_bytes >= max_bytes:
                        break
                return found

    def look_up(self, table: bytes, keys: Sequence[bytes]) -> list[tuple[bytes, bytes]]:
        """Return the (key, value) pairs that are stored under `keys`. The table must exist."""
        with self._lock:
            transaction = self._open()
            with transaction.cursor(self._environment.open_db(table, txn=transaction, create=False)) as cursor:
                return list(cursor.getmulti(keys))

    def close(self) -> None:
        """End the read transaction. Safe to call twice."""
        with self._lock:
            self._release = None
            if self._transaction is not None:
                self._transaction.abort()
                self._transaction = None

    def _open(self) -> Any:
        if self._transaction is None:
            raise CheckpointFailed("the checkpoint was closed, or grew, while it was read")
        return self._transaction


def _used_bytes(table: Mapping[str, int]) -> int:
    return table["psize"] * (table["branch_pages"] + table["leaf_pages"] + table["overflow_pages"])


def _file_bytes(environment: Any) -> int:
    size_bytes: int = environment.info()["last_pgno"] * environment.stat()["psize"]
    return size_bytes


def _transactions(parts: Iterable[Chunk], max_items: int = sys.maxsize) -> Iterator[list[Chunk]]:
    """Group chunks of changes into lists that are each small enough for one LMDB transaction."""
    group: list[Chunk] = []
    items = size_bytes = 0
    for chunk in parts:
        items += len(chunk.items)
        size_bytes += chunk.size_bytes
        if group and (items > min(max_items, TRANSACTION_ITEMS) or size_bytes > TRANSACTION_BYTES):
            yield group
            group, items, size_bytes = [], len(chunk.items), chunk.size_bytes
        group.append(chunk)
    if group:
        yield group


def _ahead_markers(keys: Iterable[tuple[bytes, bytes]], value: bytes | None) -> Chunk:
    """Return changes to the on-disk list of items written in advance: `value` b"" adds `keys`, None removes them."""
    items = [(table + _SEPARATOR + key, value) for table, key in keys]
    return Chunk(_AHEAD, items, 0)


def _put(transaction: lmdb.Transaction, table: Any, items: list[Item]) -> None:
    with transaction.cursor(table) as cursor:
        cursor.putmulti([(key, value) for key, value in items if value is not None])
    for key, value in items:
        if value is None:
            transaction.delete(key, db=table)
    yield_gil(len(items))


def _as_stored(parts: Iterable[Chunk]) -> Iterator[Chunk]:
    """Rewrite changes for LMDB: an item whose key is too long for it goes to a second table, under the key's hash."""
    for part in parts:
        if long := [item for item in part.items if len(item[0]) > KEY_BYTES_LIMIT]:
            short = [item for item in part.items if len(item[0]) <= KEY_BYTES_LIMIT]
            yield Chunk(_LONG_KEYS + part.table, [_hash_long_key(item) for item in long], part.size_bytes)
            yield Chunk(part.table, short, 0)
        else:
            yield part


def digest_as_stored(items: Iterable[tuple[bytes, bytes]]) -> int:
    """Return the sum of the checksums that these (key, value) pairs would have in a checkpoint."""
    return digest_of(item if len(item[0]) <= KEY_BYTES_LIMIT else _long_item(*item) for item in items)


def _hash_long_key(item: Item) -> Item:
    key, value = item
    stored_key, stored = _long_item(key, value or b"")
    return stored_key, None if value is None else stored


def _long_item(key: bytes, value: bytes) -> tuple[bytes, bytes]:
    return hashlib.sha256(key).digest(), _KEY_LENGTH.pack(len(key)) + key + value


def _restore_long_key(stored: bytes) -> tuple[bytes, bytes]:
    (key_bytes,) = _KEY_LENGTH.unpack_from(stored)
    end = _KEY_LENGTH.size + key_bytes
    return stored[_KEY_LENGTH.size : end], stored[end:]
