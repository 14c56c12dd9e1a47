"""How contenders are named, so that Kazoo, Curator and these recipes queue in one line; and who is ahead of whom.

A contender of ours makes two znodes in one transaction, with neighbouring sequence numbers and one czxid:

    fenced-ID__lock__0000000007           which Kazoo's locks look for (`__rlock__` when it is shared)
    fenced-ID__lock__lock-0000000008      which Curator's InterProcessMutex sorts by what follows the last `lock-`

Kazoo takes no notice of the second, whose number does not follow `__lock__`. Curator sorts the first by its whole name,
behind every number, since it begins with a letter. So for each of them there is one znode, in the right place.

Curator's InterProcessReadWriteLock needs a third one, which is made on request and which the other two ignore likewise:

    fenced-ID__lock__lock-__WRIT__0000000009      (`__READ__` when it is shared)
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Iterable
from typing import NamedTuple

#: What stands in a name in front of the sequence number, as in Kazoo's recipes.
EXCLUSIVE, SHARED = "__lock__", "__rlock__"
#: What Curator looks for.
FOR_CURATOR = "lock-"
CURATOR_WRITE, CURATOR_READ = "__WRIT__", "__READ__"
#: In front of the name of what a lock-delay keeps of a holder whose session expired.
KEPT = "kept-"

#: As the server writes it; a single `-` in front of it is the end of a name of Curator's.
_SEQUENCE = re.compile(r"(?:(?<=[_-])-\d{9,10}|\d{10})$")
_SEQUENCES = 1 << 32


class Contender(NamedTuple):
    """A znode in the queue of a lock: its sequence number, its name, and whether it shares the lock."""

    sequence: int
    name: str
    is_shared: bool

    @property
    def is_second(self) -> bool:
        """Whether it is a znode that one of ours has for Curator."""
        return f"__{FOR_CURATOR}" in self.name


def prefixes(own_id: str, is_shared: bool, curator_read_write: bool = False) -> tuple[str, ...]:
    """The names of the znodes of a contender, without the numbers that the server gives them."""
    first = f"fenced-{own_id}{SHARED if is_shared else EXCLUSIVE}"
    second = first + FOR_CURATOR
    third = second + (CURATOR_READ if is_shared else CURATOR_WRITE)
    return (first, second, third) if curator_read_write else (first, second)


def parse(name: str) -> Contender | None:
    """The contender with this name; None if it is none, having no sequence number."""
    sequence = _SEQUENCE.search(name)
    return Contender(int(sequence[0]), name, SHARED in name or CURATOR_READ in name) if sequence else None


def queue(children: Iterable[str]) -> list[Contender]:
    """All contenders in order, one znode of each: those of ours that Curator looks for are left out."""
    return _in_order(each for each in map(parse, children) if each and not each.is_second)


def holder(children: Iterable[str]) -> Contender | None:
    """The first in line, unless that is only what a lock-delay keeps, or what is left of one of ours."""
    line = _in_order(filter(None, map(parse, children)))
    return None if not line or line[0].is_second or line[0].name.startswith(KEPT) else line[0]


def own(children: Iterable[str], own_id: str) -> list[Contender]:
    """The znodes of the contender with this id, in order; none if it is not in the queue."""
    return _in_order(filter(None, (parse(name) for name in children if own_id in name)))


class Queue:
    """The children of a lock, sorted once for all who look for their predecessor among them.

    `earlier` may be any other queue. It does not change the result, but names that it has are not parsed again.
    """

    def __init__(self, children: Iterable[str], earlier: Queue | None = None) -> None:
        self.names = names = frozenset(children)
        self._all: list[Contender] = [each for each in earlier._all if each.name in names] if earlier else []
        if added := list(filter(None, map(parse, names - earlier.names if earlier else names))):
            self._all = sorted(self._all + added, key=lambda each: (_position(each), each.name))
        self._exclusive = [each for each in self._all if not each.is_shared]

    def predecessor(self, own_id: str, mine: Contender) -> str | None:
        """The name of the last znode before `mine` that has to be gone first; None if `mine` has the lock.

        One that is exclusive waits for everybody, whatever recipe made them, one that is shared for those that are not.
        """
        others = self._exclusive if mine.is_shared else self._all
        start = bisect_left(others, _position(mine), key=_position)
        for back in range(1, len(others) + 1):
            other = others[start - back]  # before the first comes the last, as the numbers wrap around
            if own_id not in other.name:
                return other.name if ahead_by(other.sequence, mine.sequence) else None
        return None


def _position(contender: Contender) -> int:
    return contender.sequence % _SEQUENCES


def ahead_by(sequence: int, mine: int) -> int:
    """How far a sequence number is ahead of `mine`, 0 if it is not; behind 2147483647 comes -2147483648."""
    distance = (mine - sequence) % _SEQUENCES
    return distance if distance < _SEQUENCES // 2 else 0


def _in_order(contenders: Iterable[Contender]) -> list[Contender]:
    """In the order in which the numbers were given, which go on below 0 behind the greatest."""
    found = sorted(contenders)
    if not found:
        return found
    least = found[0].sequence
    return sorted(found, key=lambda each: ahead_by(least, each.sequence) - ahead_by(each.sequence, least))
