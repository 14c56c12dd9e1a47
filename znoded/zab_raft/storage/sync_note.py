"""`log/synced`: how far the log is known to be durable and committed.

Without it, a corrupt last record looks like a write that a power cut interrupted. The note is a file of its own, so
that damage to the end of a segment does not take it along. It only repeats what is already durable, and names segments
by their random salts: a note that is missing, torn, corrupt or left over from another log is ignored.

    magic, crc32c of the rest, sequence, salt, end, hard state (term, vote, commit), last term, last index, final,
    the salts of the segments before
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
#: So many fit into one disk sector together with the rest.
EARLIER_SALTS = 48

_MAGIC = b"znodesyn"
_HEAD = Struct(">8sI")
_FIELDS = Struct(f">8Q?{EARLIER_SALTS}Q")

_log = Logger()


class SyncNote(NamedTuple):
    """The segment with this `sequence` and `salt` is durable up to offset `end`, where the log has this state.

    The term of `log_end` is 0 if it is not known. `is_final`: the log was closed there, so no record follows.
    """

    sequence: int
    salt: int
    end: int
    hard_state: HardState
    log_end: LogEnd
    earlier_salts: tuple[int, ...]
    is_final: bool = False

    def committed(self, index: int) -> SyncNote:
        """The same note, with the entries up to `index` known to be committed."""
        return self._replace(hard_state=self.hard_state._replace(commit=max(index, self.hard_state.commit)))

    def encode(self) -> bytes:
        salts = self.earlier_salts + (0,) * (EARLIER_SALTS - len(self.earlier_salts))
        rest = _FIELDS.pack(self.sequence, self.salt, self.end, *self.hard_state, *self.log_end, self.is_final, *salts)
        return _HEAD.pack(_MAGIC, crc32c(rest)) + rest


def read_note(log_path: str) -> SyncNote | None:
    """The note in a log's directory, if there is a valid one."""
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
    """The write side. It is used by one thread at a time, which need not be the log's."""

    def __init__(self, log_path: str, files: Files) -> None:
        self._log_path = log_path
        self._path = os.path.join(log_path, NOTE_FILE)
        self._files = files
        self._is_named = False  # its name is durable
        self._has_failed = False

    def write(self, note: SyncNote) -> None:
        """Overwrite the note in place, which needs no free space. A failure is logged, and the log goes on."""
        files = self._files
        try:
            descriptor = files.open(self._path) if os.path.exists(self._path) else files.create(self._path)
            try:
                files.write_synced(descriptor, 0, [note.encode()])
            finally:
                with suppress(OSError):
                    files.close(descriptor)
            if not self._is_named:
                files.sync_directory(self._log_path)
                self._is_named = True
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
