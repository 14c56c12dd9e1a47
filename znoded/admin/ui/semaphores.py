"""Recognizes the semaphores of Kazoo and Curator. Both keep leases under one znode, and waiters in a lock beside it."""

from __future__ import annotations

import re
from typing import NamedTuple

from znoded.api.locks.queues import Queue
from znoded.common.lock_queue import Contender
from znoded.tree.tree import Tree
from znoded.tree.znode import czxid_of

KAZOO, CURATOR = "Kazoo semaphore", "Curator semaphore"
_KAZOO_LOCK = b"-__lock__"
_CURATOR_LEASE = re.compile(rb"/_c_[0-9a-f-]{36}-lease-")


class Semaphore(NamedTuple):
    """The path that clients give to the recipe, and the parents of its leases and of its waiters."""

    recipe: str
    path: bytes
    leases: bytes
    waiters: bytes

    def queue(self, tree: Tree, waiters: Queue) -> Queue:
        """Return the semaphore as one queue, in which the leases are readers and the waiters are writers."""
        leases = sorted(tree.children.get(self.leases, ()), key=lambda path: czxid_of(tree.nodes[path]))
        if waiters and self.recipe == CURATOR:
            del leases[-1:]  # Curator's first waiter creates its lease before it is granted
        contenders = [
            Contender(index, path, index < len(leases), False, True, czxid_of(tree.nodes[path]))
            for index, path in enumerate([*leases, *(each.path for each in waiters)])
        ]
        return Queue(self.path, tree.zxid, tree.zxid, contenders)


def semaphore_at(tree: Tree, path: bytes) -> Semaphore | None:
    """Return the semaphore that has `path` as one of its three paths, or None."""
    top = path.removesuffix(_KAZOO_LOCK)
    if top + _KAZOO_LOCK in tree.nodes and top in tree.nodes:
        return Semaphore(KAZOO, top, top, top + _KAZOO_LOCK)
    for top in path, path.removesuffix(b"/locks"), path.removesuffix(b"/leases"):
        leases = top + b"/leases"
        if leases in tree.children and _CURATOR_LEASE.match(next(iter(tree.children[leases]), b""), len(leases)):
            return Semaphore(CURATOR, top or b"/", leases, top + b"/locks")
    return None
