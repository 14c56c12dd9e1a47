"""Extracts a member's term, its vote and the end of its log from log files that may be damaged.

Every record holds all three, so the last record of the newest segment is enough, whatever is damaged before it. The
file `log/synced` holds them as of a recent sync, and is used if no valid record follows that sync.
"""

from __future__ import annotations

import os
from contextlib import closing
from typing import NamedTuple

from znoded.zab_raft.core.messages import NOBODY, HardState, LogEnd
from znoded.zab_raft.errors import LogDamaged
from znoded.zab_raft.storage.segment import HEADER_BYTES, SegmentReader, segment_name, sequence_of
from znoded.zab_raft.storage.sync_note import SyncNote, read_note


class Promises(NamedTuple):
    """The Raft state that a member must remember after discarding its damaged log.

    `floor` is a (term, index) at or after that log's end. The member votes as if its log still reached that far.
    """

    term: int
    vote: int
    floor: LogEnd


def salvage(log_path: str) -> Promises | None:
    """Return the term, vote and last (term, index) in a damaged log, or None if the latest vote may be lost."""
    sequences = [number for name in os.listdir(log_path) if (number := sequence_of(name)) is not None]
    if not sequences:
        return None
    sequence, note = max(sequences), read_note(log_path)
    path = os.path.join(log_path, segment_name(sequence))
    noted_salt = note.salt if note and note.sequence == sequence else 0
    try:
        with closing(SegmentReader(path, lenient=True, noted_salt=noted_salt)) as reader:
            if note and _is_cut_off(reader, note):
                return None
            return _promises(reader, note if note and note.salt == reader.header.salt else None)
    except LogDamaged:
        return None


def _is_cut_off(reader: SegmentReader, note: SyncNote) -> bool:
    """Return whether the log was truncated: it ends before the position that `note` records as synced."""
    if reader.header.salt == note.salt:
        is_wiped_out = not reader.has_header and next(reader.valid_records(), None) is None
        return (reader.size_bytes < note.end or is_wiped_out) and not note.is_final
    return reader.header.salt in note.earlier_salts


def _promises(reader: SegmentReader, note: SyncNote | None) -> Promises | None:
    header = reader.header
    state, end, last_term, last_index = header.hard_state, HEADER_BYTES, 0, header.first_index - 1
    if note:
        state, end, (last_term, last_index) = note.hard_state, note.end, note.log_end
    for record in reader.valid_records(end):
        if record.commands or record.offset != end:  # an invalid record may have replaced the last entry
            last_term = record.last_term
        if record.offset >= header.base_bytes:  # for a rewritten record, the header's hard state is newer
            state = record.hard_state
        end, last_index = record.end, record.first_index + len(record.commands) - 1
    if end == HEADER_BYTES and not (note or reader.has_header):
        return None
    if end < header.base_bytes:
        return _beyond_term(state) if reader.size_bytes > header.base_bytes else None
    return Promises(state.term, state.vote, LogEnd(last_term or state.term, last_index))


def _beyond_term(state: HardState) -> Promises:
    """Return a safe term, vote and log end for a member that knows its term but has lost its last entries.

    The member moves to the next term, and votes as if its log reached into that term. So it only votes for a candidate
    whose log is more up to date than the lost one. The next election gives the others such a log.
    """
    return Promises(state.term + 1, NOBODY, LogEnd(state.term + 1, 0))
