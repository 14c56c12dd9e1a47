"""Digests of the checkpoint's tables: LMDB's pages carry no checksum, and a disk may return what was never written.

The digest of a table is the sum of the checksums of its items. It does not depend on their order, so each transaction
carries it on by what it puts and removes, and whoever reads a whole table can tell that it is the one that was written.
The digests are a table too; the digest of that one, the seal, lies with the position of the checkpoint.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from struct import Struct
from typing import Any, Protocol

from znoded.jute.checksum import crc32c
from znoded.zab_raft.storage.increment import PORTION_BYTES, PORTION_ITEMS, Item, give_way

#: Given all items of a table, and a part of a value by table and key: what is wrong with the loose tables, if anything.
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
    """A table does not hold what was stored in it."""


def digest_of(items: Iterable[tuple[bytes, bytes]]) -> int:
    """What these items add to the digest of their table. All of it runs at C speed, since a start waits for it."""
    return sum(map(crc32c, map(b"".join, items)))


def state_digest(tables_sum: int, rest: bytes) -> int:
    """The 64 bits that processes compare: of the sum of some tables' digests, and of the state beside those."""
    return int.from_bytes(hashlib.blake2b(b"%d %s" % (tables_sum % _WRAP, rest), digest_size=8).digest())


def digest_change(transaction: Any, handle: Any | None, items: Sequence[Item]) -> int:
    """What these changes would add to the digest of a table; `handle` is None if it does not exist yet.

    The transaction has to give buffers: copies of the old values may take far more memory than the changes.
    """
    added = digest_of([(key, value) for key, value in items if value is not None])
    if handle is None:
        return added
    with transaction.cursor(handle) as cursor:
        return added - digest_of(cursor.getmulti([key for key, _ in items]))


class TableDigests:
    """The digests as a transaction sees them."""

    def __init__(self, transaction: Any, handle: Any | None) -> None:
        """`handle` is that of the table of digests, None when there is none."""
        self._transaction = transaction
        stored = [] if handle is None else list(transaction.cursor(handle))
        self._handle = handle
        self.by_table = {bytes(table): int(_DIGEST.unpack(digest)[0]) for table, digest in stored}

    @property
    def seal(self) -> int:
        """The digest of the digests that are stored."""
        return digest_of([(table, _DIGEST.pack(digest)) for table, digest in self.by_table.items()]) % _WRAP

    def carry_on(self, table: bytes, handle: Any, items: Sequence[Item]) -> None:
        """Take account of changes that are about to be made to a table.

        Deletes alone give no table a digest. So whoever finishes an increment need not know which tables are loose.
        """
        if table not in self.by_table and all(value is None for _, value in items):
            return
        digest = (self.by_table.get(table, 0) + digest_change(self._transaction, handle, items)) % _WRAP
        self.by_table[table] = digest
        self._transaction.put(table, _DIGEST.pack(digest), db=self._handle)


def checked(
    items: Iterable[tuple[bytes, bytes]], digest: int, chunk_items: int
) -> Iterator[Sequence[tuple[bytes, bytes]]]:
    """All items of a table, many at a time. Raises DigestDiffers before the last of them.

    So nobody comes to see the items of a damaged table if they are few.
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
    """The stored tables as of one moment. `seal` is the digest of the table of digests."""

    seal: int

    def read(self, table: bytes) -> list[tuple[bytes, bytes]]: ...

    def items(self, table: bytes, after: bytes, count: int, bytes_most: int) -> list[tuple[bytes, bytes]]: ...

    def look_up(self, table: bytes, keys: Sequence[bytes]) -> list[tuple[bytes, bytes]]: ...


def verify_tables(tables: Tables) -> None:
    """Raise `DigestDiffers` unless each table that has a digest holds what was stored. Blocks; uses little memory."""
    for table, digest in _digests(tables).items():
        if sum(map(digest_of, _portions(tables, table))) % _WRAP != digest:
            raise DigestDiffers(f"table {table.decode()!r} does not match its digest")


def _digests(tables: Tables) -> Mapping[bytes, int]:
    stored = tables.read(DIGESTS_TABLE)
    if digest_of(stored) % _WRAP != tables.seal:
        raise DigestDiffers(f"table {DIGESTS_TABLE.decode()!r} does not match its digest")
    return {table: int.from_bytes(digest) for table, digest in stored}


def _portions(tables: Tables, table: bytes) -> Iterator[list[tuple[bytes, bytes]]]:
    """Each key is also looked up: a scan does not read the B-tree's inner keys, but updates rely on them."""
    after = b""
    while items := tables.items(table, after, PORTION_ITEMS, PORTION_BYTES):
        if items[-1][0] <= after or tables.look_up(table, [key for key, _ in items]) != items:
            raise DigestDiffers(f"the keys of table {table.decode()!r} are out of order")
        yield items
        after = items[-1][0]
        give_way(len(items))


@dataclass(frozen=True, slots=True)
class Position:
    """The last entry that a checkpoint has applied. `seal` is the digest of the table of digests."""

    index: int
    term: int
    seal: int

    def encode(self) -> bytes:
        """The form in which it is stored, with its own checksum."""
        fields = _FIELDS.pack(self.index, self.term, self.seal)
        return fields + _CHECKSUM.pack(crc32c(fields))

    @classmethod
    def decode(cls, stored: bytes | None) -> Position:
        """From its stored form, None being a checkpoint that holds nothing. Raises DigestDiffers."""
        if stored is None:
            return cls(0, 0, 0)
        fields = stored[: _FIELDS.size]
        if len(stored) != _FIELDS.size + _CHECKSUM.size or _CHECKSUM.pack(crc32c(fields)) != stored[_FIELDS.size :]:
            raise DigestDiffers("its checksum does not match")
        return cls(*_FIELDS.unpack(fields))
