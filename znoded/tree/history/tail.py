"""The newest part of the history of znode changes, which is still in memory.

Changes are packed into blocks, and blocks are grouped into segments. A block may be a list of pieces that point to the
changed znodes, and is joined only when stored or read. So recording a deletion needs no extra copy of the znodes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from znoded.tree.history.block import SEPARATOR, Block, Touched
from znoded.tree.history.segment import Segment, with_checksum


class TailBlock(NamedTuple):
    """An encoded block of znode changes, in memory. `touched` holds the changed paths, each between two NULs."""

    key: bytes
    pieces: Sequence[bytes]
    size_bytes: int
    touched: bytes
    last_revision: int
    last_time_ms: int

    @classmethod
    def of(cls, key: bytes, pieces: Sequence[bytes], block: Block, touched: Touched) -> TailBlock:
        paths = SEPARATOR.join((b"", *touched.absent, *touched.changed, *touched.of_children, b""))
        return cls(key, pieces, sum(map(len, pieces)), paths, block.revisions[-1], block.time_ms(len(block.paths) - 1))

    @property
    def memory_bytes(self) -> int:
        """The block's approximate memory use, including two more copies of its paths that are kept for searching."""
        return self.size_bytes + 2 * len(self.touched)

    @property
    def data(self) -> bytes:
        """The block's encoded changes, with all pieces joined into one `bytes`."""
        return b"".join(self.pieces)


class SealedSegment(NamedTuple):
    """A closed group of history blocks, maybe not in the checkpoint yet. Its `blocks` stay in `HistoryLog._tail`."""

    segment: Segment
    blocks: Sequence[TailBlock]
    directory: bytes


class BlockChanges(Mapping[bytes, bytes | None]):
    """The history blocks to checkpoint, by segment key (None deletes). Each value is built on access, in any thread."""

    def __init__(self, added: Iterable[SealedSegment], deleted: Iterable[bytes]) -> None:
        self._blocks = {sealed.segment.key: sealed.blocks for sealed in added} | dict.fromkeys(deleted, ())

    def __len__(self) -> int:
        return len(self._blocks)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._blocks)

    def __getitem__(self, key: bytes) -> bytes | None:
        return b"".join([with_checksum(block.data) for block in self._blocks[key]]) or None
