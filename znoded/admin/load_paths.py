"""Folds the paths that belong together, so that load which is spread over many names shows as one row."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from znoded.status.load.recording import ANY
from znoded.status.load.rows import Counts, add_to, largest_share, total

_SEQUENTIAL = re.compile(rb"[0-9]{10}\Z")
#: What recipes put into a sequential name, to find it again: a UUID, or another long number, decimal or hexadecimal.
_UNIQUE = re.compile(rb"[0-9a-f]{8}(?:-?[0-9a-f]{4}){3}-?[0-9a-f]{12}|(?<=-)[0-9a-f]{8,}(?=[-_])")
#: Of more children than this, those with less than this share of every measure are one row.
CROWD = 20
SMALL_SHARE = 0.05
#: Deeper names are folded into their ancestor.
MAX_DEPTH = 64

Names = tuple[bytes, ...]


def folded(rows: Mapping[bytes, Counts], top: bytes, depth: int | None) -> dict[bytes, Counts]:
    """The rows at and below `top`. With a `depth`, a row has its subtree from that many levels below `top` on."""
    top = top.rstrip(b"/")
    by_names: dict[Names, Counts] = {}
    for path, counts in rows.items():
        names = path[len(top) :].rstrip(b"/").split(b"/")[1:]
        add_to(by_names, tuple(map(_without_sequence, names[: MAX_DEPTH if depth is None else depth])), counts)
    found = _without_crowds(by_names) if depth is None else by_names.items()
    return {b"/".join((top, *names)) or b"/": counts for names, counts in found}


def _without_sequence(name: bytes) -> bytes:
    return _UNIQUE.sub(ANY, name[:-10]) + ANY if _SEQUENTIAL.search(name) else name


def _without_crowds(rows: Mapping[Names, Counts]) -> Iterator[tuple[Names, Counts]]:
    """What is below the small children of a crowded parent is merged too: `/users/*/profile`."""
    if len(rows) <= CROWD:
        yield from rows.items()
        return
    children: dict[bytes, dict[Names, Counts]] = {}
    for names, counts in rows.items():
        if names:
            children.setdefault(names[0], {})[names[1:]] = counts
        else:
            yield names, counts
    if len(children) > CROWD:
        sums = {name: total(list(below.values())) for name, below in children.items()}
        totals = total(list(sums.values()))
        small = [name for name in children if name != ANY and largest_share(sums[name], totals) < SMALL_SHARE]
        for name in small if len(small) > 1 else ():
            for names, counts in children.pop(name).items():
                add_to(children.setdefault(ANY, {}), names, counts)
    for name, below in children.items():
        for names, counts in _without_crowds(below):
            yield (name, *names), counts
