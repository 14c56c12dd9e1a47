"""A queue that shares its output equally between flows, by cost (weighted fair queueing)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from heapq import heappop, heappush, heapreplace
from typing import Generic, NamedTuple, TypeVar

Item = TypeVar("Item")

#: No item waits for more than this of each other flow, or a flood would keep an operator from emptying the tree.
MAX_TURN_COST = 256 << 10
#: The next item of its flow waits for the rest of its cost, up to this.
MAX_CHARGED_COST = 16 << 20


class _Head(NamedTuple):
    """The first item of a flow, on the queue's clock. `cost` is None until it is known."""

    finish: float
    key: bytes
    start: float
    cost: int | None


class FairQueue(Generic[Item]):
    """The items of one flow keep their order. A flow that adds little waits little, however many others there are.

    `cost_of` is called once for each item, when it is about to leave: its cost may depend on those before it.
    """

    def __init__(self, cost_of: Callable[[Item], int]) -> None:
        self._cost_of = cost_of
        self._count = 0
        self._clock = 0.0  # what a flow has had that was always waiting
        self._flows: dict[bytes, deque[tuple[int, Item]]] = {}
        self._heads: list[_Head] = []  # a heap

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Item]:
        """Flow by flow."""
        return (item for queue in self._flows.values() for _, item in queue)

    def has_flow(self, key: bytes) -> bool:
        return key in self._flows

    def add(self, key: bytes, item: Item, assumed_cost: int) -> None:
        """Queue an item. `assumed_cost` gives its place until `cost_of` is called."""
        if key not in self._flows:
            self._flows[key] = deque()
            self._add_head(key, self._clock, assumed_cost)
        self._flows[key].append((assumed_cost, item))
        self._count += 1

    def next_cost(self) -> int:
        """The cost of what `pop` would return."""
        while (head := self._heads[0]).cost is None:
            cost = self._cost_of(self._flows[head.key][0][1])
            heapreplace(self._heads, _Head(head.start + min(cost, MAX_TURN_COST), head.key, head.start, cost))
        return head.cost

    def pop(self) -> Item:
        cost = self.next_cost()
        finish, key, start, _ = heappop(self._heads)
        self._clock = max(self._clock, start, min(self._clock + (finish - start) / len(self._flows), finish))
        queue = self._flows[key]
        _, item = queue.popleft()
        self._count -= 1
        if queue:
            self._add_head(key, start + min(cost, MAX_CHARGED_COST), queue[0][0])
        else:
            del self._flows[key]
        return item

    def _add_head(self, key: bytes, start: float, assumed_cost: int) -> None:
        heappush(self._heads, _Head(start + min(assumed_cost, MAX_TURN_COST), key, start, None))
