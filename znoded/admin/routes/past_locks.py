"""Reads the znodes of a lock as they were at some revision, a little in each reactor iteration."""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Sequence
from typing import NamedTuple

from znoded.api.reads import Reads
from znoded.common.lock_queue import KEPT, Contender, LockQueue
from znoded.common.lock_reading import MAX_IDENTIFIER_BYTES, Site, site_of, witness_of
from znoded.tree.acl import Acls
from znoded.tree.history.block import DELETED, Block
from znoded.tree.history.log import NEWEST
from znoded.tree.history.segment import Unreadable, first_revision
from znoded.tree.tree import Tree
from znoded.tree.znode import CHILD_FIELDS, STAT_BYTES, czxid_of, mzxid_of, owner_of, pzxid_of, stat_of

#: The work of one reactor iteration, in units of about a microsecond, and the work for its parts.
STEP_WORK = 4_000
ZNODE_WORK, BLOCK_WORK, LOOKUP_WORK = 5, 250, 1_000
#: A longer znode is cut, since only the beginning of an identifier is shown.
MAX_NODE_BYTES = 2 * MAX_IDENTIFIER_BYTES


class Child(NamedTuple):
    """A child of a lock's folder. `node` has its value and Stat, as they were when it was deleted or are now."""

    node: bytes
    acl: Acls | None

    @classmethod
    def of(cls, node: bytes, acl: Acls | None) -> Child:
        """Keep a znode, with a long value cut short."""
        return cls(node if len(node) <= MAX_NODE_BYTES else node[: MAX_NODE_BYTES - STAT_BYTES] + stat_of(node), acl)


class PastLock(NamedTuple):
    """A lock at one revision: the contenders in each of its folders, and their znodes and sessions by path."""

    queues: list[LockQueue]
    children: dict[bytes, Child]
    owners: dict[bytes, int]


class PastLocks:
    """Reads locks for one request, without regard to ACLs. Its methods raise Compacted and Unreadable."""

    def __init__(self, reads: Reads) -> None:
        self._reads = reads
        self._tree = reads.tree
        self._nodes = reads.tree.nodes
        self._work = 0

    async def spend(self, work: int) -> None:
        """Count `work`, and let others run if this reactor iteration has had enough."""
        self._work += work
        if self._work >= STEP_WORK:
            self._work = 0
            await self._reads.pause()
        if self._tree.nodes is not self._nodes:
            raise Unreadable("a snapshot has replaced the history")

    async def site_of(self, path: bytes, revision: int) -> Site | None:
        """Return the lock or semaphore that the ephemeral at `path` belonged to at `revision`, if any."""
        witness = witness_of(path)
        if witness is None:
            return site_of(path, None)
        await self.spend(LOOKUP_WORK)
        exists = self._tree.history.node_at(witness, revision) is not None
        return site_of(path, await self.children(witness, revision) if exists else None)

    async def lock(self, site: Site, revision: int, empty: bytes | None = None) -> PastLock:
        """Return a lock as it was at `revision`. `empty` is a folder that is known to have had no contender."""
        found = PastLock([], {}, {})

        def contenders(paths: Sequence[bytes]) -> list[Contender]:
            nodes = [(path, found.children[path].node) for path in paths]
            found.owners.update((path, owner_of(node)) for path, node in nodes)
            return list(filter(None, (site.contender(path, czxid_of(node), owner_of(node)) for path, node in nodes)))

        for folder in site.folders:
            children = {} if folder == empty else await self.children(folder, revision)
            found.children.update(children)
            paths = tuple(children)
            if len(paths) * ZNODE_WORK <= STEP_WORK:
                found.queues.append(LockQueue(sorted(contenders(paths))))
            else:
                found.queues.append(LockQueue(await self._reads.sorted_in_slices(paths, contenders)))
        return found

    async def children(self, folder: bytes, revision: int) -> dict[bytes, Child]:
        """Return the children that `folder` had at `revision`, by path.

        Each still exists, or was deleted later. The first later change of a child says how many there were, so the
        search ends with the last of those deletions, however many changes follow.
        """
        tree, found = self._tree, dict[bytes, Child]()
        for path in tuple(tree.children.get(folder, ())):
            if (node := tree.nodes.get(path)) and _created_at(path, node) <= revision:
                found[path] = Child.of(node, tree.acls.get(path))
            await self.spend(ZNODE_WORK)
        if folder in tree.nodes and pzxid_of(tree.nodes[folder]) <= revision:
            return found
        count = None
        async for block in self._blocks_after(folder, revision):
            index = block.find_child_change(folder, block.first_after(revision))
            while index is not None:
                count = child_count_before(block, index) if count is None else count
                path = block.paths[index]
                if block.kinds[index] == DELETED and _created_at(path, gone := block.before(index)) <= revision:
                    found[path] = Child.of(gone, block.acl(index))
                if len(found) >= count:
                    return found
                index = block.find_child_change(folder, index + 1)
        return found

    async def _blocks_after(self, folder: bytes, revision: int) -> AsyncIterator[Block]:
        """Yield the blocks that may change the children of `folder` after `revision`, oldest first."""
        history, last, after = self._tree.history, b"", revision
        while True:  # each block is looked up anew, since a pause moves blocks from memory to the checkpoint
            await self.spend(LOOKUP_WORK)
            history.check(revision, self._tree.moves.oldest_revision(folder))
            keys = (touch.key for touch in history.log.touches_of(folder, after))
            key = next((each for each in keys if each == NEWEST or each > last), None)
            if key is None:
                return
            yield history.log.block(key)
            if key == NEWEST:
                return
            last, after = key, max(revision, first_revision(key) - 1)


def present_children(tree: Tree, path: bytes) -> Collection[bytes] | None:
    """Return the paths of a znode's children, or None if it does not exist."""
    return tree.children.get(path, ()) if path in tree.nodes else None


def child_count_before(block: Block, index: int) -> int:
    """Return how many children a znode had before the change at `index` created or deleted one."""
    count: int = CHILD_FIELDS.unpack(block.parent_end(index))[-2]
    return count


def _created_at(path: bytes, node: bytes) -> int:
    """Return the revision that created a znode. A lock-delay's placeholder has the czxid of the holder before it."""
    return mzxid_of(node) if path.startswith(KEPT, path.rfind(b"/") + 1) else czxid_of(node)
