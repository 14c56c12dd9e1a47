"""The history's blocks and segments while they are in memory.

They may refer to the znodes that they record, and are joined one at a time when they are stored or read. So the history
of a deletion takes the memory that the deleted znodes had, and no more.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from znoded.tree.history.block import SEPARATOR, Block, Touched
from znoded.tree.history.segment import Segment, with_checksum


class TailBlock(NamedTuple):
    """A block in memory. `touched` are the paths of its znodes, each between two NULs."""

    key: bytes
    pieces: Sequence[bytes]
    size_bytes: int
    touched: bytes
    last_revision: int
    last_time_ms: int

    @classmethod
    def of(cls, key: bytes, pieces: Sequence[bytes], block: Block, touched: Touched) -> TailBlock:
        """The block whose packed form is `pieces`."""
        paths = SEPARATOR.join((b"", *touched.absent, *touched.changed, *touched.of_children, b""))
        return cls(key, pieces, sum(map(len, pieces)), paths, block.revisions[-1], block.time_ms(len(block.paths) - 1))

    @property
    def memory_bytes(self) -> int:
        """About what it takes here. Its paths are also in `touched` and in its segment's directory."""
        return self.size_bytes + 2 * len(self.touched)

    @property
    def data(self) -> bytes:
        """The packed form."""
        return b"".join(self.pieces)


class SealedSegment(NamedTuple):
    """A segment that the checkpoint does not have for sure. Its `blocks` are also the first ones of the tail."""

    segment: Segment
    blocks: Sequence[TailBlock]
    directory: bytes


class BlockChanges(Mapping[bytes, bytes | None]):
    """The changes of the checkpoint's table of blocks. Each value is built when it is read, in any thread."""

    def __init__(self, added: Iterable[SealedSegment], deleted: Iterable[bytes]) -> None:
        self._blocks = {sealed.segment.key: sealed.blocks for sealed in added} | dict.fromkeys(deleted, ())

    def __len__(self) -> int:
        return len(self._blocks)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._blocks)

    def __getitem__(self, key: bytes) -> bytes | None:
        return b"".join([with_checksum(block.data) for block in self._blocks[key]]) or None
