"""Shows the ephemerals of a live or an ended session, with a contender's znodes as one."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from znoded.api.reads import SLICE, Reads
from znoded.common.lock_queue import parse

#: The most ephemerals shown of one session.
SINGLE_PATHS = 10_000
#: In the names of a contender's znodes, all before this marker is the same.
_MARKER = b"lock__"


async def without_extras(reads: Reads, paths: Iterable[bytes]) -> list[bytes]:
    """Return a session's ephemerals with one znode for each contender: its first, or any if that one was deleted."""
    remaining, shown = iter(tuple(paths)), list[bytes]()
    whole: set[bytes] = set()
    extras: dict[bytes, bytes] = {}
    while part := list(islice(remaining, SLICE)):
        for path in part:
            contender = parse(path) if _MARKER in path else None
            if contender is not None and contender.is_extra:
                extras[path.rpartition(_MARKER)[0]] = path
                continue
            shown.append(path)
            if contender is not None:
                whole.add(path.rpartition(_MARKER)[0])
        if len(part) == SLICE:
            await reads.pause()
    return shown + [path for start, path in extras.items() if start not in whole]
