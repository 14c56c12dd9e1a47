"""The recipes' own exceptions. Kazoo's exceptions pass through unchanged."""

from __future__ import annotations

from kazoo.exceptions import KazooException, NoAuthError, NoNodeError

from znoded.common.lock_queue import LATCH_CAUSE, LATCH_REMEDY


class AcquireTimeout(Exception):
    """The lock was not acquired within the timeout."""


class AcquireCancelled(Exception):
    """The wait for the lock was aborted by `cancel` or `close`."""


class PathUnavailable(NoNodeError):  # type: ignore[misc]
    """The lock's znode cannot be created, since the parent of its chroot is missing. Its argument is the chroot."""

    def __str__(self) -> str:
        return f"the chroot {self.args[0]} does not exist; create it first"


class ChrootDenied(NoAuthError):  # type: ignore[misc]
    """The lock's chroot is missing, and the client has no right to create it."""


class LatchConflict(KazooException):  # type: ignore[misc]
    """Curator's LeaderLatch uses the lock's path, and would lead beside the lock's holder. Its argument is the path."""

    def __str__(self) -> str:
        return f"{self.args[0]}: {LATCH_CAUSE}. {LATCH_REMEDY}"


class LeaseLost(Exception):
    """The lock is not held any more, so its former holder must stop its work and not use its fencing token."""


class SessionTimeoutUnknown(Exception):
    """The server does not report the negotiated session timeout, without which a lease's expiry cannot be computed."""


class AclRefused(NoAuthError):  # type: ignore[misc]
    """A new znode cannot inherit an ACL. The message has the `reason` and the ways out."""

    def __init__(self, path: str, reason: str, naming: str = "give the client a default_acl") -> None:
        super().__init__(path, reason, naming)
        self.reason = reason

    def __str__(self) -> str:
        return "{}: {}; create the parent first with an ACL for all its users, or {}".format(*self.args)
