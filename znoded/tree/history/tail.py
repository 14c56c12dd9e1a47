"""The history's blocks and segments while they are still in memory.

A block may reference the recorded znodes instead of copying them, and is concatenated only when it is stored or read.
So the history of a deletion needs no more memory than the deleted znodes did.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from znoded.tree.history.block import SEPARATOR, Block, Touched
from znoded.tree.history.segment import Segment, with_checksum


class TailBlock(NamedTuple):
    """A packed block in memory. `touched` holds the paths that it affects, each between two NULs."""

    key: bytes
    pieces: Sequence[bytes]
    size_bytes: int
    touched: bytes
    last_revision: int
    last_time_ms: int

    @classmethod
    def of(cls, key: bytes, pieces: Sequence[bytes], block: Block, touched: Touched) -> TailBlock:
        """Create a `TailBlock` from a block and its packed `pieces`."""
        paths = SEPARATOR.join((b"", *touched.absent, *touched.changed, *touched.of_children, b""))
        return cls(key, pieces, sum(map(len, pieces)), paths, block.revisions[-1], block.time_ms(len(block.paths) - 1))

    @property
    def memory_bytes(self) -> int:
        """The block's approximate memory use, including two more copies of its paths that are kept for searching."""
        return self.size_bytes + 2 * len(self.touched)

    @property
    def data(self) -> bytes:
        """The packed block as one `bytes`."""
        return b"".join(self.pieces)


class SealedSegment(NamedTuple):
    """A full history segment that may not be in the checkpoint yet. `HistoryLog._tail` shares its `blocks`."""

    segment: Segment
    blocks: Sequence[TailBlock]
    directory: bytes


class BlockChanges(Mapping[bytes, bytes | None]):
    """The updates for the checkpoint's BLOCKS table. Each value is built lazily on access, which any thread may do."""

    def __init__(self, added: Iterable[SealedSegment], deleted: Iterable[bytes]) -> None:
        self._blocks = {sealed.segment.key: sealed.blocks for sealed in added} | dict.fromkeys(deleted, ())

    def __len__(self) -> int:
        return len(self._blocks)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._blocks)

    def __getitem__(self, key: bytes) -> bytes | None:
        return b"".join([with_checksum(block.data) for block in self._blocks[key]]) or None
