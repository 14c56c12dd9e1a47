"""Accumulates subtree sizes for `znoded du`, from a tree walk by either a server or a client."""

from __future__ import annotations

from typing import Literal, TypedDict, final

#: The sort keys for rows. Ties are broken by the other two keys, and then by the path.
ORDERS: tuple[Literal["bytes", "znodes", "ephemerals"], ...] = ("bytes", "znodes", "ephemerals")
MAX_ROWS = 10_000
MAX_DEPTH = 1_000
#: The maximum number of unreadable znodes that a report lists. The rest are only counted.
MAX_DENIED = 1_000
#: Each list in a report is cut off at this total length of paths.
MAX_PATHS_BYTES = 2 * 1024 * 1024

#: A subtree's three sums, negated and in sort key order, and its path.
_Row = tuple[int, int, int, bytes]


class SizeRow(TypedDict, total=False):
    """The size of one subtree. All keys are present, but they are added one by one, with the sort key first."""

    path: str
    znodes: int
    bytes: int
    ephemerals: int


@final
class SizeReport(TypedDict):
    """The size of a subtree, with its largest subtrees in `children`, and the znodes that could not be read."""

    path: str
    znodes: int
    bytes: int
    ephemerals: int
    children: list[SizeRow]
    omitted: int
    denied: list[str]
    denied_count: int


class Sizes:
    """Accumulates the total size of `root`, and of the `limit` largest subtrees at most `depth` levels below it.

    `order` ranks the subtrees by "bytes", "znodes" or "ephemerals". As in quotas, bytes count only znode data. A
    subtree is never larger than its parent, so the parent of every reported subtree is reported too.
    """

    def __init__(self, root: bytes, depth: int, limit: int, order: str) -> None:
        self._depth = depth
        self._limit = limit
        self._order = sorted(ORDERS, key=lambda each: each != order)
        self._sort_columns = [ORDERS.index(each) for each in self._order]
        #: The stack of subtrees that the walk is in, root first: (sums in the order of `ORDERS`, path).
        self._open: list[tuple[list[int], bytes]] = [([0, 0, 0], root)]
        self._rows: list[_Row] = []
        self._cutoff: _Row = (1, 0, 0, b"")  # only rows that sort before this can be among the largest
        self._row_count = 0
        self._denied: list[bytes] = []
        self._denied_count = 0
        self.znode_count = 0

    def add(self, level: int, path: bytes, size_bytes: int, is_ephemeral: bool) -> None:
        """Count a znode that is `level` levels below the root. Znodes must be added in depth-first preorder."""
        self.znode_count += 1
        if 0 < level <= self._depth:
            self._close_to(level)
            self._open.append(([size_bytes, 1, int(is_ephemeral)], path))
        else:
            sums = self._open[-1][0]
            sums[0] += size_bytes
            sums[1] += 1
            sums[2] += is_ephemeral

    def deny(self, path: bytes) -> None:
        """Record that a znode was unreadable, so that the reported sizes do not include its subtree."""
        self._denied_count += 1
        if len(self._denied) < MAX_DENIED:
            self._denied.append(path)

    def _close_to(self, level: int) -> None:
        first, second, third = self._sort_columns
        while len(self._open) > level:
            sums, path = self._open.pop()
            above = self._open[-1][0]
            above[0] += sums[0]
            above[1] += sums[1]
            above[2] += sums[2]
            self._row_count += 1
            if (row := (-sums[first], -sums[second], -sums[third], path)) < self._cutoff:
                self._rows.append(row)
                if len(self._rows) == 2 * self._limit:
                    self._keep_largest()
                    self._cutoff = self._rows[-1]

    def _keep_largest(self) -> None:
        self._rows.sort()
        del self._rows[self._limit :]

    def report(self) -> SizeReport:
        """Return the root's totals, and under `children` its largest subtrees, largest first. Call this after the walk.

        `omitted` is the number of subtrees left out because of `limit`. Their znodes still count in the root's totals.
        """
        self._close_to(1)
        self._keep_largest()
        (size_bytes, znodes, ephemerals), root = self._open[0]
        first, second, third = self._order
        children: list[SizeRow] = [{"path": path} for path in _texts([row[3] for row in self._rows])]
        for child, row in zip(children, self._rows, strict=False):
            child[first], child[second], child[third] = -row[0], -row[1], -row[2]
        return {
            "path": root.decode(errors="replace"),
            "znodes": znodes,
            "bytes": size_bytes,
            "ephemerals": ephemerals,
            "children": children,
            "omitted": self._row_count - len(children),
            "denied": _texts(sorted(self._denied)),
            "denied_count": self._denied_count,
        }


def _texts(paths: list[bytes]) -> list[str]:
    texts, left_bytes = [], MAX_PATHS_BYTES
    for path in paths:
        if (left_bytes := left_bytes - len(path)) < 0:
            break
        texts.append(path.decode(errors="replace"))
    return texts
