"""Leaves the old part of the change history out of a backup archive.

A week of even one write a second fills `history.bytes`, and each of the backups that are kept would repeat it.
"""

from __future__ import annotations

from itertools import takewhile

from znoded.config.schema import HOUR_MS
from znoded.jute.primitives import LONG
from znoded.tree.history.segment import LOOSE_TABLES, SEGMENTS, decode_segment
from znoded.tree.tables import HISTORY_OLDEST, HISTORY_TIME, META
from znoded.zab_raft.replica.checkpoints.spool import CheckpointView
from znoded.zab_raft.storage.checkpoint import CheckpointSource
from znoded.zab_raft.storage.excerpt import Excerpt

ARCHIVED_HISTORY_MS = HOUR_MS


def with_recent_history(source: CheckpointSource, now_ms: int) -> CheckpointView:
    """Return the verified `source` without the history's segments that ended over `ARCHIVED_HISTORY_MS` ago. Blocks."""
    segments = (decode_segment(value) for _, value in source.read(SEGMENTS))
    old = list(takewhile(lambda segment: segment.last_time_ms < now_ms - ARCHIVED_HISTORY_MS, segments))
    if not old:
        return source
    last, meta = old[-1], dict(source.read(META))
    begins = {HISTORY_OLDEST: LONG.pack(last.last_revision), HISTORY_TIME: LONG.pack(last.last_time_ms)}
    replaced = begins if last.last_revision > LONG.unpack(meta[HISTORY_OLDEST])[0] else {}
    return Excerpt(source, dict.fromkeys((SEGMENTS, *LOOSE_TABLES), last.key), {META: replaced})
