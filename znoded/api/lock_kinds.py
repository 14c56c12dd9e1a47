"""Recognizing locks and elections by the names of their contenders, and telling holders from waiters."""

from __future__ import annotations

import re
from collections.abc import Sequence

from znoded.tree.lock_delay import KEPT
from znoded.tree.sequence import is_shared

#: The first pattern that fits the end of a name decides. Each is followed by the sequence number.
_RECIPES = tuple(
    (re.compile(pattern + rb"-?[0-9]{9,10}\Z"), recipe)
    for pattern, recipe in (
        (rb"fenced-.*__r?lock__(?:lock-)?", "znoded lock or election"),
        (rb"__rlock__", "Kazoo read-write lock"),
        (rb"__lock__", "Kazoo or API lock or election"),
        (rb"__(?:READ|WRIT)__", "Curator read-write lock"),
        (rb"latch-", "Curator leader latch"),
        (rb"lock-", "Curator lock or leader selector"),
    )
)


def recipe_of(path: bytes) -> str | None:
    """The recipe that names its contenders like this znode; None if it is no contender.

    A znode is a lock if it has an ephemeral child that is a contender.
    """
    name = path.rpartition(b"/")[2][-256:]
    return next((recipe for pattern, recipe in _RECIPES if pattern.search(name)), None)


def states_of(queue: Sequence[bytes]) -> list[str]:
    """For the paths of a queue in order: `holds`, `waits`, or `delayed` for what a lock-delay keeps of a holder.

    The first one has the lock, and readers have it together up to the first writer.
    """
    states = []
    all_shared = True
    for place, path in enumerate(queue):
        all_shared = all_shared and is_shared(path)
        is_kept = path.rpartition(b"/")[2].startswith(KEPT)
        states.append("delayed" if is_kept else "holds" if all_shared or not place else "waits")
    return states
