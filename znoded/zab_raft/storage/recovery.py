"""Reads and validates the log at startup. A later record overrides uncommitted entries at the same indexes."""

from __future__ import annotations

import os
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from operator import attrgetter

from twisted.logger import Logger

from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.messages import Entry, HardState, Snapshot, changes_among, size_bytes
from znoded.zab_raft.core.stored import StoredLog, Unread
from znoded.zab_raft.errors import DirectoryError, LogDamaged
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.log import Sealed
from znoded.zab_raft.storage.log_reader import LogReader
from znoded.zab_raft.storage.segment import Record, SegmentReader, encode_entries, segment_name, sequence_of
from znoded.zab_raft.storage.sync_note import SyncNote, read_note

_log = Logger()

TAIL_RECORD_BYTES = 1 << 20
MEMORY_BYTES = 32 << 20


class Recovery:
    """Rebuilds the Raft log and hard state from the segment files. Call `read` before using the attributes.

    `entries` is the log from `first_index` on, without replaced entries. It includes entries before the checkpoint that
    are kept for lagging followers. `last_index` and `last_term` belong to the last entry, or to the checkpoint if the
    log has nothing newer. `sequence` is the highest segment number, and `segments` lists the segments that were read.

    A log larger than `memory_bytes` is validated in full, but `entries` keeps only its newest part. Older entries after
    the checkpoint are then described by `unread`, and their segments must be kept.
    """

    def __init__(
        self, log_path: str, checkpoint_index: int, checkpoint_term: int, memory_bytes: int = MEMORY_BYTES
    ) -> None:
        self._path = log_path
        self._checkpoint_index = checkpoint_index
        self._checkpoint_term = checkpoint_term
        names = os.listdir(log_path)
        self._sequences = sorted(number for name in names if (number := sequence_of(name)) is not None)
        self.sequence = self._sequences[-1] if self._sequences else 0
        self.hard_state = HardState(checkpoint_term, 0, checkpoint_index)
        self.first_index = checkpoint_index + 1
        self.last_index = checkpoint_index
        self.last_term = checkpoint_term
        self.entries: list[Entry] = []
        self.segments: list[Sealed] = []
        self.unread = Unread(checkpoint_index + 1)
        self._note = read_note(log_path)
        self._memory_bytes = memory_bytes
        self._entries_bytes = 0
        self._dropped_runs: list[tuple[int, int]] = []  # (first index, term) of each term before `entries`

    @property
    def empty(self) -> bool:
        """Whether the log directory has no segment files."""
        return not self._sequences

    def read(self) -> None:
        """Read and validate all segments. Raises `LogDamaged` if synced data is lost, or `DirectoryError`."""
        previous_path = ""
        noted_commit = 0
        is_noted = False
        for reader in self._chain():
            if not previous_path:
                self.first_index = reader.header.first_index
            elif reader.header.first_index > self._next_index:
                raise LogDamaged(
                    f"{previous_path} ends before index {self._next_index}, but {reader.path} begins with index "
                    f"{reader.header.first_index}: the entries in between are lost"
                )
            elif reader.header.first_index <= self.hard_state.commit:  # no successor replaces committed entries
                raise mixed_files(previous_path, reader.path)
            previous_path = reader.path
            self._read_segment(reader)
            self.segments.append(Sealed(reader.path, self._next_index - 1, reader.size_bytes))
            if self._note:
                noted_commit = max(noted_commit, self._check_note(self._note, reader))
                is_noted |= reader.header.salt == self._note.salt
            if reader.torn_offset is not None:
                _log.warn(
                    "{path} ends at offset {offset} within a torn or damaged record; dropping that record",
                    path=reader.path,
                    offset=reader.torn_offset,
                )
        if self.hard_state.commit >= max(self._next_index, self._checkpoint_index + 1):
            raise LogDamaged(
                f"{self._path} ends with index {self._next_index - 1}, but entries up to index "
                f"{self.hard_state.commit} were committed"
            )
        if not is_noted:  # otherwise the log is the checkpoint's, since a copy overwrites the note too
            self._check_leftovers()
        self._fit_checkpoint()
        self.learn_commit(noted_commit)

    def learn_commit(self, index: int) -> None:
        """Raise the commit index to `index`, which this member is known to have applied, even if no record says so."""
        if self.hard_state.commit < index <= self.last_index:
            self.hard_state = self.hard_state._replace(commit=index)

    def stored(self, configuration: Configuration) -> StoredLog:
        """Return the `StoredLog` that the Raft core starts with. `configuration` must be the checkpoint's.

        If the log starts before the checkpoint, its first entry is kept only as an index and term, which Raft needs as
        `prevLogIndex` and `prevLogTerm` to send the second entry.
        """
        checkpoint = Snapshot(self._checkpoint_index, self._checkpoint_term, configuration)
        if self.unread:
            return StoredLog.partly_read(checkpoint, self.unread, self._dropped_runs, self.entries)
        if not self.entries or self.first_index > self._checkpoint_index:
            return StoredLog(checkpoint, self.entries)
        first, *others = self.entries
        stored = StoredLog(Snapshot(first.index, first.term, configuration), others)
        stored.compact(checkpoint, first.index + 1)
        stored.unsaved_bytes = 0
        return stored

    def chunks(self) -> Iterator[Sequence[Entry]]:
        """Yield the log in chunks, reading from disk what did not fit in memory. Raises `LogDamaged` or `OSError`."""
        reader = LogReader(self._path, self.unread.first_index)
        while reader.next_index < self.unread.end_index:
            yield reader.read(self.unread.end_index, TAIL_RECORD_BYTES, self._dropped_runs)
        yield self.entries

    def cut_tail(self, limit_bytes: int) -> None:
        """Drop the oldest entries that the checkpoint covers, until `entries` fits in `limit_bytes`.

        Only lagging followers need those entries. Startup rewrites `entries` into one new segment, so without this the
        log would keep growing on a member that always restarts before it has filled a segment.
        """
        left_bytes = size_bytes(self.entries)
        position = 0
        while left_bytes > limit_bytes and self.entries[position].index < self._checkpoint_index:
            left_bytes -= size_bytes([self.entries[position]])
            position += 1
        del self.entries[:position]
        self.first_index += position

    def tail(self) -> Iterator[tuple[int, bytes]]:
        """Encode the recovered entries as records for a new segment, and yield (last index, payload) for each."""
        for entries in in_chunks(self.entries):
            yield entries[-1].index, encode_entries(entries[0].index, self.hard_state, entries)

    @property
    def _next_index(self) -> int:
        return self.first_index + len(self.entries)

    def _chain(self) -> Iterator[SegmentReader]:
        """Yield a reader for each live segment, oldest first.

        The chain starts after the last gap in the numbering, or at the last segment that replaced all earlier ones.
        Older segments are leftovers of a removal that a crash interrupted.
        """
        chain: list[SegmentReader] = []
        for sequence in reversed(self._sequences):
            if chain and (chain[0].header.base_bytes or chain[0].header.sequence != sequence + 1):
                break
            chain.insert(0, SegmentReader(os.path.join(self._path, segment_name(sequence))))
            chain[0].close()  # keep only one segment open at a time
        if chain and chain[0].header.first_index > self._checkpoint_index + 1:
            raise LogDamaged(
                f"{chain[0].path} begins with index {chain[0].header.first_index}, but the checkpoint ends with "
                f"index {self._checkpoint_index}: the entries in between are lost"
            )
        for closed in chain:
            with closing(SegmentReader(closed.path)) as reader:
                yield reader

    def _check_leftovers(self) -> None:
        """Raise DirectoryError if an obsolete segment, which startup would remove, belongs to another cluster's log.

        Such a segment is recognized by an entry that differs from the current log's entry of the same index and term.
        """
        for sequence in self._sequences[: len(self._sequences) - len(self.segments)]:
            path = os.path.join(self._path, segment_name(sequence))
            with suppress(LogDamaged, OSError), closing(SegmentReader(path)) as reader:
                if any(self._contradicts(entry) for record in reader.records() for entry in record.entries()):
                    raise mixed_files(path, self.segments[0].path)

    def _contradicts(self, entry: Entry) -> bool:
        if not self.first_index <= entry.index < self._next_index:
            return False
        own = self.entries[entry.index - self.first_index]
        return own.term == entry.term and own.data != entry.data

    def _read_segment(self, reader: SegmentReader) -> None:
        self.hard_state = reader.header.hard_state
        for record in reader.records():
            is_rewritten = record.offset < reader.header.base_bytes
            self._check_index(reader, record, is_rewritten)
            if record.commands:
                self._replace_from(record.first_index)
                self._add(record.entries())
            if not is_rewritten:  # for a rewritten record, the header's hard state is newer
                self.hard_state = record.hard_state
        if reader.torn_offset is not None and reader.header.sequence != self.sequence:
            raise LogDamaged(  # a segment is started only when all earlier ones are durable
                f"{reader.path} is damaged at offset {reader.torn_offset}: this is not a torn write, since "
                "another segment follows"
            )

    def _add(self, entries: list[Entry]) -> None:
        self.entries += entries
        self._entries_bytes += size_bytes(entries)
        while self._entries_bytes > self._memory_bytes and len(self.entries) > 1:
            self._drop(max(1, len(self.entries) // 4))

    def _drop(self, count: int) -> None:
        """Evict the oldest `count` entries from memory, keeping only their terms, size and configuration changes."""
        dropped, runs = self.entries[:count], self._dropped_runs
        del self.entries[:count]
        while (position := bisect_right(dropped, runs[-1][1] if runs else -1, key=attrgetter("term"))) < count:
            runs.append((dropped[position].index, dropped[position].term))
        unread = dropped[max(0, self.unread.first_index - self.first_index) :]
        self.unread.size_bytes += size_bytes(unread)
        self.unread.changes += changes_among(unread)
        self._entries_bytes -= size_bytes(dropped)
        self.unread.end_index = self.first_index = self.first_index + count

    def _check_note(self, note: SyncNote, reader: SegmentReader) -> int:
        """Raise `LogDamaged` if the segment lacks data that `note` records as synced.

        Return the note's commit index, or 0 if the note is about another segment.
        """
        if reader.header.sequence == self.sequence and reader.header.salt in note.earlier_salts:
            path = os.path.join(self._path, segment_name(note.sequence))
            raise LogDamaged(f"{path} is missing: it was synced up to offset {note.end}")
        if reader.header.salt != note.salt:
            return 0
        if reader.end < note.end:
            if not note.is_final or note.log_end.index > self._checkpoint_index:
                raise LogDamaged(
                    f"{reader.path} is damaged at offset {reader.end}: this is not a torn write, since it was synced "
                    f"up to offset {note.end}"
                )
            # After a clean stop the checkpoint has every entry and the note has the vote, so nothing is lost.
            self.hard_state = note.hard_state
            self.segments = []
        return note.hard_state.commit

    def _replace_from(self, index: int) -> None:
        """Discard the entries from `index` on, which were never committed and which a later record replaces.

        If `index` is before the first entry in memory, all entries in memory are discarded.
        """
        if index < self.first_index:
            self.first_index = index
            self.unread.cut(index)
            self._dropped_runs = [run for run in self._dropped_runs if run[0] < index]
        self._entries_bytes -= size_bytes(self.entries[index - self.first_index :])
        del self.entries[index - self.first_index :]

    def _check_index(self, reader: SegmentReader, record: Record, is_rewritten: bool) -> None:
        """Raise `LogDamaged` if the record would leave a gap in the log or replace a committed entry."""
        min_index = self._next_index if is_rewritten or not record.commands else self.hard_state.commit + 1
        if not min_index <= record.first_index <= self._next_index:
            raise LogDamaged(
                f"{reader.path} is damaged at offset {record.offset}: the record has index {record.first_index}, "
                f"expected {min_index} to {self._next_index}"
            )

    def _fit_checkpoint(self) -> None:
        """Raise the term and commit index to the checkpoint's, and drop a log that does not connect to it."""
        index, term = self._checkpoint_index, self._checkpoint_term
        if not self._leads_to_checkpoint() or (self.unread and not self.segments):
            self.unread = Unread()
            self.first_index = index + 1
            self.entries = []
            self.segments = []
        state = self.hard_state
        vote = state.vote if state.term >= term else 0
        self.hard_state = HardState(max(state.term, term), vote, max(state.commit, index))
        self.last_index = self._next_index - 1
        self.last_term = self.entries[-1].term if self.entries else term

    def _leads_to_checkpoint(self) -> bool:
        """Return whether the log contains the checkpoint's last entry, or starts directly after it."""
        index, term, runs = self._checkpoint_index, self._checkpoint_term, self._dropped_runs
        if index >= self.first_index:
            return index < self._next_index and self.entries[index - self.first_index].term == term
        terms = [run_term for first_index, run_term in runs if first_index <= index]
        return terms[-1] == term if terms else index + 1 == (runs[0][0] if runs else self.first_index)


def mixed_files(first: str, second: str) -> DirectoryError:
    """Return the error for two files of a data directory that cannot be used together."""
    return DirectoryError(
        f"{first} and {second} are of different clusters, as when one data directory is copied over another: "
        "move this data directory and its log away, and copy again"
    )


def in_chunks(entries: Sequence[Entry]) -> Iterator[Sequence[Entry]]:
    """Split the entries into chunks of about `TAIL_RECORD_BYTES`."""
    begin = chunk_bytes = 0
    for position, entry in enumerate(entries):
        chunk_bytes += size_bytes([entry])
        if chunk_bytes >= TAIL_RECORD_BYTES:
            yield entries[begin : position + 1]
            begin, chunk_bytes = position + 1, 0
    if begin < len(entries):
        yield entries[begin:]


def read_log(directory: DataDirectory, store: Checkpoint, memory_bytes: int = MEMORY_BYTES) -> Recovery:
    """Read and validate a data directory's log. Raises LogDamaged if it is corrupt, or once existed and is missing."""
    recovery = Recovery(directory.log_path, store.index, store.term, memory_bytes)
    if recovery.empty and directory.meta.initialised:
        raise LogDamaged(f"{directory.log_path} has no segment")
    recovery.read()
    return recovery
