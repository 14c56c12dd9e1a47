"""The log as the protocol sees it: the unstable end over the durable part, and how far it is committed and applied."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import accumulate

from znoded.zab_raft.core.errors import InvariantBroken, LostTail
from znoded.zab_raft.core.messages import ENTRY_OVERHEAD_BYTES, Entry, Snapshot, changes_among, size_bytes
from znoded.zab_raft.core.stored import StoredLog
from znoded.zab_raft.core.unstable import Unstable

#: A slice grows by so many entries at a time: applied ones are made anew, and those that do not fit are wasted.
PORTION_ENTRIES = 512


class RaftLog:
    """Always durably_applied <= applied <= handed_out <= committed <= last_index.

    A committed entry is durable at a quorum, so it may be applied before it is durable here.
    """

    def __init__(self, stored: StoredLog, committed: int) -> None:
        self.stored = stored
        self.unstable = Unstable(stored.last_index + 1)
        self.last_index = stored.last_index
        self.committed = max(committed, stored.snapshot.index)
        self.applied = stored.snapshot.index
        self.handed_out = self.applied
        #: Applied, and durable here. A restart finds exactly these entries, so no file may name a later index.
        self.durably_applied = self.applied
        if self.committed > self.last_index:
            raise InvariantBroken(f"committed up to {self.committed}, but the log ends at {self.last_index}")

    @property
    def first_index(self) -> int:
        """The first entry that is in memory."""
        snapshot = self.unstable.snapshot
        return snapshot.index + 1 if snapshot else self.stored.first_index

    @property
    def oldest_index(self) -> int:
        """The first entry that is still there, if only on disk; its predecessor's term is known."""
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
        """Everything up to here is durable."""
        return self.unstable.offset - 1

    @property
    def wanted_from_disk(self) -> range:
        """The entries that could be applied next, if the driver added the first ones to `stored.unread.entries`."""
        unread = self.stored.unread
        if not unread or unread.entries or self.unstable.snapshot:
            return range(0)
        return range(unread.first_index, min(self.committed + 1, self.unstable.offset, unread.end_index))

    def term(self, index: int) -> int | None:
        """The term of an entry; None if it is gone or not there yet."""
        unstable = self.unstable
        place = index - unstable.offset
        if place >= 0:
            return unstable.entries[place].term if place < len(unstable.entries) else None
        if unstable.snapshot:
            return unstable.snapshot.term if index == unstable.snapshot.index else None
        return self.stored.term(index)

    def matches(self, index: int, term: int) -> bool:
        return self.term(index) == term

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """A log that ends so is at least as far as this one (Raft paper 5.4.1)."""
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def slice(self, first_index: int, end_index: int, most_bytes: int) -> list[Entry]:
        """Entries from `first_index` to before `end_index`; of several, no more than `most_bytes`."""
        entries: list[Entry] = []
        for start_index in range(first_index, end_index, PORTION_ENTRIES):
            portion = self._between(start_index, min(start_index + PORTION_ENTRIES, end_index))
            portion_bytes = size_bytes(portion)
            if portion_bytes > most_bytes:
                entries += portion[: _count_within(portion, most_bytes)]
                return entries or portion[:1]
            entries += portion
            most_bytes -= portion_bytes
        return entries

    def _between(self, first_index: int, end_index: int) -> list[Entry]:
        offset = self.unstable.offset
        entries: list[Entry] = []
        if first_index < min(end_index, offset):
            entries = self.stored.slice(first_index, min(end_index, offset))
        if end_index > max(first_index, offset):
            entries = entries + self.unstable.entries[max(first_index - offset, 0) : end_index - offset]
        return entries

    def append(self, entries: Sequence[Entry]) -> None:
        """Put entries at their indexes, the first of which follows some entry that is there."""
        if entries[0].index <= self.committed:
            raise InvariantBroken(f"entry {entries[0].index} is replaced, but up to {self.committed} all is committed")
        self.unstable.append(entries)
        self.last_index = entries[-1].index

    def try_append(self, previous_index: int, previous_term: int, entries: Sequence[Entry], commit: int) -> int | None:
        """Take a leader's entries if they fit behind what is here: the last index that surely matches, or None.

        Only what differs is replaced: an old request never takes entries away (Raft paper 5.3).
        """
        if not self.matches(previous_index, previous_term):
            return None
        last_index = previous_index + len(entries)
        for place, entry in enumerate(entries):
            if not self.matches(entry.index, entry.term):
                self.append(entries[place:])
                break
        self.commit_to(min(commit, last_index))
        return last_index

    def last_possible_match(self, index: int, term: int) -> tuple[int, int]:
        """The last entry at or before `index` of at most `term`, and its term: no later one can match such a log.

        The term is 0 if the entry is gone.
        """
        while True:
            found = self.term(index)
            if found is None or found <= term:
                return index, found or 0
            index -= 1

    def commit_to(self, index: int) -> None:
        """Everything up to `index` is known to be committed."""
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
        """The snapshot became durable and is the machine's state."""
        self.stored.restore(snapshot)
        if self.unstable.snapshot_stable(snapshot.index):
            self.durably_applied = self.applied = self.handed_out = snapshot.index

    def take_committed(
        self, most_bytes: int, admit: Callable[[Sequence[Entry]], int] = len, ahead_of_disk: bool = False
    ) -> list[Entry]:
        """Entries to apply next, each once. `admit` says how many of them.

        A change of the configuration always waits for the disk: a restart must not take it back.
        """
        stable_index = self.stable_index
        last = self.committed if ahead_of_disk else min(self.committed, stable_index)
        if self.unstable.snapshot is not None or last <= self.handed_out:
            return []
        if self.handed_out + 1 < (unread := self.stored.unread).end_index:
            entries = unread.entries[self.handed_out + 1 - unread.first_index :]
            del entries[max(1, _count_within(entries, most_bytes)) :]
        else:
            entries = self.slice(self.handed_out + 1, last + 1, most_bytes)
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
        """The changes of the configuration among these entries."""
        unread_end = min(self.stored.unread.end_index, self.unstable.offset, end_index)
        changes = [change for change in self.stored.unread.changes if first_index <= change.index < unread_end]
        return changes + changes_among(self.slice(max(first_index, unread_end), end_index, 1 << 62))

    def check_changes(self) -> None:
        """Raise unless at most one change of the configuration is not committed: each is proposed behind the last."""
        changes = self.changes(max(self.committed + 1, self.oldest_index), self.last_index + 1)
        if len(changes) > 1:
            raise InvariantBroken(f"changes at {[entry.index for entry in changes]}, and none is committed")


def _count_within(entries: Sequence[Entry], most_bytes: int) -> int:
    """How many of the first entries have no more than `most_bytes` together."""
    totals_bytes = accumulate(len(entry.data) + ENTRY_OVERHEAD_BYTES for entry in entries)
    return sum(total_bytes <= most_bytes for total_bytes in totals_bytes)
