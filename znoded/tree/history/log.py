"""The history's storage: changes are packed into blocks, grouped into segments, searched, and dropped when old.

A change is first buffered in `_newest`. A full buffer is serialized ("packed") as a block, and appended to `_tail`.
Enough blocks form a segment, which gets an index by path and waits in `_sealed` for the next checkpoint. After that,
the segment's blocks are only on disk, and `_stored` keeps its metadata.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import OrderedDict, deque
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import accumulate, chain, islice, takewhile
from operator import attrgetter

from znoded.tree.acl import Acls
from znoded.tree.history.block import SEPARATOR, Block, PackedBlock, Record
from znoded.tree.history.segment import (
    ABSENT,
    BLOCKS,
    CHANGED,
    CHECKSUM_BYTES,
    DIRECTORIES,
    MAX_BLOCKS,
    OF_CHILDREN,
    SEGMENTS,
    ReadStored,
    Segment,
    Touch,
    Unreadable,
    block_key,
    decode_segment,
    first_revision,
    make_directory,
    mark,
    tops_of,
    with_checksum,
)
from znoded.tree.history.tail import BlockChanges, SealedSegment, TailBlock
from znoded.tree.keyspace import acl_bytes
from znoded.tree.tables import Changed, Changes

#: The checkpoint table of the blocks that are not in a segment yet. It is loaded into memory at startup.
TAIL = b"history_tail"

#: Changes are buffered unpacked, which makes appending cheap, until they reach this count or size.
BLOCK_CHANGES = 512
BLOCK_BYTES = 128 * 1024
#: An ACL above this size adds exactly this many bytes towards `BLOCK_BYTES`, once: a block stores each ACL only once.
LONG_ACL_BYTES = 4096
#: In idle time, a block is packed early once it is this full. The rest is headroom for the next large batch, so that
#: `add` rarely has to pack.
AHEAD_SHARE = 2 / 3
#: Small blocks are joined into one `bytes`, which frees their znodes early, up to this share of the history's memory.
JOINED_SHARE = 1 / 4
#: The target size of a segment. It is reduced if the history's size limit would hold fewer than MIN_SEGMENTS.
SEGMENT_BYTES = 1024 * 1024
MIN_SEGMENTS = 8
LAST_REVISION = (1 << 63) - 1
#: The size of the cache of unpacked blocks. Neighbouring changes tend to be read together.
UNPACKED_BLOCKS = 16
MAX_UNPACKED_BYTES = 4 * BLOCK_BYTES
#: A search for more paths than this reads all blocks, instead of looking up each path.
SEARCHED_PATHS = 16
#: The pseudo block key of the changes that are not packed yet.
NEWEST = b""

#: For each non-open ACL of the znodes that a block deletes: that ACL, and the common prefix of their paths. An entry
#: without an ACL has the common prefix of the znodes whose ACL the block changes.
DeletionSummary = tuple[tuple[Acls | None, bytes], ...]


def nothing_stored(table: bytes, key: bytes, part: slice) -> bytes | None:
    """Return None for every key. This replaces the function that reads the checkpoint, for a tree that has none."""
    return None


class HistoryLog:
    """Stores all changes after the revision `oldest`, and drops the oldest when they exceed about `limit_bytes`."""

    # Slots, because CPython is slower to read the attributes of a plain object that has over 30.
    __slots__ = (
        "__dict__", "_bytes_in_flight", "_deleted_in_flight", "_dropped", "_dropped_in_flight", "_first_kept",
        "_last_key", "_limit_bytes", "_marks", "_newest", "_newest_acls", "_newest_block", "_newest_bytes",
        "_newest_stored", "_pinned_bytes", "_retention_ms", "_sealed", "_sealed_in_flight", "_spare_bytes", "_stored",
        "_tail", "_tail_bytes", "_tail_keys", "_unpacked", "_unsealed", "_unsealed_bytes", "_untaken_bytes",
        "block_changes", "deletion_summaries", "dropped_time_ms", "keeps_authors", "memory_bytes", "oldest",
        "packed_bytes", "pulse", "read_stored", "segment_bytes", "size_bytes",
    )  # fmt: skip

    def __init__(
        self,
        limit_bytes: int,
        retention_ms: int,
        pulse: Callable[[], None],
        read_stored: ReadStored,
        keeps_authors: Callable[[], bool],
        spare_bytes: Callable[[], int],
    ) -> None:
        #: The heartbeat callback, called for each packed block: one revision can have very many blocks.
        self.pulse = pulse
        self.read_stored = read_stored
        self.keeps_authors = keeps_authors
        self._limit_bytes = limit_bytes
        self._retention_ms = retention_ms
        #: Backpressure keeps in-memory blocks below this size. Beyond it plus `spare_bytes()`, the oldest are dropped.
        self.memory_bytes = limit_bytes
        self._spare_bytes = spare_bytes
        #: The thresholds at which a block and a segment are full.
        self.block_changes = BLOCK_CHANGES
        self.segment_bytes = min(SEGMENT_BYTES, limit_bytes // MIN_SEGMENTS)
        #: The total size of all blocks ever packed, including dropped blocks.
        self.packed_bytes = 0
        self.reset(0)

    def reset(self, oldest: int) -> None:
        """Forget all changes, and start again at the revision `oldest`. Nothing is deleted from the checkpoint."""
        self.oldest = oldest
        #: An upper bound on the time of the dropped changes; 0 if unknown.
        self.dropped_time_ms = 0
        #: The revision and time at which `expire` last stopped. It reads no block again until that change is due.
        self._first_kept = oldest, 0
        #: The total size of the blocks and directories, in memory and in the checkpoint.
        self.size_bytes = 0
        self._untaken_bytes = 0  # the memory of the blocks that `take` has not returned yet
        self._newest: list[Record] = []
        self._newest_bytes = 0
        self._newest_acls: dict[int, int] = {}  # id(acl) -> size, for the ACLs in `_newest`
        self._last_key = b""
        self._tail: deque[TailBlock] = deque()
        self._tail_bytes = 0
        self._sealed: deque[SealedSegment] = deque()
        self._stored: list[Segment] = []
        self._unsealed_bytes = 0
        self._marks: dict[bytes, bytes] = {}  # the directory of the open segment
        self._unsealed: list[bytes] = []  # the block keys of the open segment
        #: Each key that may be in the TAIL table -> whether its stored value is up to date.
        self._tail_keys: dict[bytes, bool] = {}
        self._newest_stored = 0  # the last unpacked revision that is in the TAIL table
        self._dropped: list[Segment] = []  # dropped segments that the checkpoint may still hold
        # The contents of the last `take`. They count as stored unless `restore` is called.
        self._sealed_in_flight = self._bytes_in_flight = 0
        self._pinned_bytes = 0  # the size of dropped segments that the checkpoint in flight still references
        self._dropped_in_flight: list[Segment] = []
        self._deleted_in_flight: list[bytes] = []
        # Caches for searches.
        self._unpacked: OrderedDict[bytes, Block] = OrderedDict()
        self._newest_block: Block | None = None
        #: Block key -> summary, cached for the blocks that `PastRights` has read.
        self.deletion_summaries: dict[bytes, DeletionSummary] = {}

    @property
    def last_revision(self) -> int:
        """The revision of the newest change or, if the history is empty, the revision at which it starts."""
        if self._newest:
            return self._newest[-1][0]
        packed = self._tail or self._stored
        return packed[-1].last_revision if packed else self.oldest

    # ---- recording

    def add(self, record: Record, size_bytes: int) -> None:
        """Append a change, whose path and znodes have `size_bytes` together. Revisions must not decrease."""
        newest = self._newest
        if (self._newest_bytes >= BLOCK_BYTES or len(newest) >= self.block_changes) and newest[-1][0] != record[0]:
            self._close_newest()  # only between revisions, so that a revision's unpacked changes stay together
        newest.append(record)
        self._newest_bytes += size_bytes
        if (acl := record[6]) and id(acl) not in self._newest_acls:
            self._newest_acls[id(acl)] = acl_bytes(acl)
            self._newest_bytes += _counted_bytes(acl)

    def forget(self, revision: int) -> None:
        """Remove the changes of the newest revision, `revision`, when its multi is rolled back."""
        newest = self._newest
        while newest and newest[-1][0] == revision:
            path, before, node, acl = newest.pop()[3:7]
            if acl and self._newest_acls.pop(id(acl), 0):
                self._newest_bytes -= _counted_bytes(acl)
            self._newest_bytes -= len(path) + len(before) + len(node)
        if not newest:
            self._clear_newest()

    def pack_ahead(self) -> None:
        """Serialize the buffered changes early if the buffer is nearly full, so that a later write need not do it.

        Do not call this during a multi: serialized changes cannot be rolled back.
        """
        if self._newest_bytes >= BLOCK_BYTES * AHEAD_SHARE or len(self._newest) >= self.block_changes * AHEAD_SHARE:
            self._close_newest()

    def pack_if_long(self) -> None:
        """Serialize the buffered changes if a very large write has overfilled the buffer. Not for use during a multi.

        This drops nothing, even if the history is over its size limit: watch streams still have to read these changes.
        """
        if self._has_long_revision:
            self._pack_newest()

    def _close_newest(self) -> None:
        self._pack_newest()
        self.compact()

    def _pack_newest(self) -> None:
        """Serialize the buffered changes and empty the buffer. This goes in chunks, to free their memory early."""
        blocks = deque(self._newest_blocks())
        self._clear_newest()
        while blocks:
            key, block = blocks.popleft()
            self._append(key, block.pack(self.keeps_authors()), block)
            while self._is_out_of_memory:
                self._drop_oldest()

    def _clear_newest(self) -> None:
        self._newest.clear()
        self._newest_acls.clear()
        self._newest_bytes, self._newest_block = 0, None

    def _newest_blocks(self) -> Iterator[tuple[bytes, Block]]:
        """Yield the changes still in the write buffer as (storage key, `Block`), split up if they are very many."""
        key = self._last_key
        for records in _runs(self._newest) if self._has_long_revision else [self._newest]:
            revision = records[0][0]
            part = 1 + int.from_bytes(key[8:]) if key and first_revision(key) == revision else 0
            key = block_key(revision, part)
            yield key, Block(records)

    @property
    def _has_long_revision(self) -> bool:
        """Whether a very large write has filled the buffer of new changes to twice its normal limit or more."""
        return self._newest_bytes >= 2 * BLOCK_BYTES or len(self._newest) >= 2 * BLOCK_CHANGES

    def _append(self, key: bytes, pieces: list[bytes], block: Block) -> None:
        self.pulse()
        touched = block.touched()
        added = TailBlock.of(key, pieces, block, touched)
        if added.size_bytes < 2 * BLOCK_BYTES and self._tail_bytes < self.memory_bytes * JOINED_SHARE:
            added = added._replace(pieces=[added.data])
        self._tail.append(added)
        self._tail_bytes += added.memory_bytes
        self._untaken_bytes += added.memory_bytes
        for paths, how in zip(touched, (ABSENT, CHANGED, OF_CHILDREN), strict=True):
            mark(self._marks, paths, len(self._unsealed), how)
        self._last_key = key
        self._unsealed.append(key)
        self._unsealed_bytes += added.size_bytes
        self.size_bytes += added.size_bytes
        self.packed_bytes += added.size_bytes
        if self._unsealed_bytes >= self.segment_bytes or len(self._unsealed) >= MAX_BLOCKS:
            self._seal()

    def _seal(self) -> None:
        """Group the latest blocks of changes into a segment with an index by path, for the next checkpoint."""
        blocks = list(islice(reversed(self._tail), len(self._unsealed)))[::-1]
        block_ends = list(accumulate(CHECKSUM_BYTES + block.size_bytes for block in blocks))
        pages = make_directory(self._marks)
        directory_bytes = sum(map(len, pages))
        directory = list(map(with_checksum, pages))
        self._sealed.append(
            SealedSegment(
                Segment(
                    self._unsealed,
                    block_ends,
                    blocks[-1].last_revision,
                    blocks[-1].last_time_ms,
                    self._unsealed_bytes + directory_bytes,
                    tops_of(pages),
                    list(accumulate(map(len, directory))),
                ),
                blocks,
                b"".join(directory),
            )
        )
        self.size_bytes += directory_bytes
        self._unsealed, self._unsealed_bytes, self._marks = [], 0, {}

    # ---- dropping

    @property
    def _is_out_of_memory(self) -> bool:
        return self._tail_bytes > self.memory_bytes + max(0, self._spare_bytes() - self._pinned_bytes)

    def expire(self, now_ms: int, aged_revision: int) -> None:
        """Drop the changes that are older than the retention period. Raises Unreadable.

        `aged_revision` is the newest revision that is old enough by the monotonic clock. Later changes stay, as their
        timestamps may be wrong. A reader that has seen the last dropped change can still resume from its revision.
        """

        def is_expired(revision: int, time_ms: int) -> bool:
            return revision <= aged_revision and time_ms < now_ms - self._retention_ms

        while (last := self._oldest_end()) is not None and is_expired(last.last_revision, last.last_time_ms):
            self._drop_oldest()
        may_expire = self._first_kept[0] <= self.oldest or is_expired(*self._first_kept)
        changes = (
            (block.revisions[index], block.time_ms(index))
            for block in (self.blocks_after(self.oldest) if may_expire and self.oldest < aged_revision else ())
            for index in range(block.first_after(self.oldest), len(block.kinds))
        )
        for change in changes:
            if not is_expired(*change):
                self._first_kept = change
                break
            self.oldest, self.dropped_time_ms = change
        self._seal_dropped()

    def _seal_dropped(self) -> bool:
        """Seal the open segment if it holds a dropped change, since only whole segments are deleted. True if it did."""
        if has_dropped := bool(self._newest) and self._newest[0][0] <= self.oldest:
            self._close_newest()
        if self._unsealed and first_revision(self._unsealed[0]) <= self.oldest:
            self._seal()
            return True
        return has_dropped

    def compact(self) -> None:
        """Drop the oldest segments while they are expired, or the size or memory limit is exceeded."""
        while (last := self._oldest_end()) is not None and (
            self.size_bytes > self._limit_bytes
            or last.last_revision <= self.oldest  # expired, or the rest of a revision that is dropped
            or self._is_out_of_memory
        ):
            self._drop_oldest()

    def drop_all(self, oldest: int) -> None:
        """Empty the history, so that it starts again at `oldest`, which must be the current revision.

        The changes on disk are deleted at the next checkpoint.
        """
        if self._newest:
            self._close_newest()
        while self._oldest_end() is not None:
            self._drop_oldest()
        self.oldest, self.dropped_time_ms = oldest, 0

    def _oldest_end(self) -> Segment | TailBlock | None:
        """Return the oldest group of changes (`Segment`), which is dropped next, or None if there is no group.

        If that group is still growing, return its newest block instead: callers need only the last revision and time.
        """
        if self._stored:
            return self._stored[0]
        if self._sealed:
            return self._sealed[0].segment
        return self._tail[-1] if self._unsealed else None

    def _drop_oldest(self) -> None:
        if self._stored:
            segment = self._stored.pop(0)
        else:
            if not self._sealed:
                self._seal()
            segment = self._take_from_memory()
            if self._sealed_in_flight:
                self._sealed_in_flight -= 1
                self._pinned_bytes += segment.size_bytes
        self._dropped.append(segment)
        for key in segment.keys:
            self.deletion_summaries.pop(key, None)
        self.size_bytes -= segment.size_bytes
        if segment.last_revision >= self.oldest:
            self.oldest, self.dropped_time_ms = segment.last_revision, segment.last_time_ms

    def _take_from_memory(self) -> Segment:
        """Free the oldest complete group of changes (segment) that is still in memory, and return its metadata."""
        segment = self._sealed.popleft().segment
        for _ in segment.keys:
            self._tail_bytes -= self._tail.popleft().memory_bytes
        return segment

    # ---- the checkpoint

    @property
    def unstored_bytes(self) -> int:
        """The memory held by the changes that the next checkpoint will store."""
        newest_bytes = self._newest_bytes + sum(self._newest_acls.values()) if self._has_long_revision else 0
        return min(self._untaken_bytes, self._tail_bytes) + newest_bytes

    def take(self, now_ms: int) -> Changes:
        """Return the table updates that the next checkpoint must write.

        The result of the previous call is assumed to be stored by now, unless `restore` was called.
        """
        self.stored()
        self.pack_if_long()
        self.compact()
        while self._seal_dropped():  # the rest of a long revision whose start was dropped
            self.compact()
        self.dropped_time_ms = self.dropped_time_ms or now_ms
        self._sealed_in_flight = len(self._sealed)
        self._dropped_in_flight, self._dropped = self._dropped, []
        self._bytes_in_flight, self._untaken_bytes = self._untaken_bytes, 0
        dropped: Changed = {segment.key: None for segment in self._dropped_in_flight}
        return {
            TAIL: self._take_tail(),
            BLOCKS: BlockChanges(self._sealed, dropped),
            DIRECTORIES: {sealed.segment.key: sealed.directory for sealed in self._sealed} | dropped,
            SEGMENTS: {sealed.segment.key: sealed.segment.encode() for sealed in self._sealed} | dropped,
        }

    def stored(self) -> None:
        """Free the memory of the changes that were handed to the last checkpoint, now that it has stored them."""
        for _ in range(self._sealed_in_flight):
            self._stored.append(self._take_from_memory())
        self._sealed_in_flight = self._pinned_bytes = 0

    def kept(self) -> tuple[list[Segment], list[TailBlock]]:
        """Return the whole history, as (metadata of the changes on disk, serialized changes in memory)."""
        newest = self._newest_blocks() if self._newest else ()
        packed = [TailBlock.of(key, block.pack(self.keeps_authors()), block, block.touched()) for key, block in newest]
        return list(self._stored), [*self._tail, *packed]

    def restore(self) -> None:
        """Make the next checkpoint write again the changes that were handed to the last one, which failed."""
        self._sealed_in_flight = self._pinned_bytes = self._newest_stored = 0
        self._dropped[:0] = self._dropped_in_flight
        self._untaken_bytes += self._bytes_in_flight
        self._tail_keys = dict.fromkeys((*self._tail_keys, *self._deleted_in_flight), False)

    def load(self, read_table: Callable[[bytes], Iterable[tuple[bytes, bytes]]], oldest: int) -> None:
        """Replace the history with the one in a checkpoint, whose lowest readable revision is `oldest`."""
        self.reset(oldest)
        self._stored = [decode_segment(value) for _, value in sorted(read_table(SEGMENTS))]
        self.size_bytes = sum(segment.size_bytes for segment in self._stored)
        for key, data in sorted(read_table(TAIL)):
            self._append(key, [data], PackedBlock(data))
            self._tail_keys[key] = True
        self._untaken_bytes = sum(block.memory_bytes for sealed in self._sealed for block in sealed.blocks)
        self.compact()

    def _take_tail(self) -> Changed:
        """Return the checkpoint updates for the newest changes, which are too few yet to be stored as a segment.

        They have their own table, TAIL. Its entries are deleted once their changes are in a segment or are dropped.
        """
        keys = self._tail_keys
        self._tail_keys = dict.fromkeys(self._unsealed, True)
        unsealed = islice(self._tail, len(self._tail) - len(self._unsealed), None)
        taken: Changed = {block.key: block.data for block in unsealed if not keys.get(block.key)}
        if self._newest:
            before, self._newest_stored = self._newest_stored, self._newest[-1][0]
            for key, block in self._newest_blocks():
                self._tail_keys[key] = False  # this block can still grow
                if self._newest_stored > before:
                    taken[key] = b"".join(block.pack(self.keeps_authors()))
        self._deleted_in_flight = [key for key in keys if key not in self._tail_keys]
        return taken | dict.fromkeys(self._deleted_in_flight)

    # ---- searching: results may include extra items; each method raises Unreadable if the checkpoint cannot be read

    def blocks_after(self, revision: int) -> Iterator[Block]:
        """Yield the blocks that may hold changes after `revision`, oldest first."""
        for segment in self._stored_after(revision):
            for key in segment.keys_after(revision):
                yield self._stored_block(key)
        for block in self._tail_after(revision):
            yield self._unpacked.get(block.key) or self._unpack(block.key, block.data)
        if self._newest:
            yield self._newest_as_block()

    def revision_before(self, time_ms: int) -> int:
        """Return a revision shortly before the first change after `time_ms`, as the starting point for a scan."""
        ends = takewhile(lambda end: end.last_time_ms <= time_ms, chain[Segment | TailBlock](self._stored, self._tail))
        return max((end.last_revision for end in ends), default=self.oldest)

    def touches_of(self, path: bytes, revision: int) -> Iterator[Touch]:
        """Yield where the history may hold changes to `path` or its child list after `revision`, oldest first."""
        for segment in self._stored_after(revision):
            yield from segment.touches_of(path, self.read_stored)
        needle = SEPARATOR + path + SEPARATOR
        for block in self._tail_after(revision):
            if needle in block.touched:
                yield Touch(path, block.key, CHANGED)
        if self._newest:
            yield Touch(path, NEWEST, CHANGED)

    def blocks_about(self, paths: Collection[bytes], revision: int, max_bytes: int) -> list[bytes] | None:
        """Return keys for `block` to read these subtrees' changes after `revision`; None if those top `max_bytes`."""
        searched = [path.rstrip(b"/") for path in paths] if len(paths) <= SEARCHED_PATHS else [b""]
        found: list[bytes] = []
        size_bytes = 0
        for segment in self._stored_after(revision):
            keys = segment.keys_after(revision)
            about = set().union(*(segment.blocks_about(path, self.read_stored) for path in searched))
            found += [key for key in keys if key in about]
            size_bytes += segment.size_bytes * len(about) // len(segment.keys)
            if size_bytes > max_bytes:
                return None
        needles = [needle for path in searched for needle in (SEPARATOR + path + SEPARATOR, SEPARATOR + path + b"/")]
        for block in self._tail_after(revision):
            if any(needle in block.touched for needle in needles):
                found.append(block.key)
                size_bytes += block.size_bytes
        if self._newest:
            found.append(NEWEST)
        return found if size_bytes <= max_bytes else None

    def newest_first(self, path: bytes, before: int) -> Iterator[Block | None]:
        """Yield, newest first, the blocks of changes that may affect the subtree at `path` before revision `before`.

        Also yields None regularly, so that the caller can pause a long search. Changes that expire meanwhile are lost.
        """
        for key in self.keys_newest_first(path, self.oldest, lambda key: first_revision(key) < before):
            yield None if key is None else self.block(key)

    def keys_newest_first(self, path: bytes, after: int, is_wanted: Callable[[bytes], bool]) -> Iterator[bytes | None]:
        """Yield, newest first, the key of each block of changes that may affect a subtree after the revision `after`.

        Also yields None regularly, so that the caller can pause. Keys that `is_wanted` rejects are skipped, but the key
        of the changes that are still buffered (`NEWEST`) is always yielded.
        """
        below, stored, tail = path.rstrip(b"/"), self._stored_after(after), self._tail_after(after)
        if self._newest:
            yield NEWEST
        needles = SEPARATOR + below + SEPARATOR, SEPARATOR + below + b"/"
        for block in reversed(tail):
            if block.last_revision > self.oldest and is_wanted(block.key):
                yield block.key if any(needle in block.touched for needle in needles) else None
        for segment in reversed(stored):
            if segment.last_revision > self.oldest and (wanted := set(filter(is_wanted, segment.keys_after(after)))):
                for key in sorted(wanted & segment.blocks_about(below, self.read_stored), reverse=True):
                    if segment.last_revision > self.oldest:
                        yield key
                yield None

    def blocks_with(self, needle: bytes, after: int) -> Iterator[Block | None]:
        """Yield, newest first, the blocks of changes after the revision `after` whose bytes may contain `needle`.

        This reads every block. It yields None after each segment, so that the caller can pause.
        """
        stored, tail = self._stored_after(after), self._tail_after(after)
        if self._newest:
            yield self._newest_as_block()
        for block in reversed(tail):
            yield PackedBlock(data) if needle in (data := block.data) else None
        for segment in reversed(stored):
            for key in reversed(segment.keys_after(after)):
                if segment.last_revision > self.oldest and needle in (data := segment.block(key, self.read_stored)):
                    yield PackedBlock(data)
            yield None

    def author_at(self, revision: int) -> bytes | None:
        """Return who made a revision (cause, session and logins, encoded), or None if it is not in the history."""
        for block in self.blocks_after(revision - 1):
            if (index := block.first_after(revision - 1)) < len(block.kinds):
                return block.author(index) if block.revisions[index] == revision else None
        return None

    def touches(self, low: bytes, high: bytes, revision: int) -> list[Iterator[Touch]]:
        """Return iterators over the paths in [`low`, `high`) that may have changed after the zxid `revision`.

        Each covers one part of the history, oldest first, and yields paths in order with the location of their changes.
        """
        found = [segment.touches(low, high, self.read_stored) for segment in self._stored_after(revision)]
        tail = self._tail_after(revision)
        found += [_touches(block.touched[1:-1].split(SEPARATOR), block.key, low, high) for block in tail]
        if self._newest and self._newest[-1][0] > revision:
            found.append(_touches(chain(*self._newest_as_block().touched()), NEWEST, low, high))
        return found

    def block(self, key: bytes) -> Block:
        """Return the block of consecutive changes that is stored under `key`, from memory or from the checkpoint."""
        if key == NEWEST:
            return self._newest_as_block()
        if key in self._unpacked:
            return self._unpacked[key]
        for block in self._tail:
            if block.key == key:
                return self._unpack(key, block.data)
        return self._stored_block(key)

    def _newest_as_block(self) -> Block:
        """Return the changes still in the write buffer as a searchable `Block`, cached until the buffer changes."""
        block = self._newest_block
        if block is None or (len(block.paths), block.revisions[-1]) != (len(self._newest), self._newest[-1][0]):
            block = self._newest_block = Block(self._newest)
        return block

    def _stored_after(self, revision: int) -> list[Segment]:
        return self._stored[bisect_right(self._stored, revision, key=attrgetter("last_revision")) :]

    def _tail_after(self, revision: int) -> list[TailBlock]:
        return [block for block in self._tail if block.last_revision > revision]

    def _stored_block(self, key: bytes) -> Block:
        if key in self._unpacked:
            self._unpacked.move_to_end(key)
            return self._unpacked[key]
        number = bisect_right(self._stored, key, key=attrgetter("key"))
        if not number:
            raise Unreadable(f"there is no block {key.hex()} any more")
        return self._unpack(key, self._stored[number - 1].block(key, self.read_stored))

    def _unpack(self, key: bytes, data: bytes) -> Block:
        block = PackedBlock(data)
        if len(data) <= MAX_UNPACKED_BYTES:
            self._unpacked[key] = block
            if len(self._unpacked) > UNPACKED_BLOCKS:
                self._unpacked.popitem(last=False)
        return block


def _touches(paths: Iterable[bytes], key: bytes, low: bytes, high: bytes) -> Iterator[Touch]:
    # Lazy, because a slice of a range read uses only the first few.
    return (Touch(path, key, CHANGED) for path in sorted([path for path in paths if low <= path < high]))


def _counted_bytes(acl: Acls) -> int:
    """Return how much an ACL counts towards filling the buffer of new changes: a fixed size if it is long, else 0."""
    return LONG_ACL_BYTES if acl_bytes(acl) > LONG_ACL_BYTES else 0


def _runs(records: list[Record]) -> Iterator[list[Record]]:
    """Split records into runs that each fit in one block."""
    run: list[Record] = []
    acls: set[int] = set()
    run_bytes = 0
    for record in records:
        record_bytes = len(record[3]) + len(record[4]) + len(record[5])
        if (acl := record[6]) and id(acl) not in acls:
            record_bytes += _counted_bytes(acl)
        if run and (run_bytes + record_bytes > BLOCK_BYTES or len(run) >= BLOCK_CHANGES):
            yield run
            run, acls, run_bytes = [], set(), 0
        acls.add(id(acl))
        run.append(record)
        run_bytes += record_bytes
    yield run
