"""Recognizes locks, elections and semaphores by their znodes, and says who holds them. Every listing of locks uses it.

A lock's contenders are the children of its path, as `lock_queue` describes. A semaphore has two folders: one for its
leases, and one for a lock at which its waiters queue. Whoever holds that inner lock only waits for a lease.

    Kazoo      PATH/ID                               PATH-__lock__/ID__lock__0000000007
    Curator    PATH/leases/_c_ID-lease-0000000003    PATH/locks/_c_ID-lock-0000000007

Kazoo's first waiter creates a lease once one is free. Curator's creates it at once, and leaves the inner lock when the
lease is granted.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from znoded.common.lock_queue import DELAYED, HOLDS, WAITS, Contender, LockQueue, parse, recipe_of, sequence_of

KAZOO, CURATOR = "Kazoo semaphore", "Curator semaphore"
_KAZOO_QUEUE, _CURATOR_QUEUE, _CURATOR_LEASES = b"-__lock__", b"/locks", b"/leases"
_LEASE = {KAZOO: re.compile(rb"[0-9a-f]{32}\Z"), CURATOR: re.compile(rb"_c_[0-9a-f-]{36}-lease-")}
_CURATOR_WAITER = re.compile(rb"(?:kept-)?_c_[0-9a-f-]{36}-lock-")
#: How Python prints bytes. A longer value is not examined.
_PRINTED_BYTES = re.compile(rb"""b(['"])((?:[ -\[\]-~]|\\[\\'tnr]|\\x[0-9a-f]{2})*)\1""")
_MAX_PRINTED_BYTES = 16 * 1024
#: A server shows so much of an identifier.
MAX_IDENTIFIER_BYTES = 256
_LAST_CHARACTER = re.compile(rb"[^\x80-\xbf]?[\x80-\xbf]{0,3}\Z")
_POSITIONS = 1 << 32


class Site(NamedTuple):
    """Where a lock or semaphore keeps its znodes."""

    #: The path that clients give to the recipe.
    path: bytes
    #: The parent of the contenders, or of a semaphore's waiters.
    queue: bytes
    #: The parent of a semaphore's leases, and its recipe.
    leases: bytes | None = None
    semaphore: str | None = None

    @property
    def folders(self) -> tuple[bytes, ...]:
        """The znodes whose children make up the lock."""
        return (self.queue,) if self.leases is None else (self.queue, self.leases)

    def contender(self, path: bytes, token: int, owner: int | None) -> Contender | None:
        """Parse a child of one of the `folders`. None if it takes no part, as a persistent znode never does.

        `owner` is its ephemeralOwner. Of a znode that may not be read, `token` is 0 and `owner` is None.
        """
        if owner == 0:
            return None
        folder, name = _split(path)
        if self.semaphore is None or folder != self.leases:
            return parse(path, token)
        if not _LEASE[self.semaphore].match(name):
            return None
        position = token if self.semaphore == KAZOO else sequence_of(name) or 0
        return Contender(position % _POSITIONS, path, True, False, True, token)

    def identifier(self, path: bytes, value: bytes) -> bytes:
        """Return the identifier that a client gave, from its znode's value. Kazoo stores a waiter's as `b'NAME'`."""
        if self.semaphore != KAZOO or _split(path)[0] != self.queue or len(value) > _MAX_PRINTED_BYTES:
            return value
        found = _PRINTED_BYTES.fullmatch(value)
        return found[2].decode("unicode_escape").encode("latin-1") if found else value


def witness_of(path: bytes) -> bytes | None:
    """Return the znode that shows whether the ephemeral at `path` belongs to a semaphore. None if its name suffices."""
    folder, name = _split(path)
    if _LEASE[KAZOO].match(name):
        return folder + _KAZOO_QUEUE
    if folder.endswith(_CURATOR_QUEUE) and _CURATOR_WAITER.match(name):
        return folder.removesuffix(_CURATOR_QUEUE) + _CURATOR_LEASES
    return None


def site_of(path: bytes, witnessed: Iterable[bytes] | None) -> Site | None:
    """Return the lock or semaphore that the ephemeral at `path` belongs to, or None if its name is of no recipe.

    `witnessed` has the paths of the children of `witness_of(path)`, or is None if there is no such znode.
    """
    folder, name = _split(path)
    if _LEASE[KAZOO].match(name):
        return None if witnessed is None else _kazoo(folder)
    if folder.endswith(_CURATOR_LEASES) and _LEASE[CURATOR].match(name):
        return _curator(folder.removesuffix(_CURATOR_LEASES))
    if not recipe_of(name):
        return None
    if folder.endswith(_KAZOO_QUEUE) and not folder.endswith(b"/" + _KAZOO_QUEUE):
        return _kazoo(folder.removesuffix(_KAZOO_QUEUE))
    return _curator(folder.removesuffix(_CURATOR_QUEUE)) if _are_curator_leases(witnessed) else Site(folder, folder)


def site_at(path: bytes, children_of: Callable[[bytes], Collection[bytes] | None]) -> Site:
    """Return the semaphore that has `path` as its path or as a folder, or else the lock at `path`.

    `children_of` returns the paths of a znode's children, or None if it does not exist.
    """
    kazoo = _kazoo(path.removesuffix(_KAZOO_QUEUE))
    if all(children_of(folder) is not None for folder in kazoo.folders):
        return kazoo
    for top in path.rstrip(b"/"), path.removesuffix(_CURATOR_QUEUE), path.removesuffix(_CURATOR_LEASES):
        curator = _curator(top)
        waiter, leases = next(iter(children_of(curator.queue) or ()), None), children_of(top + _CURATOR_LEASES)
        if _are_curator_leases(leases) and (leases or (waiter and witness_of(waiter))):
            return curator
    return Site(path, path)


def has_asked_for(waiter: Contender, lease: Contender, owner_of: Callable[[bytes], int | None]) -> bool:
    """Return whether Curator's first waiter has created `lease`, or may have: one of them may not be read."""
    owners = owner_of(waiter.path), owner_of(lease.path)
    return None in owners or (owners[0] == owners[1] and waiter.token < lease.token)


def shortened(identifier: bytes) -> bytes:
    """Cut an identifier to about `MAX_IDENTIFIER_BYTES`, between two characters, so that text stays text."""
    if len(identifier) <= MAX_IDENTIFIER_BYTES:
        return identifier
    return _LAST_CHARACTER.sub(b"", identifier[: MAX_IDENTIFIER_BYTES + 1]) + b"..."


def _kazoo(top: bytes) -> Site:
    return Site(top, top + _KAZOO_QUEUE, top, KAZOO)


def _curator(top: bytes) -> Site:
    return Site(top or b"/", top + _CURATOR_QUEUE, top + _CURATOR_LEASES, CURATOR)


def _are_curator_leases(paths: Iterable[bytes] | None) -> bool:
    """Return whether a znode with these children is the folder of Curator's leases. It is empty between two holders."""
    return paths is not None and all(_LEASE[CURATOR].match(_split(path)[1]) for path in islice(paths, 1))


def _split(path: bytes) -> tuple[bytes, bytes]:
    folder, _, name = path.rpartition(b"/")
    return folder or b"/", name


class Reading:
    """Who holds a lock or semaphore at one moment, and who waits."""

    def __init__(self, site: Site, queues: list[LockQueue], owner_of: Callable[[bytes], int | None]) -> None:
        """`queues` has the contenders in each of the site's folders. `owner_of` gives a znode's session, if known."""
        self._site = site
        self._queue = queues[0]
        self._leases = list(queues[1]) if site.semaphore else []
        waiter = next(iter(self._queue), None)
        if site.semaphore == CURATOR and waiter and self._leases and has_asked_for(waiter, self._leases[-1], owner_of):
            self._leases.pop()

    @property
    def count(self) -> int:
        """The number of holders and waiters."""
        return len(self._leases) + self._queue.count

    def recipe(self, paths: Iterable[bytes]) -> str | None:
        """Return the name of the recipe, judged by the `paths` of some contenders. None if it is not known."""
        return self._site.semaphore or next(filter(None, map(recipe_of, paths)), None)

    def holders(self) -> Iterator[Contender]:
        """Return the holders: one writer, the readers before the first writer, or those who have a lease."""
        return iter(self._leases) if self._site.semaphore else self._queue.holders()

    def states(self) -> Iterator[tuple[Contender, str]]:
        """Yield each contender once, in order, with HOLDS, WAITS or DELAYED."""
        for lease in self._leases:
            yield lease, HOLDS
        for contender, state in self._queue.states():
            yield contender, WAITS if self._site.semaphore and state != DELAYED else state
