"""The in-memory copy of the durable part of the log, and the metadata of the newest snapshot.

At startup, part of a long log stays on disk, and is read back in chunks as it is applied.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import count
from operator import itemgetter

from znoded.zab_raft.core.errors import InvariantBroken
from znoded.zab_raft.core.messages import (
    ENTRY_OVERHEAD_BYTES,
    Entry,
    EntryKind,
    Snapshot,
    entries_from_rows,
    size_bytes,
)


@dataclass(slots=True)
class Unread:
    """The log entries in [first_index, end_index) that startup left on disk. They are unapplied, and maybe uncommitted.

    `changes` are the configuration changes among them, and `entries` are the first of them, once loaded from disk.
    `size_bytes` is their total size. It stays too high if a new leader overwrites some, until the rest are applied.
    """

    first_index: int = 0
    end_index: int = 0
    size_bytes: int = 0
    changes: list[Entry] = field(default_factory=list)
    entries: list[Entry] = field(default_factory=list)

    def __bool__(self) -> bool:
        return self.first_index < self.end_index

    def applied_to(self, index: int) -> int:
        """Forget the entries up to `index`, which were loaded from disk and applied. Return their size in bytes."""
        applied = slice(index + 1 - self.first_index)
        applied_bytes = size_bytes(self.entries[applied])
        del self.entries[applied]
        self.first_index = index + 1
        self.size_bytes = self.size_bytes - applied_bytes if self else 0
        return applied_bytes

    def cut(self, index: int) -> None:
        """Forget the on-disk entries from `index` on, because a leader is overwriting them."""
        self.end_index = index
        self.changes = [change for change in self.changes if change.index < index]
        if not self:
            self.size_bytes = 0


#: The maximum number of applied entries to free in one step. Freeing hundreds of thousands takes tens of ms.
EVICTION_ENTRIES = 4096


class StoredLog:
    """A contiguous run of durable log entries in memory, and the metadata of the newest durable snapshot.

    Older entries may exist only on disk: those that `evict` dropped from memory, and those that startup has not loaded
    (`unread`). Only their terms are kept here, for log matching, as is the term of the last compacted entry.

    Applied entries are kept as parallel lists of terms, kinds and data. Only a lagging follower needs them, and as
    hundreds of thousands of `Entry` objects they would lengthen garbage collection pauses.
    """

    _applied_index: int
    _applied_bytes: int
    _unapplied_bytes: int
    _unapplied: list[Entry]
    _term_runs: list[tuple[int, int]]
    #: The index of the first entry that can be read from disk.
    oldest_index: int
    #: The index of the first entry available in memory. Compacted entries before it may still await `evict`.
    first_index: int
    last_index: int
    unread: Unread
    #: The size of the applied entries not yet in a checkpoint. The driver subtracts what each checkpoint covers.
    unsaved_bytes: int

    def __init__(self, snapshot: Snapshot, entries: Sequence[Entry] = ()) -> None:
        self.restore(snapshot)
        if entries:
            self.append(entries)

    @classmethod
    def partly_read(
        cls, snapshot: Snapshot, unread: Unread, term_runs: Sequence[tuple[int, int]], entries: Sequence[Entry]
    ) -> StoredLog:
        """Create a log after `snapshot` whose older entries (`unread`) stay on disk, and only `entries` are loaded."""
        stored = cls(snapshot)
        stored.unread = unread
        stored._term_runs += [run for run in term_runs if run[1] > snapshot.term]
        stored._begin_after(unread.end_index - 1)
        stored.append(entries)
        return stored

    @property
    def term_runs(self) -> list[tuple[int, int]]:
        """The terms of the entries that are only on disk, run-length encoded as (first index, term) pairs."""
        return list(self._term_runs)

    @property
    def backlog_bytes(self) -> int:
        """The size of the entries after the checkpoint."""
        return self.unsaved_bytes + self.unread.size_bytes + self._unapplied_bytes

    def term(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if it is compacted or beyond the end of the log."""
        position = index - self._applied_index
        if position > 0:
            return self._unapplied[position - 1].term if position <= len(self._unapplied) else None
        position = index - self._base_index
        if position > 0 and index >= self._term_runs[0][0]:
            return self._terms[position - 1]
        runs = bisect_right(self._term_runs, index, key=itemgetter(0))
        return self._term_runs[runs - 1][1] if runs else None

    def slice(self, first_index: int, end_index: int) -> list[Entry]:
        """Return the entries in [first_index, end_index), which must be in memory."""
        if not self.first_index <= first_index <= end_index <= self.last_index + 1:
            raise InvariantBroken(
                f"entries {first_index} to {end_index} of a log from {self.first_index} to {self.last_index}"
            )
        offset = self._applied_index + 1
        if first_index >= offset:
            return self._unapplied[first_index - offset : end_index - offset]
        part = slice(first_index - self._base_index - 1, end_index - self._base_index - 1)
        rows = zip(count(first_index), self._terms[part], self._kinds[part], self._data[part])
        return entries_from_rows(rows) + self._unapplied[: max(end_index - offset, 0)]

    def append(self, entries: Sequence[Entry]) -> None:
        """Add newly durable entries. They replace the log from their first index on, which must not be applied yet."""
        first = entries[0].index
        if self.unread.first_index <= first < self.unread.end_index:
            self._cut_unread(first)
        if not self._applied_index < first <= self.last_index + 1:
            raise InvariantBroken(
                f"entries from {first} are stored, the log is applied up to {self._applied_index} and goes to"
                f" {self.last_index}"
            )
        if replaced := self._unapplied[first - self._applied_index - 1 :]:
            self._unapplied_bytes -= size_bytes(replaced)
            del self._unapplied[-len(replaced) :]
        self._unapplied_bytes += size_bytes(entries)
        self._unapplied += entries
        self.last_index = entries[-1].index

    def _cut_unread(self, index: int) -> None:
        self.unread.cut(index)
        self._term_runs = [run for run in self._term_runs if run[0] < index]
        self._begin_after(index - 1)

    def _begin_after(self, index: int) -> None:
        """Make the entry after `index` the next one in memory, where no applied entry may be."""
        self._base_index = self._applied_index = self.last_index = index
        self._unapplied, self._unapplied_bytes = [], 0
        self._update_first_indexes()

    def _update_first_indexes(self) -> None:
        self.oldest_index = self._term_runs[0][0] + 1
        self.first_index = max(self._base_index + 1, self.oldest_index)

    def applied_to(self, index: int) -> None:
        """Mark the entries up to `index` as applied, and keep them in a leaner form. The log must have `index`."""
        unread = self.unread
        if unread.first_index < unread.end_index and unread.first_index <= index:
            self.unsaved_bytes += unread.applied_to(min(index, unread.end_index - 1))
        if index <= self._applied_index:
            return
        applied = slice(index - self._applied_index)
        _, terms, kinds, data = zip(*self._unapplied[applied], strict=True)
        del self._unapplied[applied]
        self._applied_index = index
        self._terms += terms
        self._kinds += kinds
        self._data += data
        data_bytes = _size_bytes(data)
        self._applied_bytes += data_bytes
        self.unsaved_bytes += data_bytes
        self._unapplied_bytes -= data_bytes

    def evict(self, limit_bytes: int) -> None:
        """Free some entries that compaction left in memory, then the oldest until applied ones fit `limit_bytes`."""
        if (forgotten := self._term_runs[0][0] - self._base_index) > 0:
            self._drop(min(forgotten, EVICTION_ENTRIES))
        while self._applied_bytes > limit_bytes:
            excess_bytes = self._applied_bytes - limit_bytes * 9 // 10  # free extra: each drop shifts the lists
            drop_count = 0
            while excess_bytes > 0 and drop_count < EVICTION_ENTRIES:
                excess_bytes -= len(self._data[drop_count]) + ENTRY_OVERHEAD_BYTES
                drop_count += 1
            self._drop(drop_count)

    def restore(self, snapshot: Snapshot) -> None:
        """Replace the whole log with a durable snapshot."""
        self.snapshot = snapshot
        self._term_runs = [(snapshot.index, snapshot.term)]
        self._begin_after(snapshot.index)
        self._terms: list[int] = []
        self._kinds: list[EntryKind] = []
        self._data: list[bytes] = []
        self._applied_bytes = self.unsaved_bytes = 0
        self.unread = Unread()

    def compact(self, snapshot: Snapshot, keep_from: int) -> None:
        """Record a newer durable snapshot of this log, and discard the entries that it covers before `keep_from`."""
        if snapshot.index < self.snapshot.index:
            raise InvariantBroken(f"a snapshot of {snapshot.index} is older than the one of {self.snapshot.index}")
        if snapshot.index >= self.oldest_index - 1 and self.term(snapshot.index) != snapshot.term:
            raise InvariantBroken(f"a snapshot of {snapshot.index} in term {snapshot.term} is none of this log")
        self.snapshot = snapshot
        self.applied_to(snapshot.index)
        self.forget_to(min(keep_from - 1, snapshot.index))

    def forget_to(self, index: int) -> None:
        """Mark the entries up to `index`, which must be applied, as no longer available in memory or on disk."""
        term = self.term(index)
        if term is not None:
            self._term_runs = [(index, term), *(run for run in self._term_runs if run[0] > index)]
            self._update_first_indexes()

    def _drop(self, drop_count: int) -> None:
        while (position := bisect_right(self._terms, self._term_runs[-1][1])) < drop_count:
            self._term_runs.append((self._base_index + 1 + position, self._terms[position]))
        self._base_index += drop_count
        self._update_first_indexes()
        self._applied_bytes -= _size_bytes(self._data[:drop_count])
        del self._terms[:drop_count], self._kinds[:drop_count], self._data[:drop_count]


def _size_bytes(data: Sequence[bytes]) -> int:
    return sum(map(len, data)) + len(data) * ENTRY_OVERHEAD_BYTES
