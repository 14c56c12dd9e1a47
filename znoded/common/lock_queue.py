"""The queue of a lock: its order, and who holds, waits or is delayed. The server and the libraries both use it.

Only names count, since a client that lists the queue sees nothing else. Every child whose name ends in a sequence
number is queued, whatever made it. A writer waits for every znode before it, and a reader for the writers among them.
"""

from __future__ import annotations

import re
from bisect import bisect_left, insort
from collections.abc import Iterator
from itertools import takewhile
from operator import attrgetter
from typing import NamedTuple

HOLDS, WAITS, DELAYED = "holds", "waits", "delayed"
#: In front of the name of what a lock-delay keeps of a holder whose session expired.
KEPT = b"kept-"
#: Followed by a lock's path, the znode that has its lock-delay.
DELAY_ROOT = b"/zookeeper/lock_delay"
#: The longest delay, as in Chubby and Consul; a longer one is cut to it.
MAX_DELAY_MS = 60_000
_MAX_DELAY_DIGITS = len(str(MAX_DELAY_MS))
#: In the names of the further znodes that a contender of `znoded.recipes` has, for Curator to order.
_SECOND = b"__lock-"
#: Below 0 once its parent has counted beyond 2147483647. A single `-` in front of it ends the name, as in `lock-`.
_SEQUENCE = re.compile(rb"(?:(?<=[_-])-[0-9]{9,10}|[0-9]{10})\Z")
#: With its sign and the character before that.
_MAX_SEQUENCE_BYTES = 12
#: Marks are searched in so many last bytes, as a name can have a megabyte.
_NAME_END_BYTES = 256
_SEQUENCES = 1 << 32
#: The first pattern that fits the end of a name decides. Each is followed by the sequence number.
_RECIPES = tuple(
    (re.compile(pattern + rb"-?[0-9]{9,10}\Z"), recipe)
    for pattern, recipe in (
        (rb"fenced-.*__r?lock__(?:lock-)?", "znoded lock or election"),
        (rb"-lock--?[0-9]+__rlock__", "API shared lock"),
        (rb"__rlock__", "Kazoo read-write lock"),
        (rb"__lock__", "Kazoo or API lock or election"),
        (rb"__(?:READ|WRIT)__", "Curator read-write lock"),
        (rb"latch-", "Curator leader latch"),
        (rb"lock-", "Curator lock or leader selector"),
    )
)


def parse_delay_ms(text: bytes) -> int:
    """The lock-delay that a znode's data asks for; 0 for text that is no number. Replicated state depends on it."""
    if not text.isdigit():
        return 0
    digits = text.lstrip(b"0")  # Python reads no number of thousands of digits
    return min(int(digits or b"0"), MAX_DELAY_MS) if len(digits) <= _MAX_DELAY_DIGITS else MAX_DELAY_MS


def sequence_of(path: bytes) -> int | None:
    """The sequence number at the end of a path, None if there is none."""
    found = _SEQUENCE.search(path[-_MAX_SEQUENCE_BYTES:])
    return int(found[0]) if found else None


def distance(sequence: int, origin: int) -> int:
    """How far a sequence number comes after another one; after 2147483647 comes -2147483648."""
    return (sequence - origin + _SEQUENCES // 2) % _SEQUENCES - _SEQUENCES // 2


def is_shared(path: bytes) -> bool:
    """Whether this contender is a reader: Kazoo's or ours, or Curator's. Replicated lock-delays depend on it."""
    name = path.rpartition(b"/")[2]
    return b"__rlock__" in name or b"__READ__" in name


def recipe_of(path: bytes) -> str | None:
    """The recipe that names its znodes so, or None. A znode with such an ephemeral child is listed as a lock."""
    name = path.rpartition(b"/")[2][-_NAME_END_BYTES:]
    return next((recipe for pattern, recipe in _RECIPES if pattern.search(name)), None)


class Contender(NamedTuple):
    """A znode in a queue."""

    #: Its sequence number, unsigned.
    position: int
    path: bytes
    is_shared: bool
    #: It is a further znode of a contender that has several.
    is_second: bool
    #: A second znode cannot, nor what a lock-delay keeps. They block others all the same.
    can_hold: bool
    #: The revision that created it; 0 where only names are known.
    token: int

    @property
    def name(self) -> str:
        """The last part of its path."""
        return self.path.rpartition(b"/")[2].decode(errors="replace")

    def blocks(self, other: Contender) -> bool:
        """Whether the other one has to wait until this one is gone."""
        is_ahead = (distance(self.position, other.position), self.path) < (0, other.path)
        return is_ahead and not (self.is_shared and other.is_shared)


def parse(path: bytes, token: int = 0) -> Contender | None:
    """The contender with this path or name; None if it has no sequence number."""
    sequence, name = sequence_of(path), path.rpartition(b"/")[2]
    if sequence is None:
        return None
    is_second = _SECOND in name[-_NAME_END_BYTES:]
    can_hold = not is_second and not name.startswith(KEPT)
    return Contender(sequence % _SEQUENCES, path, is_shared(name[-_NAME_END_BYTES:]), is_second, can_hold, token)


class LockQueue:
    """The znodes in the queue of one lock. They lie on a circle, since sequence numbers wrap around."""

    def __init__(self, contenders: list[Contender]) -> None:
        """Take over a sorted list."""
        self._all = contenders
        self._writers = [each for each in contenders if not each.is_shared]
        #: How many hold or wait.
        self.count: int = sum(map(attrgetter("can_hold"), contenders))

    def change(self, contender: Contender, is_created: bool) -> None:
        """Add a znode, or remove it if it is there."""
        if not is_created and contender not in self:
            return
        self.count += contender.can_hold if is_created else -contender.can_hold
        for contenders in (self._all,) if contender.is_shared else (self._all, self._writers):
            if is_created:
                insort(contenders, contender)
            else:
                del contenders[bisect_left(contenders, contender)]

    def __len__(self) -> int:
        return len(self._all)

    def __contains__(self, contender: Contender) -> bool:
        place = bisect_left(self._all, contender)
        return self._all[place : place + 1] == [contender]

    def __iter__(self) -> Iterator[Contender]:
        """All znodes, in order."""
        return self.around(self._all[0].position if self._all else 0)

    def around(self, origin: int, only_writers: bool = False) -> Iterator[Contender]:
        """The znodes by their `distance` from a sequence number, from the one that is farthest ahead of it."""
        contenders = self._writers if only_writers else self._all
        start = bisect_left(contenders, ((origin + _SEQUENCES // 2) % _SEQUENCES,))
        return map(contenders.__getitem__, range(start - len(contenders), start))

    def blocker_of(self, contender: Contender) -> Contender | None:
        """The last znode that this one has to wait for; None if it is its turn."""
        others = self._writers if contender.is_shared else self._all
        before = others[bisect_left(others, contender) - 1] if others else None
        return before if before is not None and before.blocks(contender) else None

    def holders(self) -> Iterator[Contender]:
        """Who holds the lock: one writer, or the readers before the first writer."""
        first = next(iter(self), None)
        if first is None or self.blocker_of(first):
            return iter(())
        return filter(attrgetter("can_hold"), takewhile(attrgetter("is_shared"), self) if first.is_shared else [first])

    def states(self) -> Iterator[tuple[Contender, str]]:
        """The first znode that is left of each contender, in order, with its state."""
        previous = b""
        for each in self:
            if each.can_hold:
                yield each, WAITS if self.blocker_of(each) else HOLDS
            elif not each.is_second or not previous.startswith(each.path.rpartition(_SECOND)[0]):
                yield each, DELAYED
            previous = each.path
