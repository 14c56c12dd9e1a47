"""The queues of the locks in a member's tree.

A line of many is not looked through for each question: it is kept, and brought up to date by the changes that the
history has since. What takes long, a first look at a line of many, is done in slices.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from znoded.api import errors
from znoded.api.waiting import Waiting
from znoded.common.lock_queue import Contender, LockQueue, parse
from znoded.http.reads import Reads
from znoded.server.state import ServerState
from znoded.tree.history.block import ChangeKind
from znoded.tree.history.history import Change, Compacted, LargeRevision
from znoded.tree.history.segment import Unreadable
from znoded.tree.paths import parent_of
from znoded.tree.znode import czxid_of, pzxid_of

#: A lock with so many children is looked through for each question.
SHORT = 32
#: One with so many is looked through at once, and one with more in slices.
NARROW = 1_000
#: So many lines are kept, and so many of them may be longer than NARROW.
QUEUES, WIDE_QUEUES = 256, 4
#: Changes looked at in one turn.
CHANGES = 500


class Queue(LockQueue):
    """The line for a lock at a revision.

    Before the revision `whole_from` it may lack those that went, or got another name, while it was looked through.
    """

    def __init__(self, lock: bytes, revision: int, whole_from: int, contenders: list[Contender]) -> None:
        super().__init__(contenders)
        self.lock = lock
        self.revision = revision
        self.whole_from = whole_from
        #: The paths by their tokens and by the first part of their names, from when they are first asked for.
        self._paths: dict[bytes | int, dict[bytes, None]] | None = None

    def find(self, key: bytes | int) -> list[bytes]:
        """The paths of those that have this token, or that the API has queued for this `contender`."""
        if self._paths is None:
            self._paths = {}
            for contender in self:
                self._index(contender, True)
        return list(self._paths.get(key, ()))

    def _index(self, contender: Contender, is_there: bool) -> None:
        if self._paths is None:
            return
        for key in (contender.token, contender.path.rpartition(b"/")[2].partition(b"-")[0]):
            paths = self._paths.setdefault(key, {})
            if is_there:
                paths[contender.path] = None
            else:
                paths.pop(contender.path, None)
            if not paths:
                del self._paths[key]

    def apply(self, changes: Iterable[Change]) -> None:
        """Bring it up to date with what has changed after its revision."""
        for change in changes:
            self.revision = change.revision
            if contender := self._changed(change):
                self._index(contender, change.kind == ChangeKind.CREATED)
                self.change(contender, change.kind == ChangeKind.CREATED)

    def _changed(self, change: Change) -> Contender | None:
        """Who came or went with this change."""
        node = change.current if change.kind == ChangeKind.CREATED else change.previous
        is_here = change.kind in (ChangeKind.CREATED, ChangeKind.DELETED) and parent_of(change.path) == self.lock
        return contender_of(change.path, node) if is_here and node is not None else None


class Queues:
    """The lines of one member's locks."""

    def __init__(self, state: ServerState, reads: Reads, waiting: Waiting) -> None:
        self._state = state
        self._tree = state.tree
        self._reads = reads
        self._waiting = waiting
        self._kept: OrderedDict[bytes, Queue] = OrderedDict()
        self._divergences = state.divergences

    async def of(self, lock: bytes) -> Queue:
        """The line as it is at the revision that is reached when this returns. Raises busy."""
        queue = self.now(lock)
        if queue is not None:
            return queue
        async with self._reads.turns.of("lock queues"):  # one at a time, for the sake of everybody else
            await self._waiting.sleep(0)
            while (queue := self.now(lock)) is None:
                await self._bring_up(lock)
            return queue

    async def holder(self, lock: bytes) -> Contender | None:
        """The first holder at the revision that is reached when this returns. Raises busy."""
        return self.holder_now(lock) or next((await self.of(lock)).holders(), None)

    def now(self, lock: bytes) -> Queue | None:
        """The line, if it is known without a long look."""
        tree = self._tree
        if self._divergences != self._state.divergences:  # a repair changes the tree without a revision
            self._divergences = self._state.divergences
            self._kept.clear()
        children = tree.children.get(lock, {})
        queue = self._kept.get(lock) if len(children) > SHORT else None
        if queue is not None and self._catch_up(queue):
            self._kept.move_to_end(lock)
            return queue
        if len(children) > NARROW:
            return None
        queue = Queue(lock, tree.zxid, tree.zxid, sorted(self._contenders(children, tree.zxid)))
        if len(children) > SHORT:
            self._keep(queue)
        return queue

    def _catch_up(self, queue: Queue) -> bool:
        """Bring a kept line up to date if it is only a little behind: whether it is up to date."""
        tree = self._tree
        changed = pzxid_of(tree.nodes[queue.lock])
        if queue.revision < changed <= queue.revision + CHANGES:
            with suppress(Unreadable):
                queue.apply(self._changes(queue))
        return queue.revision >= changed

    def _changes(self, queue: Queue) -> list[Change]:
        """The next changes for a kept line; none if a new look is needed, or is less work. Raises Unreadable."""
        tree = self._tree
        is_in_history = queue.revision >= tree.moves.oldest_revision(queue.lock)
        if not is_in_history or tree.zxid - queue.revision > len(tree.children.get(queue.lock, ())):
            return []
        try:
            return tree.history.changes(queue.revision, tree.zxid, CHANGES)
        except (Compacted, LargeRevision):
            return []

    def _keep(self, queue: Queue) -> None:
        self._kept[queue.lock] = queue
        self._kept.move_to_end(queue.lock)
        for lock in [lock for lock, kept in self._kept.items() if len(kept) > NARROW][:-WIDE_QUEUES]:
            del self._kept[lock]
        if len(self._kept) > QUEUES:
            self._kept.popitem(last=False)

    def holder_now(self, lock: bytes) -> Contender | None:
        """The first holder, if that is known without a long look: a holder stays one until it is gone."""
        queue = self.now(lock)
        if queue is None and (kept := self._kept.get(lock)) is not None and kept.revision >= kept.whole_from:
            queue = kept
        first = None if queue is None else next(queue.holders(), None)
        node = None if first is None else self._tree.nodes.get(first.path)
        return first if first is not None and node is not None and czxid_of(node) == first.token else None

    async def _bring_up(self, lock: bytes) -> None:
        """Go on with the kept line towards what there is now, or look anew if that is less to do."""
        tree = self._tree
        queue = self._kept.get(lock)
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
        whole_from = pzxid_of(tree.nodes[lock]) if lock in tree.nodes else tree.zxid
        self._keep(Queue(lock, revision, whole_from, found))

    def _contenders(self, paths: Iterable[bytes], revision: int) -> list[Contender]:
        """Those of the paths that stand in line, but for what came after the revision."""
        nodes = self._tree.nodes
        found = [contender_of(path, node) for path in paths if (node := nodes.get(path)) is not None]
        return [contender for contender in found if contender is not None and contender.token <= revision]


def contender_of(path: bytes, node: bytes) -> Contender | None:
    """A znode as a contender, if its name has a number at its end."""
    return parse(path, czxid_of(node))
