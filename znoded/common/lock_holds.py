"""Finds who held a lock and when, by undoing the creations and deletions of its znodes, newest first.

A contender held the lock if nothing blocked it just before its deletion. It was granted the lock when the last znode
that blocked it was deleted, or else when it was created. The changes of one revision happen at once, so no state in
the middle of a transaction or of a session's end counts.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Generic, Protocol, TypeVar

from znoded.common.lock_queue import Contender, LockQueue, recipe_of
from znoded.common.lock_reading import CURATOR, Reading, Site, has_asked_for


class Event(Protocol):
    """The creation or deletion of a znode."""

    @property
    def revision(self) -> int:
        """The revision that made the change."""


E = TypeVar("E", bound=Event)


@dataclass(slots=True, eq=False)
class Hold(Generic[E]):
    """The time for which one contender held a lock. It is filled in as older changes are undone."""

    site: Site
    contender: Contender
    #: Its deletion; None if it still holds the lock.
    end: E | None
    #: The change that granted it the lock, and its creation; None if not reached.
    grant: E | None = None
    creation: E | None = None
    #: Whether an older change has shown that the contender never held the lock.
    is_void: bool = False


class Rewind(Generic[E]):
    """One lock's queue, which goes back in time. Undo each change of a revision, last first, and then call `settle`."""

    def __init__(self, site: Site, queues: list[LockQueue], owners: dict[bytes, int]) -> None:
        """Begin with the contenders in each of the site's folders, and their sessions by path. Both are modified."""
        self.site = site
        self._queues = queues
        self._owners = owners
        #: The holds whose creation has not been reached, by path, and those among them without a grant.
        self.open: dict[bytes, Hold[E]] = {}
        self._ungranted: dict[bytes, Hold[E]] = {}
        #: The contenders that the current revision deleted.
        self._deleted: dict[bytes, tuple[Contender, E]] = {}
        #: The deletions of the waiters of a semaphore that are in the queue again.
        self._departures: dict[bytes, E] = {}
        #: The token of the writer at the head of the queue, if any.
        self._writer_token: int | None = None
        self._note_writer()

    def holders(self) -> list[Hold[E]]:
        """Return a hold without an end for each present holder. Call this before anything is undone."""
        holders = Reading(self.site, self._queues, self._owners.get).holders()
        return [Hold(self.site, each, None) for each in holders if self._is_listed(each)]

    def follow(self, hold: Hold[E]) -> None:
        """Fill in `hold` from the changes that are undone from now on."""
        self.open[hold.contender.path] = self._ungranted[hold.contender.path] = hold

    def only_waited(self, token: int) -> bool:
        """Return whether a znode that was just deleted spent its life behind a writer. It need not be undone."""
        return self._writer_token is not None and token > self._writer_token

    def has(self, path: bytes) -> bool:
        """Return whether the lock has a znode at `path`. Only then must its creation be undone."""
        return path in self._owners

    def undo_deletion(self, contender: Contender, owner: int, deletion: E) -> None:
        self._queue_of(contender).change(contender, True)
        self._owners[contender.path] = owner
        self._deleted[contender.path] = contender, deletion
        if self.site.semaphore and not self._is_lease(contender):
            self._departures[contender.path] = deletion

    def undo_creation(self, contender: Contender, creation: E) -> None:
        path = contender.path
        if hold := self.open.pop(path, None):
            hold.creation = creation
            if self._ungranted.pop(path, None):
                hold.grant = creation
                self._grant_lease(hold)
        self._queue_of(contender).change(contender, False)
        for by_path in self._owners, self._deleted, self._departures:
            by_path.pop(path, None)

    def settle(self) -> list[Hold[E]]:
        """Finish undoing a revision, and return the holds that it ended."""
        deleted, self._deleted = self._deleted.values(), {}
        self._note_writer()
        if self.site.semaphore:
            return [Hold(self.site, each, deletion) for each, deletion in deleted if self._is_lease(each)]
        queue = self._queues[0]
        # Several holders are readers, for whom a deleted reader changes nothing.
        if deleted and (len(self._ungranted) == 1 or not all(each.is_shared for each, _ in deleted)):
            for hold in [each for each in self._ungranted.values() if queue.blocker_of(each.contender)]:
                hold.grant = next(iter(deleted))[1]
                del self._ungranted[hold.contender.path]
        return [
            Hold(self.site, each, deletion)
            for each, deletion in deleted
            if each.can_hold and not queue.blocker_of(each) and self._is_listed(each)
        ]

    def finish(self) -> None:
        """Say that there are no older changes. The holds that are left without a grant began before them."""
        if self.site.semaphore:
            for lease in list(self._queues[1])[-1:]:
                if hold := self._ungranted.get(lease.path):
                    self._grant_lease(hold)

    def _grant_lease(self, hold: Hold[E]) -> None:
        """If Curator's first waiter has asked for this lease, it was granted when that waiter left the queue."""
        waiter = next(iter(self._queues[0]), None)
        if self.site.semaphore == CURATOR and waiter and has_asked_for(waiter, hold.contender, self._owners.get):
            hold.grant = self._departures.get(waiter.path)
            hold.is_void = hold.grant is None or (hold.end is not None and hold.end.revision <= hold.grant.revision)

    def _note_writer(self) -> None:
        first = None if self.site.semaphore else next(iter(self._queues[0]), None)
        self._writer_token = first.token if first and not first.is_shared else None

    def _is_lease(self, contender: Contender) -> bool:
        return contender.path.rpartition(b"/")[0] == self.site.leases

    def _is_listed(self, contender: Contender) -> bool:
        """A znode of no known recipe blocks others, but nothing shows that its client took it for a lock."""
        return bool(self.site.semaphore or recipe_of(contender.path))

    def _queue_of(self, contender: Contender) -> LockQueue:
        return self._queues[self._is_lease(contender)]
