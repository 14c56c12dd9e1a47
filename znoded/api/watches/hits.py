"""Sorts the changes of one revision by the watched keys and prefixes that they affect, within bounded memory."""

from __future__ import annotations

from collections.abc import Container, Iterable

from znoded.api.watches.lines import EncodedChange
from znoded.common.path_index import PathIndex
from znoded.tree.history.history import Change
from znoded.tree.tree import Tree

#: The memory budget for one revision's watched changes, and again for its encoded lines. Beyond it, streams replay the
#: revision from the history, unless their part of it is at most `SMALL_BYTES`.
REVISION_BYTES, SMALL_BYTES = 8 * 1024 * 1024, 1024
#: The estimated overhead of a watched change, and of each group's reference to it.
CHANGE_BYTES, HIT_BYTES = 512, 64

#: A watched path, and whether it is a prefix (its descendants are watched too).
Watched = tuple[bytes, bool]


class Hits:
    """Maps each watched key or prefix to its changes in one revision. Lists over the memory budget are dropped."""

    def __init__(self, tree: Tree, watched: Container[Watched], prefixes: PathIndex) -> None:
        self._tree = tree
        self._watched = watched
        self._prefixes = prefixes
        #: The changes for each watched path. An empty list means that they exceeded the budget and were dropped.
        self.changes: dict[Watched, list[EncodedChange]] = {}
        #: The timestamp of the revision.
        self.time_ms = 0
        self._sizes_bytes: dict[Watched, int] = {}
        self._held_bytes = 0
        self._dropped_prefixes: set[bytes] = set()

    def wants(self, path: bytes) -> bool:
        """Return whether a change of `path` should be passed to `add`.

        It should if `path` itself is watched, or lies under a watched prefix that has not exceeded the memory budget.
        """
        return (path, False) in self._watched or not self._dropped_prefixes.issuperset(self._prefixes.at_or_above(path))

    def fits(self, watched: Watched, used_bytes: int) -> bool:
        """Return whether to keep a watch's changes in memory: `used_bytes` is within the budget, or they are small."""
        return used_bytes <= REVISION_BYTES or self._sizes_bytes[watched] <= SMALL_BYTES

    def add(self, changes: Iterable[Change]) -> None:
        """Add each change to the list of every watched key or prefix that it matches."""
        for change in changes:
            self.time_ms = change.time_ms
            encoded, key = None, (change.path, False)
            prefixes = [(top, True) for top in reversed(self._prefixes.at_or_above(change.path))]
            for watched in [key, *prefixes] if key in self._watched else prefixes:
                self._sizes_bytes[watched] = self._sizes_bytes.get(watched, 0) + change.size_bytes
                if self.fits(watched, self._held_bytes):
                    self._held_bytes += HIT_BYTES if encoded else CHANGE_BYTES + change.size_bytes
                    encoded = encoded or EncodedChange(self._tree, change)
                    self.changes.setdefault(watched, []).append(encoded)
                else:
                    self.changes[watched] = []
                    if watched is not key:
                        self._dropped_prefixes.add(watched[0])
