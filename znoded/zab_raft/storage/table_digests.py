"""Digests that detect corruption of the checkpoint's tables, since LMDB's pages have no checksums.

A table's digest is the sum of its items' checksums. It does not depend on their order, so each transaction updates it
incrementally, and a reader of the whole table can verify it. The digests are stored in a table too. That table's own
digest, the "seal", is stored with the checkpoint's log position.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from struct import Struct
from typing import Any, Protocol

from znoded.jute.checksum import crc32c
from znoded.zab_raft.storage.increment import CHUNK_BYTES, CHUNK_ITEMS, Item, yield_gil

#: The signature of `CheckpointedMachine.check_loose`: (read a table, read part of a value) -> an error message or "".
CheckLoose = Callable[
    [Callable[[bytes], Sequence[tuple[bytes, bytes]]], Callable[[bytes, bytes, slice], bytes | None]], str
]


POSITION_TABLE = b"position"
POSITION_KEY = b"index and term"

_FIELDS = Struct(">QQQ")
_CHECKSUM = Struct(">I")


#: Stored table -> its digest.
DIGESTS_TABLE = b"digests"

_DIGEST = Struct(">Q")
_WRAP = 1 << 64


class DigestDiffers(Exception):
    """Data in the checkpoint does not match its digest or checksum."""


def digest_of(items: Iterable[tuple[bytes, bytes]]) -> int:
    """Return the sum of the items' checksums. It runs entirely in C, because startup waits for it."""
    return sum(map(crc32c, map(b"".join, items)))


def state_digest(tables_sum: int, rest: bytes) -> int:
    """Return the 64-bit state hash that servers compare, from the checkpoint tables' checksums and all other state."""
    return int.from_bytes(hashlib.blake2b(b"%d %s" % (tables_sum % _WRAP, rest), digest_size=8).digest())


def digest_change(transaction: Any, handle: Any | None, items: Sequence[Item]) -> int:
    """Return how much writing `items` would add to the checksum of the LMDB table `handle` (None: a new table).

    Open the LMDB transaction with `buffers=True`: copies of the old values may take far more memory than `items`.
    """
    added = digest_of([(key, value) for key, value in items if value is not None])
    if handle is None:
        return added
    with transaction.cursor(handle) as cursor:
        return added - digest_of(cursor.getmulti([key for key, _ in items]))


class TableDigests:
    """Reads and updates the digests of the checkpoint's tables within one LMDB transaction."""

    def __init__(self, transaction: Any, handle: Any | None) -> None:
        """Load each checkpoint table's checksum from the LMDB table `handle`; None if that does not exist yet."""
        self._transaction = transaction
        stored = [] if handle is None else list(transaction.cursor(handle))
        self._handle = handle
        self.by_table = {bytes(table): int(_DIGEST.unpack(digest)[0]) for table, digest in stored}

    @property
    def seal(self) -> int:
        """A checksum over all the tables' checksums, which detects corruption of those."""
        return digest_of([(table, _DIGEST.pack(digest)) for table, digest in self.by_table.items()]) % _WRAP

    def update(self, table: bytes, handle: Any, items: Sequence[Item]) -> None:
        """Update the stored checksum of `table` (LMDB's `handle`) for the changes in `items`, before they are written.

        Deletions alone never create a checksum. Tables whose items carry their own checksums must not get one, and a
        replay after a crash may delete from them without knowing which tables those are.
        """
        if table not in self.by_table and all(value is None for _, value in items):
            return
        digest = (self.by_table.get(table, 0) + digest_change(self._transaction, handle, items)) % _WRAP
        self.by_table[table] = digest
        self._transaction.put(table, _DIGEST.pack(digest), db=self._handle)


def checked_chunks(
    items: Iterable[tuple[bytes, bytes]], digest: int, chunk_items: int
) -> Iterator[Sequence[tuple[bytes, bytes]]]:
    """Yield a table's items in chunks, and raise DigestDiffers before the last chunk if they do not match `digest`.

    So the caller never sees any item of a small corrupt table.
    """
    found = 0
    last: Sequence[tuple[bytes, bytes]] = ()
    rest = iter(items)
    while chunk := list(islice(rest, chunk_items)):
        yield last
        found += digest_of(chunk)
        last = chunk
    if found % _WRAP != digest:
        raise DigestDiffers("its digest does not match")
    yield last


class Tables(Protocol):
    """A consistent read view of the checkpoint's tables. `seal` is a checksum over all the tables' checksums."""

    seal: int

    def read(self, table: bytes) -> list[tuple[bytes, bytes]]: ...

    def items(self, table: bytes, after: bytes, count: int, max_bytes: int) -> list[tuple[bytes, bytes]]: ...

    def look_up(self, table: bytes, keys: Sequence[bytes]) -> list[tuple[bytes, bytes]]: ...


def verify_tables(tables: Tables) -> None:
    """Raise `DigestDiffers` if any table does not match its stored digest. Blocks, but uses little memory."""
    for table, digest in _digests(tables).items():
        if sum(map(digest_of, _scan_table(tables, table))) % _WRAP != digest:
            raise DigestDiffers(f"table {table.decode()!r} does not match its digest")


def _digests(tables: Tables) -> Mapping[bytes, int]:
    stored = tables.read(DIGESTS_TABLE)
    if digest_of(stored) % _WRAP != tables.seal:
        raise DigestDiffers(f"table {DIGESTS_TABLE.decode()!r} does not match its digest")
    return {table: int.from_bytes(digest) for table, digest in stored}


def digests_after(tables: Tables, added: Mapping[bytes, int]) -> tuple[dict[bytes, bytes], int]:
    """Return the table of digests and its seal as they would be if each table's digest grew by its `added` amount."""
    stored = {table: _DIGEST.pack((digest + added.get(table, 0)) % _WRAP) for table, digest in _digests(tables).items()}
    return stored, digest_of(stored.items()) % _WRAP


def _scan_table(tables: Tables, table: bytes) -> Iterator[list[tuple[bytes, bytes]]]:
    """Yield a table's items in chunks. Raises DigestDiffers if a lookup by key does not find the same items.

    A scan alone would miss corrupt keys in the B-tree's inner pages, which only lookups and updates use.
    """
    after = b""
    while items := tables.items(table, after, CHUNK_ITEMS, CHUNK_BYTES):
        if items[-1][0] <= after or tables.look_up(table, [key for key, _ in items]) != items:
            raise DigestDiffers(f"the keys of table {table.decode()!r} are out of order")
        yield items
        after = items[-1][0]
        yield_gil(len(items))


@dataclass(frozen=True, slots=True)
class Position:
    """The index and term of the last log entry in a checkpoint, and a checksum (`seal`) over its tables' checksums."""

    index: int
    term: int
    seal: int

    def encode(self) -> bytes:
        """Return the packed fields, followed by their checksum."""
        fields = _FIELDS.pack(self.index, self.term, self.seal)
        return fields + _CHECKSUM.pack(crc32c(fields))

    @classmethod
    def decode(cls, stored: bytes | None) -> Position:
        """Parse a checkpoint's stored log position; index 0 if `stored` is None. Raises DigestDiffers if corrupt."""
        if stored is None:
            return cls(0, 0, 0)
        fields = stored[: _FIELDS.size]
        if len(stored) != _FIELDS.size + _CHECKSUM.size or _CHECKSUM.pack(crc32c(fields)) != stored[_FIELDS.size :]:
            raise DigestDiffers("its checksum does not match")
        return cls(*_FIELDS.unpack(fields))
