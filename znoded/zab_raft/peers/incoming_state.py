"""Stores an incoming snapshot in a separate LMDB environment, with its progress, so that a transfer can resume.

Everything here blocks and runs in a thread, which regularly yields the GIL to the reactor.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from struct import Struct
from typing import Any

import lmdb

from znoded.common.volume import contents_of
from znoded.jute.primitives import JuteError
from znoded.zab_raft.peers.snapshot_wire import decode_chunk
from znoded.zab_raft.storage.checkpoint import DATA_FILE, FIRST_MAP_BYTES, CheckpointSource
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.increment import yield_gil
from znoded.zab_raft.storage.lmdb_engines import open_environment
from znoded.zab_raft.storage.table_digests import DigestDiffers, verify_tables

_STAMP = Struct(">QQ16s")
_PROGRESS = b"progress of a snapshot on its way in"
_STAMP_KEY, _TABLE_KEY, _KEY_KEY = b"stamp", b"table", b"key"


class IncomingState:
    """A partly received snapshot on disk, identified by `index`, `term` and the sender's data directory id.

    `table` and `key` name the last item that an earlier attempt stored, so the transfer can resume; both are empty for
    a new transfer. Data of any other snapshot is discarded. A disk failure raises lmdb.Error or OSError.

    `on_step()` is called whenever `write` or `finish` makes progress. If it raises, the call aborts and can be retried.
    """

    def __init__(
        self,
        path: str,
        index: int,
        term: int,
        incarnation: bytes,
        files: Files | None = None,
        on_step: Callable[[], None] = lambda: None,
    ) -> None:
        self._on_step = on_step
        self._path = path
        self._index = index
        self._term = term
        self._files = files or Files()
        self._tables: dict[bytes, Any] = {}
        self._files.make_directory(path)
        stamp = _STAMP.pack(index, term, incarnation)
        try:
            self._open()
            found = self._progress(_STAMP_KEY)
        except lmdb.Error:
            found = b""
        if found != stamp:
            self._begin_anew(stamp)
        self.table, self.key = self._progress(_TABLE_KEY), self._progress(_KEY_KEY)

    def write(self, payloads: Sequence[bytes]) -> None:
        """Store chunks durably. Raises JuteError, and stores none of them, if one is corrupt or out of order."""
        chunks = []
        for payload in payloads:
            chunks.append(decode_chunk(payload))
            yield_gil()
        last_table, last_items = chunks[-1]
        while True:
            try:
                filled = []
                for table, items in chunks:
                    self._on_step()  # creating a table takes two fsyncs
                    if items:
                        filled.append((self._handle(table), items))
                progress = self._handle(_PROGRESS)
                with self._environment.begin(write=True) as transaction:
                    for table, items in filled:
                        _append(transaction, table, items)
                        yield_gil()
                    transaction.put(_TABLE_KEY, last_table, db=progress)
                    transaction.put(_KEY_KEY, last_items[-1][0] if last_items else b"", db=progress)
                return
            except lmdb.MapFullError:
                self._environment.set_mapsize(2 * self._environment.info()["map_size"])

    def finish(self) -> None:
        """Verify the complete snapshot, turn it into a checkpoint and close it.

        Raises JuteError, and discards the snapshot, if it is corrupt or has the wrong index or term.
        """
        if fault := self._verify():
            self._discard()
            raise JuteError(f"the snapshot of index {self._index} {fault}")
        with self._environment.begin(write=True) as transaction:  # not earlier: verification may be interrupted
            transaction.drop(self._handle(_PROGRESS))
        self._environment.sync(True)
        self.close()
        self._files.sync_directory(self._path)

    def close(self) -> None:
        self._environment.close()
        self._tables.clear()

    def _verify(self) -> str:
        """Verify the snapshot's index, term and table digests. Return an error text, or "" if all are correct.

        The chunks' checksums detect only damage in transit. This also detects a checkpoint that was corrupt on the
        sender's disk.
        """
        try:
            with closing(CheckpointSource(self._environment, self._on_step)) as source:
                if (source.index, source.term) != (self._index, self._term):
                    return f"holds the state of index {source.index}"
                verify_tables(source)
        except DigestDiffers as error:
            return (
                f"is damaged and was discarded ({error}); the sender's checkpoint is probably corrupt, unless the "
                "transfer was resumed after some of its history had expired"
            )
        return ""

    def _open(self) -> None:
        self._environment = open_environment(os.path.join(self._path, DATA_FILE), map_size=FIRST_MAP_BYTES)

    def _discard(self) -> None:
        with suppress(AttributeError):  # the environment may never have been opened
            self.close()
        for name in contents_of(self._path):
            self._files.remove(os.path.join(self._path, name))

    def _begin_anew(self, stamp: bytes) -> None:
        self._discard()
        self._open()
        progress = self._handle(_PROGRESS)
        with self._environment.begin(write=True) as transaction:
            transaction.put(_STAMP_KEY, stamp, db=progress)

    def _progress(self, key: bytes) -> bytes:
        progress = self._handle(_PROGRESS)
        with self._environment.begin() as transaction:
            value: bytes = transaction.get(key, b"", db=progress)
            return value

    def _handle(self, table: bytes) -> Any:
        """Return a table's LMDB handle, creating the table if needed. The first call must not be in a transaction."""
        if table not in self._tables:
            self._tables[table] = self._environment.open_db(table)
        return self._tables[table]


def _append(transaction: Any, table: Any, items: Sequence[tuple[bytes, bytes]]) -> None:
    with transaction.cursor(table) as cursor:
        _, added = cursor.putmulti(items, append=True)
    if added != len(items):
        raise JuteError("the keys of a snapshot are not in order")
