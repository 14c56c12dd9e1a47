"""Sorts the changes of one revision by the watched keys and prefixes, within bounded memory."""

from __future__ import annotations

from collections.abc import Container, Iterable

from znoded.api.watches.lines import EncodedChange
from znoded.common.path_index import PathIndex
from znoded.tree.history.history import Change
from znoded.tree.tree import Tree

#: The watched changes of one revision may take so much, and its lines as much again. The streams of further groups
#: read it from the history, each in its own turn, unless what they watch of it is only `SMALL_BYTES`.
REVISION_BYTES, SMALL_BYTES = 8 * 1024 * 1024, 1024
#: What a watched change counts for beyond its size, and what it counts for at each group.
CHANGE_BYTES, HIT_BYTES = 512, 64

#: A path, and whether all below it is watched too.
Watched = tuple[bytes, bool]


class Hits:
    """The watched changes of one revision. `prefixes` has those of `watched` that are prefixes."""

    def __init__(self, tree: Tree, watched: Container[Watched], prefixes: PathIndex) -> None:
        self._tree = tree
        self._watched = watched
        self._prefixes = prefixes
        #: A list is empty if there was no room for all of it.
        self.changes: dict[Watched, list[EncodedChange]] = {}
        #: The timestamp of the revision.
        self.time_ms = 0
        self._sizes_bytes: dict[Watched, int] = {}
        self._held_bytes = 0
        self._dropped_prefixes: set[bytes] = set()

    def wants(self, path: bytes) -> bool:
        """Whether a change of this path is worth decoding."""
        return (path, False) in self._watched or not self._dropped_prefixes.issuperset(self._prefixes.at_or_above(path))

    def has_room(self, watched: Watched, used_bytes: int) -> bool:
        """Whether its changes are taken when so much is used for the revision."""
        return used_bytes <= REVISION_BYTES or self._sizes_bytes[watched] <= SMALL_BYTES

    def add(self, changes: Iterable[Change]) -> None:
        """Append each change to the lists that it belongs to."""
        for change in changes:
            self.time_ms = change.time_ms
            encoded, key = None, (change.path, False)
            prefixes = [(top, True) for top in reversed(self._prefixes.at_or_above(change.path))]
            for watched in [key, *prefixes] if key in self._watched else prefixes:
                self._sizes_bytes[watched] = self._sizes_bytes.get(watched, 0) + change.size_bytes
                if self.has_room(watched, self._held_bytes):
                    self._held_bytes += HIT_BYTES if encoded else CHANGE_BYTES + change.size_bytes
                    encoded = encoded or EncodedChange(self._tree, change)
                    self.changes.setdefault(watched, []).append(encoded)
                else:
                    self.changes[watched] = []
                    if watched is not key:
                        self._dropped_prefixes.add(watched[0])
