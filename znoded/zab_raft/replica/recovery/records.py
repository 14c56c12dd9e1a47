"""`DATA/renewals`: one record for each quorum-loss recovery that turned this directory into a new cluster.

One JSON object per line, oldest first, followed by a checksum. A record is durable before anything else is changed.
"""

from __future__ import annotations

import json
import os
from dataclasses import asdict, dataclass

from twisted.logger import Logger

from znoded.zab_raft.storage.files import Files, read_checked, with_checksum

FORMAT = 1
FILE_NAME = "renewals"
_HEAD = f"znoded renewals\nformat {FORMAT}\n"

_log = Logger()


@dataclass(frozen=True, slots=True)
class Renewal:
    """The record of one run of `znoded recover`, which makes a new cluster out of one member after a quorum loss.

    `begun` and `finished` are times (ISO 8601, UTC); `finished` is empty until the recovery is complete. `old_members`
    are the old `server.N` lines. `last_index`, `last_term` and `commit_index` describe the old log: entries after
    `commit_index` were not known to be committed. The new cluster begins at `first_index` in `term`.
    """

    begun: str
    finished: str
    host: str
    user: str
    version: str
    member: int
    raft_id: int
    old_cell: str
    new_cell: str
    old_members: list[str]
    last_index: int
    last_term: int
    commit_index: int
    first_index: int
    term: int


class Renewals:
    """Reads and writes a data directory's records of quorum-loss recoveries."""

    def __init__(self, directory: str, files: Files | None = None) -> None:
        """Load the history of quorum-loss recoveries from a data directory. Raises DirectoryError if it is damaged."""
        self._path = os.path.join(directory, FILE_NAME)
        self._files = files or Files()
        text = read_checked(self._path, _HEAD.encode()) or b""
        self._records = [Renewal(**json.loads(line)) for line in text.splitlines()]

    def of(self, cell: str) -> Renewal | None:
        """Return the record of the `znoded recover` run that created the cluster with id `cell`, or None."""
        return next((record for record in self._records if record.new_cell == cell), None)

    def put(self, record: Renewal) -> None:
        """Durably add the record of a quorum-loss recovery, or update it if it exists. Raises OSError."""
        records = [each for each in self._records if each.new_cell != record.new_cell]
        records.append(record)
        self._files.replace(self._path, _encode(records))
        self._records = records


def log_renewal(record: Renewal) -> None:
    """Log that this cluster was created by `znoded recover` after a quorum loss: when, by whom and from which data."""
    _log.warn(
        "cluster {record.new_cell} was created by quorum-loss recovery on {record.begun} by {record.user} on "
        "{record.host}, with znoded {record.version}, from member {record.member} of cluster {record.old_cell}: "
        "last index {record.last_index} in term {record.last_term}, known commit index {record.commit_index}. The "
        "members were: {members}",
        record=record,
        members=", ".join(record.old_members),
    )


def _encode(records: list[Renewal]) -> bytes:
    lines = [json.dumps(asdict(record)) + "\n" for record in records]
    return with_checksum((_HEAD + "".join(lines)).encode())
