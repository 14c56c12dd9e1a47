"""Truncates a damaged log to the entries that follow the checkpoint without a gap. Use it only on a copy of the log."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing, suppress

from znoded.zab_raft.core.messages import NOBODY, Entry, HardState
from znoded.zab_raft.errors import LogDamaged
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.recovery import in_chunks
from znoded.zab_raft.storage.segment import HEADER_BYTES, Record, SegmentReader, encode_entries, sequence_of
from znoded.zab_raft.storage.sync_note import SyncNote, read_note

#: Small, because nothing is appended to the new segment.
_SEGMENT_BYTES = 4096


def cut_log(path: str, checkpoint_index: int, checkpoint_term: int) -> int:
    """Rewrite a damaged log as one valid segment, with the entries that follow the checkpoint without a gap.

    Return the last index that the old files mention, which may be of a lost entry. Raises DiskFull or OSError.
    """
    note, tail = read_note(path), _Tail(checkpoint_index, checkpoint_term)
    term, last_index = checkpoint_term, 0
    for record, is_adjacent in _valid_records(path, note):
        tail.add(record, is_adjacent)
        term, last_index = max(term, record.hard_state.term), record.first_index + len(record.commands) - 1
    for name in os.listdir(path):
        os.unlink(os.path.join(path, name))
    state = HardState(term, NOBODY, tail.commit)
    payloads = [encode_entries(chunk[0].index, state, chunk) for chunk in in_chunks(tail.entries)]
    with closing(Log(path, _SEGMENT_BYTES, Files())) as log:
        log.begin(1, state, checkpoint_index + 1, checkpoint_index + len(tail.entries), payloads)
    return max(last_index, note.log_end.index if note else 0)


class _Tail:
    """Collects from a damaged log the entries that provably follow the checkpoint, with no gap or overwritten entry."""

    def __init__(self, checkpoint_index: int, checkpoint_term: int) -> None:
        self._index, self._term = checkpoint_index, checkpoint_term
        self.entries: list[Entry] = []
        self.commit = checkpoint_index
        self._has_last_record = False
        self._is_superseded = False  # the checkpoint is a snapshot from the leader that superseded these entries

    def add(self, record: Record, is_adjacent: bool) -> None:
        """Add a record's entries if they continue those collected. `is_adjacent`: no corrupt data precedes it."""
        entries, commit = record.entries(), record.hard_state.commit
        if record.first_index <= self._index < record.first_index + len(entries):
            self._is_superseded = entries[self._index - record.first_index].term != self._term
        elif commit >= self._index:
            self._is_superseded = False
        self._has_last_record = not self._is_superseded and self._continues(record, is_adjacent)
        if not self._has_last_record:
            return
        for entry in entries:
            position = entry.index - self._index - 1
            if entry.index > self.commit and self.entries[position : position + 1] != [entry]:
                self.entries[position:] = [entry]
        self.commit = max(self.commit, min(commit, record.first_index + len(entries) - 1))

    def _continues(self, record: Record, is_adjacent: bool) -> bool:
        """Return whether the record's entries provably continue the entries collected so far.

        The entry that this record follows might have been replaced by a record that is now corrupt. That is ruled out
        if no corrupt data lies between (`is_adjacent`), or that entry is committed or in the same term as the next.
        """
        count = record.first_index - self._index - 1
        if count > len(self.entries) or (count >= 0 and any(term < self._term for term in record.terms)):
            return False
        if record.first_index - 1 <= self.commit or (is_adjacent and self._has_last_record):
            return True
        return record.terms[:1] == (self.entries[count - 1].term,)


def _valid_records(path: str, note: SyncNote | None) -> Iterator[tuple[Record, bool]]:
    """Yield each valid record of a damaged log, and whether it follows the last one with no corrupt bytes between."""
    state = None
    for name in sorted(os.listdir(path)):
        if (sequence := sequence_of(name)) is None:
            continue
        salt = note.salt if note and note.sequence == sequence else 0
        with (
            suppress(LogDamaged),
            closing(SegmentReader(os.path.join(path, name), lenient=True, noted_salt=salt)) as reader,
        ):
            end = HEADER_BYTES if reader.header.hard_state == state else 0
            for record in reader.valid_records():
                yield record, record.offset == end
                state, end = record.hard_state, record.end
