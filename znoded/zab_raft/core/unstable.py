"""The end of the log that is not known to be durable yet."""

from __future__ import annotations

from collections.abc import Sequence

from znoded.zab_raft.core.errors import InvariantBroken
from znoded.zab_raft.core.messages import Entry, Snapshot


class Unstable:
    """The log entries from index `offset` on that are not durable yet, and possibly a snapshot to install before them.

    Some may be in a write already. They take precedence over any entries that the durable log has from `offset` on.
    """

    def __init__(self, offset: int) -> None:
        self.offset = offset
        self.entries: list[Entry] = []
        self.snapshot: Snapshot | None = None
        #: Whether there are entries or a snapshot that no write has taken yet.
        self.is_due = False
        self._writing_offset = offset
        self._writing_snapshot = False

    def append(self, entries: Sequence[Entry]) -> None:
        """Append entries, replacing any existing entries from their first index on."""
        first = entries[0].index
        position = first - self.offset
        if position > len(self.entries):
            raise InvariantBroken(f"entries from {first} leave a gap behind {self.offset + len(self.entries) - 1}")
        self.is_due = True
        if position == len(self.entries):
            self.entries += entries
        elif position <= 0:
            self.offset = self._writing_offset = first
            self.entries = list(entries)
        else:
            self.entries[position:] = entries
            self._writing_offset = min(self._writing_offset, first)

    def restore(self, snapshot: Snapshot) -> None:
        """Discard all entries, and hold `snapshot` until it is stored."""
        self.offset = self._writing_offset = snapshot.index + 1
        self.entries = []
        self.snapshot = snapshot
        self._writing_snapshot, self.is_due = False, True

    def take_snapshot(self) -> Snapshot | None:
        """Return the snapshot that must be stored, or None if there is none or an earlier call returned it."""
        if self._writing_snapshot:
            return None
        self._writing_snapshot, self.is_due = self.snapshot is not None, bool(self.entries)
        return self.snapshot

    def take_entries(self) -> list[Entry]:
        """Return the entries to write next, each only once. They replace the stored log from their first index on."""
        entries = self.entries[self._writing_offset - self.offset :]
        self._writing_offset += len(entries)
        self.is_due = False
        return entries

    def stable_to(self, index: int, term: int) -> None:
        """Drop the entries up to `index`, which are now durable, unless the entry at `index` no longer has `term`."""
        position = index - self.offset
        if 0 <= position < len(self.entries) and self.entries[position].term == term:
            del self.entries[: position + 1]
            self.offset = index + 1
            self._writing_offset = max(self._writing_offset, self.offset)

    def snapshot_stable(self, index: int) -> bool:
        """Drop the pending snapshot at `index`, which is now durable. Return False if a newer one has replaced it."""
        if self.snapshot is None or self.snapshot.index != index:
            return False
        self.snapshot = None
        self._writing_snapshot = False
        return True
