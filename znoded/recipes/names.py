"""Names the znodes of lock contenders so that Kazoo, Curator and these recipes share one queue.

Each of our contenders creates two znodes in one transaction, with consecutive sequence numbers and the same czxid:

    fenced-ID__lock__0000000007           which Kazoo's locks look for (`__rlock__` when it is shared)
    fenced-ID__lock__lock-0000000008      which Curator's InterProcessMutex sorts by what follows the last `lock-`

Kazoo ignores the second znode, whose number does not follow `__lock__`. Curator sorts the first by its whole name,
after every number, since it begins with a letter. So each library sees one znode at the right position.

Curator's InterProcessReadWriteLock needs an optional third znode, which the other two locks likewise ignore:

    fenced-ID__lock__lock-__WRIT__0000000009      (`__READ__` when it is shared)
"""

from __future__ import annotations

from collections.abc import Iterable

from znoded.common.lock_queue import Contender, LockQueue, parse

#: The markers that Kazoo's recipes expect before the sequence number.
EXCLUSIVE, SHARED = "__lock__", "__rlock__"
#: The markers that Curator expects.
FOR_CURATOR = "lock-"
CURATOR_WRITE, CURATOR_READ = "__WRIT__", "__READ__"


def prefixes(own_id: str, is_shared: bool, curator_read_write: bool = False) -> tuple[str, ...]:
    """Return the name prefixes of the znodes that one lock attempt creates: one for Kazoo, the rest for Curator."""
    first = f"fenced-{own_id}{SHARED if is_shared else EXCLUSIVE}"
    second = first + FOR_CURATOR
    third = second + (CURATOR_READ if is_shared else CURATOR_WRITE)
    return (first, second, third) if curator_read_write else (first, second)


def queue(children: Iterable[str]) -> list[Contender]:
    """Return a lock's holders and waiters in queue order, each once, even if it has several znodes among `children`."""
    return [each for each in Queue(children) if not each.is_extra]


def holder(children: Iterable[str]) -> Contender | None:
    """Given a lock znode's `children`, return its holder (the first, if readers share it), or None if there is none."""
    return next(Queue(children).holders(), None)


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
