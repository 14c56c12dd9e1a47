"""The file `DATA/configured`, which remembers the `server.N` lines of the configuration at the member's last start.

The next start compares them to find which lines the operator has edited (see `file_changes`). The file lists those
under `edited`, with the membership `version` that they apply to. The leader is sent the same text:

    znoded configured members
    format 1
    version 1a2b
    edited 4 5
    server.1=host:2888:3888:participant;host:2181
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from functools import lru_cache

from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.membership.file_changes import FileReport, Members, edited_numbers
from znoded.zab_raft.membership.server_lines import parse_members
from znoded.zab_raft.storage.files import Files, read_checked, with_checksum

FILE_NAME = "configured"
_HEAD = "znoded configured members\nformat 1\n"
_TEXT = re.compile(_HEAD + r"version ([0-9a-f]{1,16})\nedited((?: [0-9]{1,3})*)\n(.*)", re.DOTALL)


def encode_report(report: FileReport) -> bytes:
    edited = "".join(f" {number}" for number in sorted(report.edited))
    lines = "".join(f"{member.line}\n" for _, member in sorted(report.members.items()))
    return f"{_HEAD}version {report.version:x}\nedited{edited}\n{lines}".encode()


@lru_cache(32)  # the leader receives the same reports repeatedly
def decode_report(text: bytes) -> FileReport:
    """Parse the text written by `encode_report`. Raises ValueError if it is malformed."""
    match = _TEXT.fullmatch(text.decode())
    if match is None:
        raise ValueError("unknown format")
    members = {member.number: member for member in parse_members(match[3])}
    return FileReport(members, frozenset(map(int, match[2].split())), int(match[1], 16))


def next_report(last: FileReport | None, file: Members, version: int) -> FileReport:
    """Describe the member list in this start's configuration `file` for the leader, marking the edited lines.

    Those are the lines that differ from the `last` start, plus earlier edits if the membership still has `version`.
    """
    if last is None:
        return FileReport(file, frozenset(), version)
    pending = last.edited if last.version == version else frozenset()
    return FileReport(file, pending | edited_numbers(last.members, file), version)


class FileRecord:
    """Reads and writes the file that records the configured member list as of the last start."""

    def __init__(self, directory: str, files: Files | None = None) -> None:
        self._path = os.path.join(directory, FILE_NAME)
        self._files = files or Files()

    def exists(self) -> bool:
        return os.path.exists(self._path)

    def read(self) -> FileReport | None:
        """Return the stored report, or None if the file does not exist. Raises DirectoryError or OSError."""
        try:
            text = read_checked(self._path)
            return None if text is None else decode_report(text)
        except (ValueError, DirectoryError):
            raise DirectoryError(f"{self._path} is corrupt or has an unknown format") from None

    def write(self, report: FileReport) -> None:
        """Durably store the configured member list, unless unchanged, to spare a start the fsync. Raises OSError."""
        with suppress(DirectoryError, OSError):
            stored = self.read()
            if stored and not stored.edited:  # the version matters only if there are edits
                stored = stored._replace(version=report.version)
            if stored and encode_report(stored) == encode_report(report):
                return
        self._files.replace(self._path, with_checksum(encode_report(report)))
