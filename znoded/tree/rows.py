"""A snapshot of the tree for a proxy, as table rows. Taking it is fast, because the rows are encoded lazily."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from itertools import chain, repeat
from operator import attrgetter
from typing import TypeAlias, TypeVar

from znoded.jute.primitives import INT, LONG
from znoded.jute.records import ACL_VECTOR
from znoded.tree import tables
from znoded.tree.history.log import TAIL
from znoded.tree.history.segment import BLOCKS, DIRECTORIES, SEGMENTS, Segment
from znoded.tree.history.tail import TailBlock
from znoded.tree.tree import Tree

#: Table, key, value. A later row replaces an earlier one.
Row: TypeAlias = tuple[bytes, bytes, bytes]
V = TypeVar("V")

_SESSION_FIELDS = attrgetter("id", "password", "timeout_ms", "attach", "sequence")
_WHOLE = slice(None)


def copy_rows(tree: Tree, history_bytes: int, since_ms: int = 0) -> Iterator[Row]:
    """Return a snapshot of the tree as rows for `Tree.load`.

    It has about `history_bytes` of the newest history, and little from before the wall clock time `since_ms`.
    """
    sessions = list(map(_SESSION_FIELDS, tree.sessions.values()))
    return chain(
        zip(repeat(tables.NODES), list(tree.nodes), list(tree.nodes.values())),
        _encoded(tables.CREATED, dict(tree.created), INT.pack),
        _encoded(tables.ACLS, dict(tree.acls), lru_cache(maxsize=1024)(ACL_VECTOR.encode)),
        _encoded(tables.KINDS, dict(tree.kinds), LONG.pack),
        ((tables.SESSIONS, LONG.pack(each[0]), tables.SESSION.pack(*each[2:]) + each[1]) for each in sessions),
        [(tables.META, key, value) for key, value in tables.meta_of(tree).items() if value is not None],
        _history_rows(tree, history_bytes, since_ms),
    )


def _encoded(table: bytes, values: Mapping[bytes, V], encode: Callable[[V], bytes]) -> Iterator[Row]:
    return ((table, key, encode(value)) for key, value in values.items())


def _history_rows(tree: Tree, limit_bytes: int, since_ms: int) -> Iterator[Row]:
    """Return about `limit_bytes` of the newest history of znode changes, as rows for a proxy's snapshot.

    The rows are read lazily, newest first. If old history is dropped meanwhile, the proxy just gets less of it.
    """
    history = tree.history
    (segments, blocks), oldest = history.log.kept(), history.oldest

    def rows() -> Iterator[Row]:
        remaining_bytes = limit_bytes
        while blocks:
            block = blocks.pop()
            if remaining_bytes < 0 or block.last_time_ms < since_ms:
                yield from _history_begins_after(block, oldest)
                return
            remaining_bytes -= block.size_bytes
            yield TAIL, block.key, block.data
        for segment in reversed(segments):
            remaining_bytes -= segment.size_bytes
            is_wanted = remaining_bytes >= 0 and segment.last_time_ms >= since_ms
            stored = history.log.read_stored(BLOCKS, segment.key, _WHOLE) if is_wanted else None
            directory = stored and history.log.read_stored(DIRECTORIES, segment.key, _WHOLE)
            if not stored or not directory:
                yield from _history_begins_after(segment, oldest)
                return
            yield BLOCKS, segment.key, stored
            yield DIRECTORIES, segment.key, directory
            yield SEGMENTS, segment.key, segment.encode()

    return rows()


def _history_begins_after(last: Segment | TailBlock, oldest: int) -> Iterator[Row]:
    yield tables.META, tables.HISTORY_OLDEST, LONG.pack(max(last.last_revision, oldest))
    yield tables.META, tables.HISTORY_TIME, LONG.pack(last.last_time_ms)
