"""Ties a checkpoint to its log by a checksum of its last entry.

The logs of different clusters have the same indexes and terms. Without the checksum, a start would replay its log on
top of any checkpoint that was copied beside it.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct

from znoded.jute.checksum import crc32c
from znoded.zab_raft.core.log import RaftLog
from znoded.zab_raft.core.messages import Entry
from znoded.zab_raft.replica.members.cluster_state import CLUSTER_TABLE
from znoded.zab_raft.storage.checkpoint import ReadTable
from znoded.zab_raft.storage.increment import Changes

#: Its value names the entry, because whatever else writes a checkpoint leaves the key as it is.
_KEY = b"last entry"
_POSITION = Struct(">QQ")


def with_last_entry(cluster: Changes, log: RaftLog, index: int) -> Changes:
    """Add the checksum of the entry at `index` to a checkpoint's cluster metadata, if that entry is in memory."""
    if index < log.first_index:
        return cluster
    (entry,) = log.slice(index, index + 1, 0)
    return {CLUSTER_TABLE: {**cluster[CLUSTER_TABLE], _KEY: _position(entry) + _checksum(entry)}}


def is_of_another_log(read_table: ReadTable, index: int, entries: Sequence[Entry]) -> bool:
    """Return whether the checkpoint at `index` ends with another entry than `entries` have at that index and term."""
    if not entries or not entries[0].index <= index <= entries[-1].index:
        return False
    entry, stored = entries[index - entries[0].index], dict(read_table(CLUSTER_TABLE)).get(_KEY, b"")
    return stored.startswith(_position(entry)) and not stored.endswith(_checksum(entry))


def _position(entry: Entry) -> bytes:
    return _POSITION.pack(entry.index, entry.term)


def _checksum(entry: Entry) -> bytes:
    return crc32c(entry.data).to_bytes(4)
