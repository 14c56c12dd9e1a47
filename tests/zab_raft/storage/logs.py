"""Opens a replica's log on disk and writes entries to it, without a replica."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.messages import Entry, EntryKind, HardState
from znoded.zab_raft.core.node import Ready
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log import Log, Readies
from znoded.zab_raft.storage.recovery import Recovery

SEGMENT_BYTES = 2048
ALONE = Configuration.of((1,))


def entries(first_index: int, *terms: int, size_bytes: int = 1) -> list[Entry]:
    return [
        Entry(index, term, EntryKind.COMMAND, b"%d/%d" % (index, term) * size_bytes)
        for index, term in enumerate(terms, first_index)
    ]


def ready(written: Sequence[Entry], term: int, commit: int = 0, log_end: int = 0, vote: int = 0) -> Ready:
    end = written[-1].index if written else log_end
    return Ready(
        must_store=True, number=1, hard_state=HardState(term, vote, commit), log_end=(end, term), entries=written
    )


def write(log: Log, *readies: Ready) -> None:
    log.append(Readies.of_readies(list(readies)))


def read(path: Path, index: int = 0, term: int = 0) -> Recovery:
    recovery = Recovery(str(path), index, term)
    recovery.read()
    return recovery


def begin(path: Path, index: int = 0, term: int = 0) -> Log:
    recovery = read(path, index, term)
    log = Log(str(path), SEGMENT_BYTES, Files())
    tail = [payload for _, payload in recovery.tail()]
    log.begin(recovery.sequence + 1, recovery.hard_state, recovery.first_index, recovery.last_index, tail)
    return log
