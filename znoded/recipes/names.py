"""Reads a lock's queue from the names of its children. `znoded.common.lock_queue` describes those names."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import Any

from znoded.common.kazoo_types import KazooLike
from znoded.common.lock_queue import Contender, LockQueue, parse
from znoded.recipes.dispatcher import Send

STATS_AT_ONCE = 32


def queue(children: Iterable[str]) -> list[Contender]:
    """Return a lock's holders and waiters in queue order, each once, even if it has several znodes among `children`."""
    return [each for each in Queue(children) if not each.is_extra]


def persistent(client: KazooLike, path: str, names: Iterable[str], results: Callable[[Send], list[Any]]) -> set[str]:
    """Return which of a lock's children `names` are persistent, and so no contenders. One that is gone is not.

    `results(send)` sends a batch of requests and returns the result of each.
    """
    found, left = set[str](), iter(names)
    while batch := list(islice(left, STATS_AT_ONCE)):
        stats = results(partial(_send_stats, client, path, batch))
        found |= {name for name, stat in zip(batch, stats, strict=True) if stat and not stat.ephemeralOwner}
    return found


def _send_stats(client: KazooLike, path: str, names: list[str]) -> list[Any]:
    return [client.exists_async(f"{path}/{name}") for name in names]


def own(children: Iterable[str], own_id: str) -> list[Contender]:
    """Return the znodes of the contender `own_id`, in order. The list is empty if it is not in the queue."""
    return list(Queue(name for name in children if own_id in name))


class Queue(LockQueue):
    """A lock's contenders, parsed and sorted once so that many waiters can look up their predecessors.

    `earlier` is any other queue, used only as a cache of parsed names. It does not affect the result.
    """

    def __init__(self, children: Iterable[str], earlier: Queue | None = None) -> None:
        self.names: frozenset[str] = frozenset(children)
        known = earlier.names if earlier else frozenset()
        gone = {name.encode() for name in known - self.names}
        contenders = [each for each in earlier or () if each.path not in gone]
        contenders += filter(None, (parse(name.encode()) for name in self.names - known))
        super().__init__(sorted(contenders))

    def predecessor(self, mine: Contender) -> str | None:
        """Return the name of the nearest earlier znode in the queue that `mine` must wait for, or None if none."""
        blocker = self.blocker_of(mine)
        return None if blocker is None else blocker.name
