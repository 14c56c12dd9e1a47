"""Counts by client and path, and how to keep fewer rows without biasing any sum of them."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from operator import add
from random import Random
from typing import Any, TypeVar

#: What a row counts, in this order.
MEASURES = ("reads", "writes", "bytes", "events")
Counts = Sequence[float]
ZERO: Counts = (0, 0, 0, 0)

K = TypeVar("K", bound=Hashable)
#: A client and a path. Both can be sorted.
Key = tuple[Any, bytes]


def add_to(rows: dict[K, Counts], key: K, counts: Counts) -> None:
    """Add to a row, which begins at zero."""
    before = rows.get(key)
    rows[key] = counts if before is None else tuple(map(add, before, counts))


def total(counts: Sequence[Counts]) -> Counts:
    """Of each measure."""
    return tuple(map(sum, zip(ZERO, *counts, strict=True)))


def largest_share(counts: Counts, totals: Counts) -> float:
    """Of the totals, in whichever measure it is largest."""
    return max((count / whole for count, whole in zip(counts, totals, strict=True) if whole), default=0)


def thinned(rows: dict[Key, Counts], limit: int, random: Random) -> dict[Key, Counts]:
    """At most `limit` rows. Large ones stay as they are; a small one is kept by chance, and then stands for others.

    This is systematic sampling in the order of the keys. So the sum of any rows is unbiased, and that of neighbours,
    such as those of one client or its rows below one parent, is nearly exact.
    """
    if len(rows) <= limit:
        return rows
    totals = total(list(rows.values()))
    shares = {key: largest_share(counts, totals) for key, counts in rows.items()}
    threshold = _threshold(shares, limit)
    kept: dict[Key, Counts] = {}
    position = random.random()
    for key in sorted(rows):
        chance = shares[key] / threshold
        if chance >= 1:
            kept[key] = rows[key]
        elif (position := position + chance) >= 1:
            position -= 1
            kept[key] = tuple(count / chance for count in rows[key])
    return kept


def _threshold(shares: Mapping[Key, float], limit: int) -> float:
    """The share from which a row is certain to be kept, if the chances of all are to add up to `limit`."""
    rest = sum(shares.values())
    for share in sorted(shares.values(), reverse=True):
        if share * limit <= rest or limit == 1:
            break
        rest -= share
        limit -= 1
    return max(rest / limit, 1e-12)
