"""Names and orders the znodes under a lock, and decides which hold it. The server and the libraries share this.

Every ephemeral child whose name ends in a sequence number is queued, whatever made it, and so is a lock-delay's
placeholder, whose Stat still names its session. A persistent child, such as the path of a nested lock, never is. This
module sees only names, so its callers leave those out. A writer waits for every znode before it, and a reader for the
writers among them.

Other libraries recognize only their own names, so a client's contender creates three znodes in one transaction. They
have consecutive sequence numbers and the same czxid. The first stands for the contender, and the others are extra:

    fenced-ID__lock__0000000007         Kazoo's locks look for this ending (`__rlock__` when the lock is shared)
    fenced-ID__lock__lock-0000000008    Curator's mutex sorts by what follows `lock-`
    fenced-ID__lock__WRIT__0000000009   Curator's read-write lock sorts by what follows `__WRIT__` (or `__READ__`)

Kazoo ignores the names that it does not know. Curator sorts them after every number, since they begin with a letter.
go-zookeeper needs a number after each name's last `lock-`, or else after its last `__`, and so sees all three.

The server can put the number anywhere, so a contender of the HTTP API is one znode with a number at each of those
places. Curator's mutex sorts a name without `lock-` by its beginning:

    0000000007-ID__WRIT__0000000007__lock__0000000007

Curator's LeaderLatch sorts a client's contender after its own znodes, and so leads beside it. It does queue behind a
contender of the HTTP API, but passes a lock-delay, and stops watching a znode that a retry takes over. So every acquire
refuses a path that has a latch.
"""

from __future__ import annotations

import re
from bisect import bisect_left, insort
from collections.abc import Iterator
from functools import lru_cache
from itertools import takewhile
from operator import attrgetter
from typing import NamedTuple

HOLDS, WAITS, DELAYED = "holds", "waits", "delayed"
#: The name prefix of the placeholder that blocks a lock during its lock-delay, after the holder's session expired.
KEPT = b"kept-"
#: A lock's lock-delay is configured in the znode at DELAY_ROOT + the lock's path.
DELAY_ROOT = b"/zookeeper/lock_delay"
#: The longest lock-delay, as in Chubby and Consul. Larger values are clamped.
MAX_DELAY_MS = 60_000
_MAX_DELAY_DIGITS = len(str(MAX_DELAY_MS))
#: Begins the names of our contenders' znodes.
FENCED = "fenced-"
#: Why a path with a latch is refused, and the way out.
LATCH_CAUSE = "Curator's LeaderLatch uses this path, and cannot share it safely with a lock or election of znoded"
LATCH_REMEDY = "Stop every LeaderLatch on this path first, or change those programs to LeaderSelector"
_LATCH = re.compile(rb"latch--?[0-9]{9,10}\Z")
#: What follows a contender's id in the names of its znodes, for an exclusive lock and for a shared one.
_MARKERS = (("__lock__", "__lock__lock-", "__lock__WRIT__"), ("__rlock__", "__rlock__lock-", "__rlock__READ__"))
#: Finds the marker of an extra znode.
_EXTRA_MARKER = re.compile(rb"lock__(?:lock-|WRIT__|READ__)")
#: The beginning of a name that the server gave to a contender of the HTTP API.
_SERVER_NAMED = re.compile(rb"([0-9]{10})-[0-9a-f]{32}-[0-9a-f]{8}__(?:WRIT|READ)__")
_CACHED_NAMES = 1024
#: A trailing sequence number. It is negative once the parent's counter has passed 2147483647. A single `-` before it is
#: part of the name, as in `lock-`, and not a sign.
_SEQUENCE = re.compile(rb"(?:(?<=[_-])-[0-9]{9,10}|[0-9]{10})\Z")
#: The length of a sequence number, including its sign and the character before the sign.
_MAX_SEQUENCE_BYTES = 12
#: Only this many bytes at the end of a name are searched for markers, since a name can be a megabyte long.
_NAME_END_BYTES = 256
_SEQUENCES = 1 << 32
#: Each lock recipe, with the pattern that precedes the sequence number in its znode names. The first match wins.
_RECIPES = tuple(
    (re.compile(pattern + rb"-?[0-9]{9,10}\Z"), recipe)
    for pattern, recipe in (
        (rb"fenced-.*__r?lock__(?:lock-|WRIT__|READ__)?", "znoded lock or election"),
        (rb"(?:-lock--?|__READ__)[0-9]+__rlock__", "API shared lock"),
        (rb"__rlock__", "Kazoo read-write lock"),
        (rb"__lock__", "Kazoo or API lock or election"),
        (rb"__(?:READ|WRIT)__", "Curator read-write lock"),
        (rb"latch-", "Curator leader latch"),
        (rb"lock-", "Curator lock or leader selector"),
    )
)


def name_prefixes(own_id: str, is_shared: bool) -> list[str]:
    """Return the names, without sequence numbers, of the znodes that the contender `own_id` creates, in that order."""
    return [f"{FENCED}{own_id}{marker}" for marker in _MARKERS[is_shared]]


def numbered_infix(own_id: bytes, is_shared: bool) -> bytes:
    """Return what stands between the first and the last number of a contender that the server names.

    A NUL stands for the number in the middle.
    """
    return b"-" + own_id + (b"__READ__\0__rlock__" if is_shared else b"__WRIT__\0__lock__")


def without_leading_number(name: bytes) -> bytes:
    """Return a znode's name without the sequence number that begins it if the server has named it."""
    return name.partition(b"-")[2] if _SERVER_NAMED.match(name) else name


def kept_names(name: bytes) -> list[bytes]:
    """Return the names of the placeholders that block a lock during the lock-delay of its holder `name`.

    The prefix hides a leading number from Curator's mutex, so an extra znode shows it after `lock-`.
    """
    found = _SERVER_NAMED.match(name)
    return [KEPT + name, KEPT + found[0] + b"lock__lock-" + found[1]] if found else [KEPT + name]


def parse_delay_ms(text: bytes) -> int:
    """Parse how long a lock stays blocked after expiry; 0 if no number. Changing this would make replicas diverge."""
    if not text.isdigit():
        return 0
    digits = text.lstrip(b"0")  # `int` rejects thousands of digits
    return min(int(digits or b"0"), MAX_DELAY_MS) if len(digits) <= _MAX_DELAY_DIGITS else MAX_DELAY_MS


def found_delay_ms(setting: bytes | None, *, is_readable: bool = True) -> int:
    """Return the lock-delay that a client observes: none without a `setting`, and the longest if it cannot read it."""
    return parse_delay_ms(setting or b"") if is_readable else MAX_DELAY_MS


def sequence_of(path: bytes) -> int | None:
    """Return the sequence number at the end of a path, or None if there is none."""
    found = _SEQUENCE.search(path[-_MAX_SEQUENCE_BYTES:])
    return int(found[0]) if found else None


def distance(sequence: int, origin: int) -> int:
    """Return `sequence - origin` with signed 32-bit wraparound: -2147483648 follows 2147483647."""
    return (sequence - origin + _SEQUENCES // 2) % _SEQUENCES - _SEQUENCES // 2


def is_shared(path: bytes) -> bool:
    """Return whether `path` names a read lock of Kazoo, znoded or Curator. All replicas must use the same rule."""
    name = path.rpartition(b"/")[2]
    return b"__rlock__" in name or b"__READ__" in name


def is_latch(name: bytes) -> bool:
    """Return whether `name` is that of a Curator LeaderLatch's znode, and not of its placeholder in a lock-delay."""
    return bool(_LATCH.search(name[-_NAME_END_BYTES:])) and not name.startswith(KEPT)


def recipe_of(path: bytes) -> str | None:
    """Return the lock recipe that a znode's name belongs to, or None. Lock listings use this to recognize locks."""
    name = path.rpartition(b"/")[2][-_NAME_END_BYTES:]
    return next((recipe for pattern, recipe in _RECIPES if pattern.search(name)), None)


class Contender(NamedTuple):
    """A znode in a lock's queue."""

    #: Its sequence number, unsigned.
    position: int
    path: bytes
    is_shared: bool
    #: Whether it is one of the extra znodes that our contenders create for Curator.
    is_extra: bool
    #: False for an extra znode and for a lock-delay's placeholder. Both still block later contenders.
    can_hold: bool
    #: The revision that created it; 0 where only names are known.
    token: int
    is_latch: bool = False

    @property
    def name(self) -> str:
        """The last component of the znode's path."""
        return self.path.rpartition(b"/")[2].decode(errors="replace")

    def blocks(self, other: Contender) -> bool:
        """Return whether `other` must wait for this contender: it is later in the queue, and not both are readers."""
        is_ahead = (distance(self.position, other.position), self.path) < (0, other.path)
        return is_ahead and not (self.is_shared and other.is_shared)


def parse(path: bytes, token: int = 0) -> Contender | None:
    """Parse a znode's path or name into a Contender; None if it has no sequence number."""
    name = path.rpartition(b"/")[2]
    if not (found := _parse_name_end(name[-_NAME_END_BYTES:])):
        return None
    position, shares, is_extra = found
    can_hold = not is_extra and not name.startswith(KEPT)
    return Contender(position, path, shares, is_extra, can_hold, token, b"latch-" in name and is_latch(name))


@lru_cache(_CACHED_NAMES)
def _parse_name_end(end: bytes) -> tuple[int, bool, bool] | None:
    """Return a znode's position, and whether it is a reader's and an extra one. Each handover asks several times."""
    sequence = sequence_of(end)
    return None if sequence is None else (sequence % _SEQUENCES, is_shared(end), bool(_EXTRA_MARKER.search(end)))


class LockQueue:
    """The contenders for one lock, in sequence order. The order is circular, since sequence numbers wrap around."""

    def __init__(self, contenders: list[Contender]) -> None:
        """Create a queue from a sorted list, which is not copied."""
        self._all = contenders
        self._writers = [each for each in contenders if not each.is_shared]
        #: The number of holders and waiters, without extra znodes and placeholders.
        self.count: int = sum(map(attrgetter("can_hold"), contenders))
        #: The number of znodes of Curator's LeaderLatch.
        self.latch_count: int = sum(map(attrgetter("is_latch"), contenders))

    def change(self, contender: Contender, is_created: bool) -> None:
        """Add `contender` if `is_created`; otherwise remove it if present."""
        if not is_created and contender not in self:
            return
        self.count += contender.can_hold if is_created else -contender.can_hold
        self.latch_count += contender.is_latch if is_created else -contender.is_latch
        for contenders in (self._all,) if contender.is_shared else (self._all, self._writers):
            if is_created:
                insort(contenders, contender)
            else:
                del contenders[bisect_left(contenders, contender)]

    def __len__(self) -> int:
        return len(self._all)

    def __contains__(self, contender: Contender) -> bool:
        index = bisect_left(self._all, contender)
        return self._all[index : index + 1] == [contender]

    def __iter__(self) -> Iterator[Contender]:
        """Iterate over all contenders in queue order."""
        return self.around(self._all[0].position if self._all else 0)

    def around(self, origin: int, only_writers: bool = False) -> Iterator[Contender]:
        """Iterate over the contenders in queue order. Sequence numbers wrap, so `origin` is taken as their midpoint."""
        contenders = self._writers if only_writers else self._all
        start = bisect_left(contenders, ((origin + _SEQUENCES // 2) % _SEQUENCES,))
        return map(contenders.__getitem__, range(start - len(contenders), start))

    def blocker_of(self, contender: Contender) -> Contender | None:
        """Return the nearest predecessor that `contender` must wait for, or None if nothing blocks it."""
        others = self._writers if contender.is_shared else self._all
        before = others[bisect_left(others, contender) - 1] if others else None
        return before if before is not None and before.blocks(contender) else None

    def holders(self) -> Iterator[Contender]:
        """Return the lock's holders: one writer, or the readers before the first writer."""
        first = next(iter(self), None)
        if first is None or self.blocker_of(first):
            return iter(())
        return filter(attrgetter("can_hold"), takewhile(attrgetter("is_shared"), self) if first.is_shared else [first])

    def states(self) -> Iterator[tuple[Contender, str]]:
        """Yield each contender once, in order, with HOLDS, WAITS or DELAYED (it is gone, but still blocks the lock)."""
        previous = b""
        for each in self:
            if each.can_hold:
                yield each, WAITS if self.blocker_of(each) else HOLDS
            elif not each.is_extra or not previous.startswith(each.path.rpartition(b"lock__")[0]):
                yield each, DELAYED
            previous = each.path
