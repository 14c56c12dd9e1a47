"""How contenders are named, so that Kazoo, Curator and these recipes queue in one line.

A contender of ours makes two znodes in one transaction, with neighbouring sequence numbers and one czxid:

    fenced-ID__lock__0000000007           which Kazoo's locks look for (`__rlock__` when it is shared)
    fenced-ID__lock__lock-0000000008      which Curator's InterProcessMutex sorts by what follows the last `lock-`

Kazoo takes no notice of the second, whose number does not follow `__lock__`. Curator sorts the first by its whole name,
behind every number, since it begins with a letter. So for each of them there is one znode, in the right place.

Curator's InterProcessReadWriteLock needs a third one, which is made on request and which the other two ignore likewise:

    fenced-ID__lock__lock-__WRIT__0000000009      (`__READ__` when it is shared)
"""

from __future__ import annotations

from collections.abc import Iterable

from znoded.common.lock_queue import Contender, LockQueue, parse

#: What stands in a name in front of the sequence number, as in Kazoo's recipes.
EXCLUSIVE, SHARED = "__lock__", "__rlock__"
#: What Curator looks for.
FOR_CURATOR = "lock-"
CURATOR_WRITE, CURATOR_READ = "__WRIT__", "__READ__"


def prefixes(own_id: str, is_shared: bool, curator_read_write: bool = False) -> tuple[str, ...]:
    """The names of the znodes of a contender, without the numbers that the server gives them."""
    first = f"fenced-{own_id}{SHARED if is_shared else EXCLUSIVE}"
    second = first + FOR_CURATOR
    third = second + (CURATOR_READ if is_shared else CURATOR_WRITE)
    return (first, second, third) if curator_read_write else (first, second)


def queue(children: Iterable[str]) -> list[Contender]:
    """All contenders in order, one znode of each: those of ours that Curator looks for are left out."""
    return [each for each in Queue(children) if not each.is_second]


def holder(children: Iterable[str]) -> Contender | None:
    """The first contender that holds the lock."""
    return next(Queue(children).holders(), None)


def own(children: Iterable[str], own_id: str) -> list[Contender]:
    """The znodes of the contender with this id, in order; none if it is not in the queue."""
    return list(Queue(name for name in children if own_id in name))


class Queue(LockQueue):
    """The children of a lock, sorted once for all who look for their predecessor among them.

    `earlier` may be any other queue. It does not change the result, but names that it has are not parsed again.
    """

    def __init__(self, children: Iterable[str], earlier: Queue | None = None) -> None:
        self.names: frozenset[str] = frozenset(children)
        known = earlier.names if earlier else frozenset()
        gone = {name.encode() for name in known - self.names}
        contenders = [each for each in earlier or () if each.path not in gone]
        contenders += filter(None, (parse(name.encode()) for name in self.names - known))
        super().__init__(sorted(contenders))

    def predecessor(self, mine: Contender) -> str | None:
        """The name of the last znode that has to be gone before `mine` has the lock; None if it has it."""
        blocker = self.blocker_of(mine)
        return None if blocker is None else blocker.name
