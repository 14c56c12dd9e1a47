"""What takes a walk to find out: the totals of a subtree, and the order of a lock's contenders.

A command may ask for these again and again, so the result of a long walk is kept, and every change of a znode updates
it. That slows writes a little, so everything is dropped after as many changes as the walks took steps. A walk is thus
repeated only when writes have paid for it: n commands take O(n + tree) steps in all, and not O(n * tree).

Nothing here is replicated. The answers are the same whatever is kept.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from znoded.common.lock_queue import Contender, LockQueue, is_shared, parse
from znoded.common.path_index import PathIndex
from znoded.jute.primitives import INT
from znoded.tree.acl import size_bytes
from znoded.tree.keyspace import acl_bytes
from znoded.tree.paths import parent_of
from znoded.tree.pulse import paced
from znoded.tree.znode import STAT_BYTES, data_bytes_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: A shorter walk is not worth the memory for its result.
KEPT_FROM_STEPS = 64
_DICT_BYTES_PER_STEP = 32


class Totals(NamedTuple):
    """The znodes of a subtree, its top included; the bytes of their data; the bytes of their paths and ACLs."""

    nodes: int = 0
    data_bytes: int = 0
    other_bytes: int = 0


class Indexes:
    """Those of one tree. Whoever changes the size of a znode calls `changed`, and may skip that while `credit` is 0."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self.clear()

    def clear(self) -> None:
        """Drop everything."""
        #: The changes that are left until then.
        self.credit = 0
        #: Path -> the fields of `Totals` for the znodes below it.
        self._below: dict[bytes, list[int]] = {}
        self._tops = PathIndex()
        self._contenders: dict[bytes, LockQueue] = {}

    def changed(self, path: bytes, added_nodes: int, added_data_bytes: int, added_acl_bytes: int = 0) -> None:
        """A znode was created, set or deleted, or its ACL changed."""
        if not (added_nodes or added_data_bytes or added_acl_bytes):
            return
        if self.credit <= 1:
            self.clear()
            return
        self.credit -= 1
        for top in self._tops.at_or_above(path):
            if top != path:
                below = self._below[top]
                below[0] += added_nodes
                below[1] += added_data_bytes
                below[2] += added_nodes * len(path) + added_acl_bytes
        queue = self._contenders.get(parent_of(path)) if added_nodes and self._contenders else None
        if queue is not None and (contender := _contender(path)):
            queue.change(contender, added_nodes > 0)

    def totals(self, top: bytes) -> Totals:
        """The totals of a subtree; all 0 if `top` is not there."""
        tree = self._tree
        if top not in tree.nodes:
            return Totals()
        nodes, data_bytes, other_bytes = self._below.get(top) or self._count_below(top)
        own_bytes = len(top) + acl_bytes(tree.acls.get(top))
        return Totals(nodes + 1, data_bytes + data_bytes_of(tree.nodes[top]), other_bytes + own_bytes)

    def contenders(self, parent: bytes) -> LockQueue:
        """The contenders among the children of a znode that has children. Valid until the tree changes."""
        found = self._contenders.get(parent)
        if found is None:
            children = self._tree.children[parent]
            found = LockQueue(sorted(filter(None, map(_contender, paced(children, self._tree.pulse)))))
            if _steps(children) >= KEPT_FROM_STEPS:
                self._contenders[parent] = found
                self.credit += _steps(children)
        return found

    def _count_below(self, top: bytes) -> list[int]:
        """Results for inner znodes are kept too, or else nested subtrees would each walk what they share."""
        tree = self._tree
        if top not in tree.children:
            return [0, 0, 0]
        stack = [_Walk(tree, top)]
        while True:
            walk = stack[-1]
            if walk.waiting:
                parent = walk.waiting.pop()
                if parent in self._below:
                    walk.add(self._below[parent], 0)
                else:
                    stack.append(_Walk(tree, parent))
                continue
            if walk.steps >= KEPT_FROM_STEPS or (walk.parent == top and walk.below[0] >= KEPT_FROM_STEPS):
                self._below[walk.parent] = walk.below
                self._tops.add(walk.parent)
                self.credit += walk.steps
                walk.steps = 0
            stack.pop()
            if not stack:
                return walk.below
            stack[-1].add(walk.below, walk.steps)


class _Walk:
    """The count below one znode, under way. It starts with the children; those that have children are `waiting`."""

    __slots__ = ("below", "parent", "steps", "waiting")

    def __init__(self, tree: Tree, parent: bytes) -> None:
        pulse, children = tree.pulse, tree.children[parent]
        pulse()
        node_bytes = sum(map(len, map(tree.nodes.__getitem__, paced(children, pulse))))
        acls = filter(None, map(tree.acls.get, paced(children, pulse)))
        self.parent = parent
        self.below = [
            len(children),
            node_bytes - len(children) * (INT.size + STAT_BYTES),
            sum(map(len, children)) + sum(map(size_bytes, acls)),
        ]
        #: What it would take to count this again.
        self.steps = _steps(children)
        self.waiting = list(filter(tree.children.__contains__, paced(children, pulse)))

    def add(self, below: list[int], steps: int) -> None:
        self.below[0] += below[0]
        self.below[1] += below[1]
        self.below[2] += below[2]
        self.steps += steps


def _contender(path: bytes) -> Contender | None:
    """A child as a lock-delay sees it. As in every release, a reader's mark counts anywhere in a very long name."""
    contender = parse(path)
    return contender._replace(is_shared=True) if contender and is_shared(path) else contender


def _steps(children: dict[bytes, None]) -> int:
    """By its memory and not its length: a dict keeps the slots of deleted keys, and a loop goes through them."""
    return children.__sizeof__() // _DICT_BYTES_PER_STEP
