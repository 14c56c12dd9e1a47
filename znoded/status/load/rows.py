"""Tables of request counts by client and path, and a way to shrink such a table without biasing its sums."""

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
#: A row's key: (client, path). Both must be sortable.
Key = tuple[Any, bytes]


def add_to(rows: dict[K, Counts], key: K, counts: Counts) -> None:
    """Add `counts` to `rows[key]`, creating the row if necessary."""
    before = rows.get(key)
    rows[key] = counts if before is None else tuple(map(add, before, counts))


def total(counts: Sequence[Counts]) -> Counts:
    """Return the element-wise sum of `counts`."""
    return tuple(map(sum, zip(ZERO, *counts, strict=True)))


def largest_share(counts: Counts, totals: Counts) -> float:
    """Return the largest fraction that `counts` has of `totals` in any column: reads, writes, bytes or events."""
    return max((count / whole for count, whole in zip(counts, totals, strict=True) if whole), default=0)


def downsample(rows: dict[Key, Counts], limit: int, random: Random) -> dict[Key, Counts]:
    """Downsample to at most `limit` rows. Large rows are kept unchanged; small ones are kept at random and scaled up.

    This is systematic sampling in key order. So the sum of any rows is unbiased, and the sum of adjacent rows, such as
    one client's or those below one parent, is nearly exact.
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
    """Return the cutoff for shrinking a table of request counts to `limit` rows, as a share of the total load.

    Rows at or above it are always kept, and others with probability share / cutoff. The probabilities sum to `limit`.
    """
    rest = sum(shares.values())
    for share in sorted(shares.values(), reverse=True):
        if share * limit <= rest or limit == 1:
            break
        rest -= share
        limit -= 1
    return max(rest / limit, 1e-12)
