"""Tracks which znodes a request to acquire a lock owns. It can own several, since retries take over earlier znodes."""

from __future__ import annotations

import secrets
from typing import NamedTuple, Protocol

from znoded.common.lock_queue import without_leading_number
from znoded.tree.acl import Acls, Identities
from znoded.tree.sessions import Session
from znoded.tree.znode import version_of

CONTENDER_BYTES = 16
REQUEST_BYTES = 4


class Waiter(Protocol):
    """The API call that asks for a lock."""

    #: Whether the client has disconnected or cancelled the call.
    is_gone: bool

    def park(self) -> None:
        """Note that the contender is in the queue and has to wait."""


class LockRequest(NamedTuple):
    """The parameters of a request to acquire a lock.

    `contender` is a name that stays the same when the client retries. `value` is the znode's data, for others to read.
    `arrived_at` is the tree's revision on arrival, or None if the client gave no name and so cannot have retried.
    """

    lock: bytes
    session: Session
    contender: bytes
    identities: Identities
    value: bytes = b""
    acl: Acls | None = None
    arrived_at: int | None = None
    waiter: Waiter | None = None
    is_shared: bool = False


class Attempt:
    """Tracks which contenders (znodes in a lock's queue) one acquire request owns.

    A client retries an interrupted request with the same contender name, possibly at another member, while the first
    request may still be running. So each znode has one owner: the request that created it, whose id is in its name,
    until another request takes it over by incrementing its version. Only the owner may withdraw the znode.

    Requests can arrive out of order, so an old one may take over the znode through which its client holds the lock.
    Such a znode is never withdrawn: it is deleted only by a release or at the end of its session.
    """

    def __init__(self, request: LockRequest) -> None:
        self.request = request
        self.parent = request.lock.rstrip(b"/") + b"/"
        #: The id in the name of the znode that this request creates.
        self.own_id = request.contender + b"-" + secrets.token_hex(REQUEST_BYTES).encode()
        #: Whether a create or a takeover was submitted, and is not known to have been rejected.
        self.may_be_queued = False
        #: Whether the outcome of the last write is unknown, so that the tree may not show it yet.
        self.has_pending_write = False
        #: Whether this request has begun to create a znode, and does not know the outcome yet.
        self.is_creating = False
        #: Whether this request's withdrawal has begun, and no longer waits for other withdrawals.
        self.is_withdrawing = False
        #: The znodes taken over from other requests: path -> version after the takeover.
        self.taken: dict[bytes, int] = {}
        #: The paths in `taken` for which another request may already have granted the lock to the client.
        self.maybe_held: set[bytes] = set()
        #: Whether this request found another request's znode in the queue. That znode may have held the lock since.
        self.met_another = False
        #: Whether a takeover is in flight, so that `taken` may be incomplete.
        self.is_taking = False

    @property
    def keeps_place(self) -> bool:
        """Whether this request's znode stays queued when the member stops, for the client's retry at another member.

        The client must still be waiting, and must have named its contender, or it cannot retry. A create in flight is
        withdrawn, since it could be applied after the client has left.
        """
        request = self.request
        is_waiting = request.waiter is not None and not request.waiter.is_gone
        return is_waiting and request.arrived_at is not None and self.may_be_queued and not self.is_creating

    def is_named(self, path: bytes) -> bool:
        """Return whether `path` was created by this lock request, or by another try of it."""
        return self._has_id(path, self.request.contender + b"-")

    def _has_id(self, path: bytes, start: bytes) -> bool:
        return path.startswith(self.parent) and without_leading_number(path[len(self.parent) :]).startswith(start)

    def ever_owned(self, path: bytes) -> bool:
        """Return whether this lock request created the znode at `path`, or ever took it over from a duplicate."""
        return path in self.taken or self._has_id(path, self.own_id)

    def owns(self, path: bytes, node: bytes) -> bool:
        """Return whether this lock request still owns the znode at `path`. `node` is that znode's encoded state."""
        return self.ever_owned(path) and version_of(node) == self.taken.get(path, 0)


class Held(NamedTuple):
    """An acquired lock: the path of the holder's znode, and its fencing token."""

    path: bytes
    token: int


def new_contender() -> bytes:
    """Return a random, unique contender name."""
    return secrets.token_hex(CONTENDER_BYTES).encode()
