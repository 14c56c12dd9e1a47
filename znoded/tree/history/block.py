"""The change history is stored in blocks of consecutive znode changes. A serialized ("packed") block holds, in order:

- Three ints: the number of changes, the length of the paths, and the length of the ACLs.
- One array per field, with an item per change: revision (long), time in ms (long), length of the znode before (int) and
  after (int), kind (byte), 0 or the ACL's 1-based index (short; omitted without ACLs), and path (NUL-separated).
- The distinct ACLs (int length, vector), then 32 bytes of the parent's Stat for each creation and deletion.
- The znodes before each change, then after. One after may be omitted if the next change of its path has it.
- From feature level 5, who made each change, and the TTLs: two shorts that count the authors and the TTLs, the distinct
  authors (int length, bytes), each change's author index (short; omitted for one author), the TTLs (short index, long).
"""

from __future__ import annotations

import struct
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterator, Sequence
from enum import IntEnum
from functools import cached_property
from itertools import accumulate, compress, starmap
from typing import NamedTuple, TypeAlias

from znoded.jute.ops import EventType
from znoded.jute.primitives import Reader, encode_buffer, encode_int
from znoded.jute.records import ACL_VECTOR
from znoded.tree.acl import Acls, LongAcl, encode_acl, indexed, size_bytes
from znoded.tree.history.authors import UNKNOWN
from znoded.tree.paths import parent_of
from znoded.tree.quota import ROOT_SLASH


class ChangeKind(IntEnum):
    """The type of a change to a znode. The numbers match `EventType`, except for ACL_CHANGED, which has no event."""

    CREATED = EventType.NODE_CREATED
    DELETED = EventType.NODE_DELETED
    DATA_CHANGED = EventType.NODE_DATA_CHANGED
    ACL_CHANGED = 16


#: One change: (revision, time in ms, kind, path, znode before, znode after, ACL, parent end, author, lifetime).
#: A missing znode is empty. The ACL is the one before the change, or the new one for a creation. The parent end is the
#: parent's PARENT_END before a creation or deletion. The lifetime is the znode's previous entry in `Tree.kinds`.
Record: TypeAlias = tuple[int, int, int, bytes, bytes, bytes, Acls | None, bytes, bytes, int | None]

#: The end of a znode's Stat, cversion to pzxid. It spans all fields that creating or deleting a child changes.
PARENT_END = slice(-32, None)
#: The placeholder for an ACL that is too long to store. It grants nothing, since the real readers are unknown.
NOBODY: Acls = ()
MAX_ACL_BYTES = 64 * 1024
#: Separates paths, which cannot contain a NUL.
SEPARATOR = b"\0"

CREATED, DELETED, DATA_CHANGED, ACL_CHANGED = map(int, ChangeKind)
_IS_CREATED_OR_DELETED = bytes(kind in (CREATED, DELETED) for kind in range(256))
_HEAD = struct.Struct(">III")
_COUNTS = struct.Struct(">HH")
_LIFETIME = struct.Struct(">Hq")
_END_BYTES = 32
#: Packing copies paths and ACLs up to this size. Longer ones take less memory if they are only referenced.
_COPIED_BYTES = 256
#: Duplicate znodes are omitted only if at least 1 in this many changes repeats a path. Below that it is not faster.
_CHANGES_PER_REPEAT = 4


def kept_acl(acl: Acls | None) -> Acls | None:
    """Return the ACL to store with a past change: `acl` or, if it exceeds `MAX_ACL_BYTES`, one that denies everyone."""
    if acl is None or size_bytes(acl) <= MAX_ACL_BYTES:
        return acl
    return NOBODY


def _pack_acls(acls: Sequence[Acls | None]) -> tuple[bytes, list[bytes]]:
    """Encode the ACLs of a series of changes. Return each change's ACL number, and the distinct ACLs as chunks."""
    ids = list(map(id, acls))  # each object is hashed once, however many changes share it
    by_id = dict(zip(ids, acls, strict=True))
    distinct = [acl for acl in dict.fromkeys(by_id.values()) if acl is not None]
    indexes = {acl: index for index, acl in enumerate((None, *distinct))}
    indexes_by_id = {key: indexes[acl] for key, acl in by_id.items()}
    numbers = struct.pack(f">{len(acls)}H", *map(indexes_by_id.__getitem__, ids))
    encoded = [_acl_pieces(kept_acl(acl) or NOBODY) for acl in distinct]
    return numbers, [piece for pieces in encoded for piece in (encode_int(sum(map(len, pieces))), *pieces)]


def _acl_pieces(acl: Acls) -> list[bytes]:
    """Encode an ACL as pieces to concatenate, so that long ids are not copied. A `LongAcl` is already encoded."""
    if type(acl) is LongAcl or size_bytes(acl) <= _COPIED_BYTES:
        return [encode_acl(acl)]
    pieces = [encode_int(len(acl))]
    for perms, scheme, acl_id in acl:
        length = encode_int(-1 if acl_id is None else len(acl_id))
        pieces += encode_int(perms) + encode_buffer(scheme) + length, acl_id or b""
    return pieces


def _pack_authors(authors: Sequence[bytes], lifetimes: Sequence[int | None]) -> bytes:
    count, indexes = len(authors), {author: index for index, author in enumerate(dict.fromkeys(authors))}
    numbers = struct.pack(f">{count}H", *map(indexes.__getitem__, authors)) if len(indexes) > 1 else b""
    limited = [] if lifetimes.count(None) == count else [each for each in enumerate(lifetimes) if each[1] is not None]
    counts = _COUNTS.pack(len(indexes), len(limited))
    return b"".join([counts, *map(encode_buffer, indexes), numbers, *starmap(_LIFETIME.pack, limited)])


class Touched(NamedTuple):
    """The paths that a block of consecutive znode changes affects, in three disjoint groups.

    `absent` znodes did not exist before it. `changed` znodes did, and changed themselves. The rest, `of_children`, only
    gained or lost a child.
    """

    absent: Collection[bytes]
    changed: Collection[bytes]
    of_children: Collection[bytes]


class Block:
    """A series of consecutive znode changes in the history, searchable by path or revision, and read by index."""

    def __init__(self, records: Sequence[Record]) -> None:
        self.revisions: Sequence[int]
        self.paths: Sequence[bytes]
        columns = zip(*records, strict=True)
        self.revisions, self._times, kinds, self.paths, self._befores, self._afters, *others = columns
        self._block_acls, self._parent_ends, self._authors, self._lifetimes = others
        self.kinds = bytes(kinds)

    def pack(self, with_authors: bool = True) -> list[bytes]:
        """Serialize these changes as byte strings to concatenate, so that large values are not copied.

        `with_authors` selects the newer format, which adds who made each change, and which znodes were TTL or
        container.
        """
        count = len(self.kinds)
        paths, acls = SEPARATOR.join(self.paths), self._block_acls
        numbers, acl_list = (b"", []) if acls.count(None) == count else _pack_acls(acls)
        nodes = self._befores + self._kept_afters(changes_quotas=ROOT_SLASH in paths)
        longs = struct.Struct(f">{count}q").pack
        columns = longs(*self.revisions), longs(*self._times), struct.Struct(f">{2 * count}I").pack(*map(len, nodes))
        head = _HEAD.pack(count, len(paths), sum(map(len, acl_list)))
        parent_ends = b"".join(self._parent_ends)
        authors = _pack_authors(self._authors, self._lifetimes) if with_authors else b""
        is_short = len(paths) <= count * _COPIED_BYTES
        path_list = [paths] if is_short else [piece for path in self.paths for piece in (SEPARATOR, path)][1:]
        return [head, *columns, self.kinds, numbers, *path_list, *acl_list, parent_ends, *filter(None, nodes), authors]

    def _kept_afters(self, changes_quotas: bool) -> tuple[bytes, ...]:
        """Return the new znode value to store for each change, or empty bytes where it need not be stored.

        A change's new value is the old value of the next change to that path, so it is omitted if many paths repeat.
        With `changes_quotas` all are stored, because a quota's usage znode also changes without a history record.
        """
        count = len(self.paths)
        if changes_quotas or len(self._distinct_paths) > count - count // _CHANGES_PER_REPEAT:
            return self._afters
        afters = [b""] * count
        for index in dict(zip(self.paths, range(count), strict=True)).values():
            afters[index] = self._afters[index]
        return tuple(afters)

    @cached_property
    def _distinct_paths(self) -> set[bytes]:
        return set(self.paths)

    @cached_property
    def parents(self) -> list[bytes]:
        """The parent path of each znode change in this block that is a creation or deletion; b"" for other changes."""
        return [
            parent_of(path) if kind in (CREATED, DELETED) else b""
            for kind, path in zip(self.kinds, self.paths, strict=True)
        ]

    def first_after(self, revision: int) -> int:
        """Return the index of the first change after `revision`, or the block's length if there is none."""
        return bisect_right(self.revisions, revision)

    def find_change(self, path: bytes, start: int) -> int | None:
        """Return the index of the first change to `path` itself at or after `start`, or None."""
        return _first(self._indexes, path, start)

    def find_child_change(self, path: bytes, start: int) -> int | None:
        """Return the index of the first change from `start` on that creates or deletes a child of `path`, or None."""
        return _first(self._child_indexes, path, start)

    # Indexed by path, because an unpacked block holds all changes of a revision and can be very long.

    @cached_property
    def _indexes(self) -> dict[bytes, list[int]]:
        return _indexes_by_path(self.paths)

    @cached_property
    def _child_indexes(self) -> dict[bytes, list[int]]:
        return _indexes_by_path(self.parents)

    def time_ms(self, index: int) -> int:
        """Return the time of a change, by the wall clock of the leader at that time."""
        value: int = self._times[index]
        return value

    def before(self, index: int) -> bytes:
        """Return the znode as it was before a change; empty for a creation."""
        value: bytes = self._befores[index]
        return value

    def after(self, index: int) -> bytes:
        """Return the znode's encoded data and Stat after the change at `index`; empty for a deletion."""
        value: bytes = self._afters[index]
        return value

    def acl(self, index: int) -> Acls | None:
        """Return the znode's ACL before the change at `index`, or its first for a creation. None means unrestricted."""
        value: Acls | None = self._block_acls[index]
        return value

    def parent_end(self, index: int) -> bytes:
        """Return cversion to pzxid of the parent's Stat, before the change at `index` created or deleted a child."""
        value: bytes = self._parent_ends[index]
        return value

    def author(self, index: int) -> bytes:
        """Return who made the change at `index`: its cause, session and logins, encoded as in `authors.py`."""
        value: bytes = self._authors[index]
        return value

    def lifetime(self, index: int) -> int | None:
        """Return the TTL in ms that the change at `index` found on its znode: 0 for a container, None for no TTL."""
        value: int | None = self._lifetimes[index]
        return value

    def with_acl(self, kind: int) -> Iterator[tuple[int, Acls]]:
        """Yield (index, ACL) for each change of this kind whose ACL is not open, newest first."""
        index = len(self.kinds)
        while (index := self.kinds.rfind(kind, 0, index)) >= 0:
            if (acl := self.acl(index)) is not None:
                yield index, acl

    def touched(self) -> Touched:
        """Return the paths that the block changes, and the parents that gain or lose a child."""
        if self.kinds.count(DATA_CHANGED) == len(self.kinds):
            return Touched((), self._distinct_paths, ())
        linked = set(compress(self.paths, self.kinds.translate(_IS_CREATED_OR_DELETED)))
        parents = {path.rpartition(b"/")[0] or b"/" for path in linked}  # `parent_of`, inlined for speed
        if self.kinds.count(CREATED) == len(self.kinds):
            return Touched(linked, (), parents - linked)
        first_kinds = dict(zip(reversed(self.paths), reversed(self.kinds), strict=True))
        absent = [path for path, kind in first_kinds.items() if kind == CREATED]
        others = [path for path, kind in first_kinds.items() if kind != CREATED]
        return Touched(absent, others, parents.difference(first_kinds))

    def events(self, after: int, acls: dict[bytes, Acls | None]) -> Iterator[tuple[int, int, bytes, Acls | None]]:
        """Yield the watch events of these changes after revision `after`, newest first: (revision, type, path, ACL).

        `acls` maps paths to their ACLs after the last change. It is modified to undo each change that is passed. Child
        events are yielded only for parents in `acls`, because the ACLs of other parents are unknown.
        """
        for index in range(len(self.paths) - 1, self.first_after(after) - 1, -1):
            revision, kind, path, acl = self.revisions[index], self.kinds[index], self.paths[index], self.acl(index)
            if kind in (CREATED, DELETED):
                parent = parent_of(path)
                if parent in acls:
                    yield revision, int(EventType.NODE_CHILDREN_CHANGED), parent, acls[parent]
            if kind != ACL_CHANGED:
                yield revision, kind, path, acl
            if path in acls:
                acls[path] = acl


class PackedBlock(Block):
    """Reads a series of znode changes from the bytes that `Block.pack` produced, decoding most fields on demand."""

    def __init__(self, data: bytes) -> None:
        count, paths_bytes, acls_bytes = _HEAD.unpack_from(data)
        self._data = data
        self._times_at = _HEAD.size + 8 * count
        self._lengths_at = self._times_at + 8 * count
        kinds_at = self._lengths_at + 8 * count
        self._numbers_at = kinds_at + count
        paths_at = self._numbers_at + (2 * count if acls_bytes else 0)
        self._acls_at = paths_at + paths_bytes
        self._ends_at = self._acls_at + acls_bytes
        self.revisions = struct.unpack_from(f">{count}q", data, _HEAD.size)
        self.kinds = data[kinds_at : self._numbers_at]
        self.paths = data[paths_at : self._acls_at].split(SEPARATOR)

    def time_ms(self, index: int) -> int:
        value: int = struct.unpack_from(">q", self._data, self._times_at + 8 * index)[0]
        return value

    def before(self, index: int) -> bytes:
        offsets = self._offsets
        return self._data[offsets[index] : offsets[index + 1]]

    def after(self, index: int) -> bytes:
        path = self.paths[index]
        stored = self.before(index + len(self.kinds))
        following = None if stored else self.find_change(path, index + 1)
        if following is None:
            return stored
        child = self.find_child_change(path, index + 1)
        if child is None or child > following:
            return self.before(following)
        return with_end(self.before(following), self.parent_end(child))

    def find_change(self, path: bytes, start: int) -> int | None:
        return _index(self.paths, path, start)

    def find_child_change(self, path: bytes, start: int) -> int | None:
        return _index(self.parents, path, start)

    def acl(self, index: int) -> Acls | None:
        if self._acls_at == self._ends_at:
            return None
        number: int = struct.unpack_from(">H", self._data, self._numbers_at + 2 * index)[0]
        return self._acls[number - 1] if number else None

    def parent_end(self, index: int) -> bytes:
        at = self._ends_at + _END_BYTES * self._ends_before(index)
        return self._data[at : at + _END_BYTES]

    def author(self, index: int) -> bytes:
        return self._authors_and_lifetimes[0][index]

    def lifetime(self, index: int) -> int | None:
        return self._authors_and_lifetimes[1].get(index)

    @cached_property
    def _authors_and_lifetimes(self) -> tuple[list[bytes], dict[int, int]]:
        count, reader = len(self.kinds), Reader(self._data, self._offsets[-1])
        if not reader.remaining:
            return [UNKNOWN] * count, {}
        author_count, lifetime_count = reader.unpack(_COUNTS)
        distinct = [reader.buffer() or UNKNOWN for _ in range(author_count)]
        numbers = reader.unpack(struct.Struct(f">{count}H")) if author_count > 1 else bytes(count)
        return [distinct[number] for number in numbers], dict(reader.unpack(_LIFETIME) for _ in range(lifetime_count))

    def _ends_before(self, index: int) -> int:
        return self.kinds.count(CREATED, 0, index) + self.kinds.count(DELETED, 0, index)

    @cached_property
    def _offsets(self) -> list[int]:
        count = len(self.revisions)
        first = self._ends_at + _END_BYTES * self._ends_before(count)
        return list(accumulate(struct.unpack_from(f">{2 * count}I", self._data, self._lengths_at), initial=first))

    @cached_property
    def _acls(self) -> list[Acls]:
        reader = Reader(self._data[self._acls_at : self._ends_at])
        acls = []
        while reader.remaining:
            acls.append(indexed(ACL_VECTOR.read(Reader(reader.buffer() or b"")) or NOBODY))
        return acls


def with_end(node: bytes, end: bytes) -> bytes:
    """Return the znode with the end of its Stat (cversion to pzxid) replaced; unchanged if either argument is empty."""
    return b"".join((memoryview(node)[: PARENT_END.start], end)) if node and end else node


def _indexes_by_path(column: Sequence[bytes]) -> dict[bytes, list[int]]:
    indexes: dict[bytes, list[int]] = {}
    for index, path in enumerate(column):
        indexes.setdefault(path, []).append(index)
    return indexes


def _first(indexes: dict[bytes, list[int]], path: bytes, start: int) -> int | None:
    found = indexes.get(path, [])
    at = bisect_left(found, start)
    return found[at] if at < len(found) else None


def _index(column: Sequence[bytes], path: bytes, start: int) -> int | None:
    try:
        return column.index(path, start)
    except ValueError:
        return None
