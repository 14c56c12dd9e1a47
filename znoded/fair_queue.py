"""A queue that shares its output equally between flows, by size (self-clocked fair queueing)."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from heapq import heappop, heappush
from typing import Generic, TypeVar

Item = TypeVar("Item")


class FairQueue(Generic[Item]):
    """The items of one flow keep their order. A flow that adds little waits little."""

    def __init__(self) -> None:
        self._count = self._clock = 0
        self._flows: dict[bytes, deque[tuple[int, Item]]] = {}
        self._due: list[tuple[int, bytes]] = []  # a heap: when the first item of each flow is due

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Item]:
        """Flow by flow."""
        return (item for queue in self._flows.values() for _, item in queue)

    def has_flow(self, key: bytes) -> bool:
        return key in self._flows

    def add(self, key: bytes, item: Item, size: int) -> None:
        if key not in self._flows:
            self._flows[key] = deque()
            heappush(self._due, (self._clock + size, key))
        self._flows[key].append((size, item))
        self._count += 1

    @property
    def first(self) -> Item:
        """What `pop` would return."""
        return self._flows[self._due[0][1]][0][1]

    def pop(self) -> Item:
        self._clock, key = heappop(self._due)
        queue = self._flows[key]
        _, item = queue.popleft()
        self._count -= 1
        if queue:
            heappush(self._due, (self._clock + queue[0][0], key))
        else:
            del self._flows[key]
        return item
