"""Records of the log that hold commands only, all of the hard state's term."""

from __future__ import annotations

from znoded.zab_raft.core.messages import EntryKind, HardState, entries_of
from znoded.zab_raft.storage.log import Batch
from znoded.zab_raft.storage.segment import encode_entries


def batch_of(first_index: int, state: HardState, commands: list[bytes]) -> Batch:
    entries = entries_of(first_index, state.term, EntryKind.COMMAND, commands)
    payload = encode_entries(first_index, state, entries)
    return Batch(first_index, first_index + len(commands) - 1, state, payload, last_term=state.term if commands else 0)
