"""Builds and caches the sorted queue of contenders for each lock.

A long queue is not rebuilt for each request: it is cached, and updated from the tree's history of changes.
The first scan of a very long queue runs in slices, so that it does not block the reactor.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from znoded.api import errors
from znoded.api.reads import Reads
from znoded.api.waiting import Waiting
from znoded.common.lock_queue import Contender, LockQueue, parse, without_leading_number
from znoded.server.state import ServerState
from znoded.tree.history.block import ChangeKind
from znoded.tree.history.history import Change, Compacted, LargeRevision
from znoded.tree.history.segment import Unreadable
from znoded.tree.paths import parent_of
from znoded.tree.znode import NO_OWNER, czxid_of, owner_of, pzxid_of

#: A lock with at most this many children is scanned for each request, and not cached.
MAX_UNCACHED = 32
#: A lock with more children than this is scanned in slices.
MAX_SCAN_AT_ONCE = 1_000
#: The limits on all cached queues, and on those longer than `MAX_SCAN_AT_ONCE`.
MAX_QUEUES, MAX_LONG_QUEUES = 256, 4
#: How many changes are read from the history in one step.
BATCH_CHANGES = 500


class Queue(LockQueue):
    """The holders and waiters of one lock in queue order, as of `revision`.

    The tree may change during the scan that builds the queue, so at first the queue can be inexact. `apply` replays
    those changes, and the queue is exact once `revision` has reached `complete_from`.
    """

    def __init__(self, lock: bytes, revision: int, complete_from: int, contenders: list[Contender]) -> None:
        super().__init__(contenders)
        self.lock = lock
        self.revision = revision
        self.complete_from = complete_from
        #: An index of the paths by token and by contender name, built on the first `find`.
        self._paths: dict[bytes | int, dict[bytes, None]] | None = None

    def find(self, key: bytes | int) -> list[bytes]:
        """Return the lock znodes whose fencing token (an int) or name up to the first dash (bytes) is `key`."""
        if self._paths is None:
            self._paths = {}
            for contender in self:
                self._index(contender, True)
        return list(self._paths.get(key, ()))

    def _index(self, contender: Contender, is_there: bool) -> None:
        if self._paths is None:
            return
        name = without_leading_number(contender.path.rpartition(b"/")[2])
        for key in (contender.token, name.partition(b"-")[0]):
            paths = self._paths.setdefault(key, {})
            if is_there:
                paths[contender.path] = None
            else:
                paths.pop(contender.path, None)
            if not paths:
                del self._paths[key]

    def apply(self, changes: Iterable[Change]) -> None:
        """Update the lock's queue with `changes`, the tree's changes since `self.revision`."""
        for change in changes:
            self.revision = change.revision
            if contender := self._changed_contender(change):
                self._index(contender, change.kind == ChangeKind.CREATED)
                self.change(contender, change.kind == ChangeKind.CREATED)

    def _changed_contender(self, change: Change) -> Contender | None:
        """Return the contender that `change` adds to this queue or removes from it, if any."""
        node = change.current if change.kind == ChangeKind.CREATED else change.previous
        is_here = change.kind in (ChangeKind.CREATED, ChangeKind.DELETED) and parent_of(change.path) == self.lock
        return contender_of(change.path, node) if is_here and node is not None else None


class Queues:
    """Looks up the queue of any lock in the tree, with an LRU cache for long queues."""

    def __init__(self, state: ServerState, reads: Reads, waiting: Waiting) -> None:
        self._state = state
        self._tree = state.tree
        self._reads = reads
        self._waiting = waiting
        self._cache: OrderedDict[bytes, Queue] = OrderedDict()
        self._divergences = state.divergences

    async def of(self, lock: bytes) -> Queue:
        """Return a lock's current queue, scanning its znodes if need be. Raises busy if the history is unreadable."""
        queue = self.now(lock)
        if queue is not None:
            return queue
        async with self._reads.turns.take("lock queues"):  # one scan at a time, to leave time for other requests
            await self._waiting.sleep(0)
            while (queue := self.now(lock)) is None:
                await self._refresh(lock)
            return queue

    async def holder(self, lock: bytes) -> Contender | None:
        """Return a lock's current holder (the first, if shared), or None. Raises busy if the history is unreadable."""
        return self.holder_now(lock) or next((await self.of(lock)).holders(), None)

    def now(self, lock: bytes) -> Queue | None:
        """Return a lock's current queue, or None if that needs a scan so long that it would block the reactor."""
        tree = self._tree
        if self._divergences != self._state.divergences:  # a repair changes the tree without a revision
            self._divergences = self._state.divergences
            self._cache.clear()
        children = tree.children.get(lock, {})
        queue = self._cache.get(lock) if len(children) > MAX_UNCACHED else None
        if queue is not None and self._catch_up(queue):
            self._cache.move_to_end(lock)
            return queue
        if len(children) > MAX_SCAN_AT_ONCE:
            return None
        queue = Queue(lock, tree.zxid, tree.zxid, sorted(self._contenders(children, tree.zxid)))
        if len(children) > MAX_UNCACHED:
            self._add_to_cache(queue)
        return queue

    def _catch_up(self, queue: Queue) -> bool:
        """Update a lock's cached queue if it lags by at most `BATCH_CHANGES`. Return whether it is up to date."""
        tree = self._tree
        changed = pzxid_of(tree.nodes[queue.lock])
        if queue.revision < changed <= queue.revision + BATCH_CHANGES:
            with suppress(Unreadable):
                queue.apply(self._changes(queue))
        return queue.revision >= changed

    def _changes(self, queue: Queue) -> list[Change]:
        """Return the next changes that a cached lock queue missed, or [] if it needs a rescan. Raises Unreadable."""
        tree = self._tree
        is_in_history = queue.revision >= tree.moves.oldest_revision(queue.lock)
        if not is_in_history or tree.zxid - queue.revision > len(tree.children.get(queue.lock, ())):
            return []
        try:
            return tree.history.changes(queue.revision, tree.zxid, BATCH_CHANGES)
        except (Compacted, LargeRevision):
            return []

    def _add_to_cache(self, queue: Queue) -> None:
        self._cache[queue.lock] = queue
        self._cache.move_to_end(queue.lock)
        for lock in [lock for lock, cached in self._cache.items() if len(cached) > MAX_SCAN_AT_ONCE][:-MAX_LONG_QUEUES]:
            del self._cache[lock]
        if len(self._cache) > MAX_QUEUES:
            self._cache.popitem(last=False)

    def holder_now(self, lock: bytes) -> Contender | None:
        """Return a lock's holder (the first, if shared) if it can be found cheaply. None means free or unknown.

        The holder may come from an outdated cached queue: if its znode still exists, it still holds the lock.
        """
        queue = self.now(lock)
        if queue is None and (cached := self._cache.get(lock)) is not None and cached.revision >= cached.complete_from:
            queue = cached
        first = None if queue is None else next(queue.holders(), None)
        node = None if first is None else self._tree.nodes.get(first.path)
        return first if first is not None and node is not None and czxid_of(node) == first.token else None

    async def _refresh(self, lock: bytes) -> None:
        """Apply one batch of changes to a lock's cached queue, or rescan the lock if that is required or cheaper."""
        tree = self._tree
        queue = self._cache.get(lock)
        if queue is not None:
            try:
                changes = self._changes(queue)
            except Unreadable:
                raise errors.busy() from None
            if changes:
                queue.apply(changes)
                await self._waiting.sleep(0)
                return
        revision = tree.zxid
        contenders = partial(self._contenders, revision=revision)
        found = await self._reads.sorted_in_slices(tuple(tree.children.get(lock, ())), contenders)
        complete_from = pzxid_of(tree.nodes[lock]) if lock in tree.nodes else tree.zxid
        self._add_to_cache(Queue(lock, revision, complete_from, found))

    def _contenders(self, paths: Iterable[bytes], revision: int) -> list[Contender]:
        """Parse the znodes at `paths` as a lock's holders and waiters, skipping any created after `revision`."""
        nodes = self._tree.nodes
        found = [contender_of(path, node) for path in paths if (node := nodes.get(path)) is not None]
        return [contender for contender in found if contender is not None and contender.token <= revision]


def contender_of(path: bytes, node: bytes) -> Contender | None:
    """Parse a znode as a lock contender. Return None if it is persistent, or has no sequence number."""
    return None if owner_of(node) == NO_OWNER else parse(path, czxid_of(node))
