"""Packs the terms, kinds and lengths of a batch of entries. They precede the entries' data in the log and on the wire.

Each field is packed as one column, unsigned and big-endian: 8 bytes per term, 1 per kind, 4 per length.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from struct import Struct

from znoded.zab_raft.core.messages import Entry

_TERM = Struct(">Q")


def columns_and_data(entries: Sequence[Entry]) -> tuple[bytes, Sequence[bytes]]:
    """Return the entries' packed terms, kinds and lengths, and the sequence of their payloads."""
    if not entries:
        return b"", ()
    _, terms, kinds, data = zip(*entries, strict=True)
    count = len(entries)
    if terms.count(terms[0]) == count:  # the common case
        packed_terms = _TERM.pack(terms[0]) * count
    else:
        packed_terms = b"".join(map(_TERM.pack, terms))
    return packed_terms + bytes(kinds) + lengths_layout(count).pack(*map(len, data)), data


@lru_cache(256)
def columns_layout(count: int) -> Struct:
    """Return the Struct for the terms, kinds and lengths of `count` entries."""
    return Struct(f">{count}Q{count}B{count}I")


@lru_cache(256)
def lengths_layout(count: int) -> Struct:
    """Return the Struct that packs the sizes of `count` log entries, as 32-bit big-endian integers."""
    return Struct(f">{count}I")
