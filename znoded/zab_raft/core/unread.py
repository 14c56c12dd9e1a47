"""The part of a long log that a start has left on disk: it is read back piece by piece, as it is applied."""

from __future__ import annotations

from dataclasses import dataclass, field

from znoded.zab_raft.core.messages import Entry, size_bytes


@dataclass(slots=True)
class Unread:
    """The entries from `first_index` to before `end_index`, none of which is applied. They need not be committed.

    `changes` are those of the configuration among them, `entries` the first ones, which have been read back.
    `size_bytes` may count entries that were replaced, until all are applied.
    """

    first_index: int = 0
    end_index: int = 0
    size_bytes: int = 0
    changes: list[Entry] = field(default_factory=list)
    entries: list[Entry] = field(default_factory=list)

    def __bool__(self) -> bool:
        return self.first_index < self.end_index

    def applied_to(self, index: int) -> int:
        """The entries up to `index`, which were read back, are applied. Returns their size."""
        applied = slice(index + 1 - self.first_index)
        applied_bytes = size_bytes(self.entries[applied])
        del self.entries[applied]
        self.first_index = index + 1
        self.size_bytes = self.size_bytes - applied_bytes if self else 0
        return applied_bytes

    def cut(self, index: int) -> None:
        """The entries from `index` on are replaced."""
        self.end_index = index
        self.changes = [change for change in self.changes if change.index < index]
        if not self:
            self.size_bytes = 0
