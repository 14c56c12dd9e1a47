"""The sync note: the file `log/synced`, which records how far the log is known to be durable and committed.

Without it, a corrupt last record looks like a write that a power cut interrupted. The note is a separate file, so that
it survives damage to the end of a segment. It is written after the log's fsync, and identifies segments by their
random salts. A note that is missing, torn, corrupt or left over from another log is ignored.

    magic, crc32c of the rest, segment number, salt, synced offset, term, vote, commit, last term, last index,
    whether the log was closed, the salts of the earlier segments
"""

from __future__ import annotations

import os
from contextlib import suppress
from struct import Struct
from typing import NamedTuple

from twisted.logger import Logger

from znoded.jute.checksum import crc32c
from znoded.zab_raft.core.messages import HardState, LogEnd
from znoded.zab_raft.storage.files import Files

NOTE_FILE = "synced"
#: How many earlier segments' salts a note holds. With this many, the note still fits in one disk sector.
EARLIER_SALTS = 48

_MAGIC = b"znodesyn"
_HEAD = Struct(">8sI")
_FIELDS = Struct(f">8Q?{EARLIER_SALTS}Q")

_log = Logger()


class SyncNote(NamedTuple):
    """A record of how far the log is durable: up to offset `end` of the segment with this `sequence` and `salt`.

    `hard_state` and `log_end` are as of that offset; the term of `log_end` is 0 if unknown. `is_final` means that the
    log was closed there, so no record follows.
    """

    sequence: int
    salt: int
    end: int
    hard_state: HardState
    log_end: LogEnd
    earlier_salts: tuple[int, ...]
    is_final: bool = False

    def committed(self, index: int) -> SyncNote:
        """Return a copy with the commit index raised to `index`, if it is lower."""
        return self._replace(hard_state=self.hard_state._replace(commit=max(index, self.hard_state.commit)))

    def encode(self) -> bytes:
        salts = self.earlier_salts + (0,) * (EARLIER_SALTS - len(self.earlier_salts))
        rest = _FIELDS.pack(self.sequence, self.salt, self.end, *self.hard_state, *self.log_end, self.is_final, *salts)
        return _HEAD.pack(_MAGIC, crc32c(rest)) + rest


def read_note(log_path: str) -> SyncNote | None:
    """Read the file that records how far the log is synced. Return None if it is missing or invalid."""
    try:
        with open(os.path.join(log_path, NOTE_FILE), "rb") as file:
            head, rest = file.read(_HEAD.size), file.read(_FIELDS.size)
    except OSError:
        return None
    if len(rest) != _FIELDS.size or head != _HEAD.pack(_MAGIC, crc32c(rest)):
        return None
    sequence, salt, end, term, vote, commit, last_term, last_index, is_final, *salts = _FIELDS.unpack(rest)
    state, log_end = HardState(term, vote, commit), LogEnd(last_term, last_index)
    return SyncNote(sequence, salt, end, state, log_end, tuple(filter(None, salts)), is_final)


class NoteFile:
    """Writes the file that records how far the log is synced. Any thread may use it, but only one at a time."""

    def __init__(self, log_path: str, files: Files) -> None:
        self._log_path = log_path
        self._path = os.path.join(log_path, NOTE_FILE)
        self._files = files
        self._is_name_durable = False  # whether the file's directory entry is synced
        self._has_failed = False

    def write(self, note: SyncNote) -> None:
        """Record how far the log is synced. The file is overwritten, which needs no space. Failures are only logged."""
        files = self._files
        try:
            descriptor = files.open(self._path) if os.path.exists(self._path) else files.create(self._path)
            try:
                files.write_synced(descriptor, 0, [note.encode()])
            finally:
                with suppress(OSError):
                    files.close(descriptor)
            if not self._is_name_durable:
                files.sync_directory(self._log_path)
                self._is_name_durable = True
        except OSError as error:
            if not self._has_failed:
                _log.warn(
                    "cannot write {path}: {error}; a corrupt last log record would be taken for a torn write",
                    path=self._path,
                    error=error,
                )
            self._has_failed = True
        else:
            self._has_failed = False
