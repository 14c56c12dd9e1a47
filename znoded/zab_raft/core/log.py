"""The Raft log in memory: the durable entries, then the unstable ones, with the commit and applied indexes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import accumulate

from znoded.zab_raft.core.errors import InvariantBroken, LostTail
from znoded.zab_raft.core.messages import ENTRY_OVERHEAD_BYTES, Entry, Snapshot, changes_among, size_bytes
from znoded.zab_raft.core.stored import StoredLog
from znoded.zab_raft.core.unstable import Unstable

#: How many entries `slice` fetches at once. Applied entries must be rebuilt, which is wasted on those over the limit.
CHUNK_ENTRIES = 512


class RaftLog:
    """One view of the durable (`stored`) and not yet durable (`unstable`) log entries.

    Invariant: durably_applied <= applied <= handed_out <= committed <= last_index. `handed_out` is the last index
    passed to the driver to apply. A committed entry is durable at a quorum, so it may be applied before the local sync.
    """

    def __init__(self, stored: StoredLog, committed: int) -> None:
        self.stored = stored
        self.unstable = Unstable(stored.last_index + 1)
        self.last_index = stored.last_index
        self.committed = max(committed, stored.snapshot.index)
        self.applied = stored.snapshot.index
        self.handed_out = self.applied
        #: The last index both applied and durable here. No file may name a later one, which a restart might not find.
        self.durably_applied = self.applied
        if self.committed > self.last_index:
            raise InvariantBroken(f"committed up to {self.committed}, but the log ends at {self.last_index}")

    @property
    def first_index(self) -> int:
        """The index of the first entry in memory."""
        snapshot = self.unstable.snapshot
        return snapshot.index + 1 if snapshot else self.stored.first_index

    @property
    def oldest_index(self) -> int:
        """The index of the first entry still available, in memory or on disk. The preceding entry's term is known."""
        snapshot = self.unstable.snapshot
        return snapshot.index + 1 if snapshot else self.stored.oldest_index

    @property
    def last_term(self) -> int:
        term = self.term(self.last_index)
        if term is None:
            raise InvariantBroken(f"the last entry {self.last_index} has no term")
        return term

    @property
    def stable_index(self) -> int:
        """The index up to which the log is durable."""
        return self.unstable.offset - 1

    @property
    def wanted_from_disk(self) -> range:
        """The indexes of the committed entries that startup left on disk, and that must be loaded to be applied.

        The caller loads some or all of them, from the first on, into the buffer `stored.unread.entries`.
        """
        unread = self.stored.unread
        if not unread or unread.entries or self.unstable.snapshot:
            return range(0)
        return range(unread.first_index, min(self.committed + 1, self.unstable.offset, unread.end_index))

    def term(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None if it is compacted or beyond the end of the log."""
        unstable = self.unstable
        position = index - unstable.offset
        if position >= 0:
            return unstable.entries[position].term if position < len(unstable.entries) else None
        if unstable.snapshot:
            return unstable.snapshot.term if index == unstable.snapshot.index else None
        return self.stored.term(index)

    def matches(self, index: int, term: int) -> bool:
        return self.term(index) == term

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """Return whether a log with this last entry is at least as up to date as this log (Raft paper 5.4.1)."""
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def slice(self, first_index: int, end_index: int, max_bytes: int) -> list[Entry]:
        """Return the entries in [first_index, end_index) that fit in `max_bytes`, but always the first."""
        entries: list[Entry] = []
        for start_index in range(first_index, end_index, CHUNK_ENTRIES):
            chunk = self._entries_between(start_index, min(start_index + CHUNK_ENTRIES, end_index))
            chunk_bytes = size_bytes(chunk)
            if chunk_bytes > max_bytes:
                entries += chunk[: _count_within(chunk, max_bytes)]
                return entries or chunk[:1]
            entries += chunk
            max_bytes -= chunk_bytes
        return entries

    def _entries_between(self, first_index: int, end_index: int) -> list[Entry]:
        offset = self.unstable.offset
        entries: list[Entry] = []
        if first_index < min(end_index, offset):
            entries = self.stored.slice(first_index, min(end_index, offset))
        if end_index > max(first_index, offset):
            entries = entries + self.unstable.entries[max(first_index - offset, 0) : end_index - offset]
        return entries

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, replacing any uncommitted entries from their first index on. They must not leave a gap."""
        if entries[0].index <= self.committed:
            raise InvariantBroken(f"entry {entries[0].index} is replaced, but up to {self.committed} all is committed")
        self.unstable.append(entries)
        self.last_index = entries[-1].index

    def try_append(self, previous_index: int, previous_term: int, entries: Sequence[Entry], commit: int) -> int | None:
        """Append the leader's entries and return the last matching index, or None if the previous entry does not match.

        Only conflicting entries are replaced, so a stale request never truncates the log (Raft paper 5.3).
        """
        if not self.matches(previous_index, previous_term):
            return None
        last_index = previous_index + len(entries)
        for position, entry in enumerate(entries):
            if not self.matches(entry.index, entry.term):
                self.append(entries[position:])
                break
        self.commit_to(min(commit, last_index))
        return last_index

    def last_possible_match(self, index: int, term: int) -> tuple[int, int]:
        """Return (index, term) of the last entry at or before `index` whose term is at most `term`.

        No later entry can match a log that has `term` at `index`. The returned term is 0 if the entry is compacted.
        """
        while True:
            found = self.term(index)
            if found is None or found <= term:
                return index, found or 0
            index -= 1

    def commit_to(self, index: int) -> None:
        """Advance the commit index to `index`. Raises LostTail if the log is shorter than that."""
        if index <= self.committed:
            return
        if index > self.last_index:
            raise LostTail(
                f"the log ends at index {self.last_index}, but this member acknowledged entries up to {index}: it "
                "lost acknowledged data, and has to join under a new id"
            )
        self.committed = index

    def stable_to(self, index: int, term: int) -> None:
        self.unstable.stable_to(index, term)
        if self.durably_applied < self.applied and not self.unstable.snapshot:
            self.applied_to(self.applied)

    def restore(self, snapshot: Snapshot) -> None:
        """Replace the whole log by the snapshot."""
        if snapshot.index <= self.committed:
            raise InvariantBroken(f"a snapshot of {snapshot.index}, but up to {self.committed} all is committed")
        self.unstable.restore(snapshot)
        self.committed = self.last_index = snapshot.index

    def snapshot_stable(self, snapshot: Snapshot) -> None:
        """Record that a snapshot from the leader is durable and has replaced the state machine's state."""
        self.stored.restore(snapshot)
        if self.unstable.snapshot_stable(snapshot.index):
            self.durably_applied = self.applied = self.handed_out = snapshot.index

    def take_committed(
        self, max_bytes: int, admit: Callable[[Sequence[Entry]], int] = len, ahead_of_disk: bool = False
    ) -> list[Entry]:
        """Return the next committed entries to apply, each only once. `admit` returns how many of them to take.

        With `ahead_of_disk`, entries that are not durable at this member are returned too. A configuration change still
        waits until it is durable, so that a restart cannot undo it.
        """
        stable_index = self.stable_index
        last = self.committed if ahead_of_disk else min(self.committed, stable_index)
        if self.unstable.snapshot is not None or last <= self.handed_out:
            return []
        if self.handed_out + 1 < (unread := self.stored.unread).end_index:
            entries = unread.entries[self.handed_out + 1 - unread.first_index :]
            del entries[max(1, _count_within(entries, max_bytes)) :]
        else:
            entries = self.slice(self.handed_out + 1, last + 1, max_bytes)
        if last > stable_index and (changes := changes_among(entries[max(0, stable_index - self.handed_out) :])):
            del entries[changes[0].index - self.handed_out - 1 :]
        entries = entries[: admit(entries)]
        self.handed_out += len(entries)
        return entries

    def applied_to(self, index: int) -> None:
        if not self.applied <= index <= self.handed_out:
            raise InvariantBroken(f"applied up to {index}: {self.applied} were, {self.handed_out} were handed out")
        self.applied, self.durably_applied = index, min(index, self.unstable.offset - 1)
        self.stored.applied_to(self.durably_applied)

    @property
    def ahead_bytes(self) -> int:
        """The size of the entries that are applied and not durable here."""
        return size_bytes(self.unstable.entries[: self.applied - self.durably_applied])

    def changes(self, first_index: int, end_index: int) -> list[Entry]:
        """Return the configuration change entries in [first_index, end_index)."""
        unread_end = min(self.stored.unread.end_index, self.unstable.offset, end_index)
        changes = [change for change in self.stored.unread.changes if first_index <= change.index < unread_end]
        return changes + changes_among(self.slice(max(first_index, unread_end), end_index, 1 << 62))

    def check_changes(self) -> None:
        """Raise InvariantBroken if several configuration changes are uncommitted: leaders propose one at a time."""
        changes = self.changes(max(self.committed + 1, self.oldest_index), self.last_index + 1)
        if len(changes) > 1:
            raise InvariantBroken(f"changes at {[entry.index for entry in changes]}, and none is committed")


def _count_within(entries: Sequence[Entry], max_bytes: int) -> int:
    """Return how many leading entries fit in `max_bytes`."""
    totals_bytes = accumulate(len(entry.data) + ENTRY_OVERHEAD_BYTES for entry in entries)
    return sum(total_bytes <= max_bytes for total_bytes in totals_bytes)
