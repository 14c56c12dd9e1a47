"""The recipes' own exceptions. Kazoo's exceptions pass through unchanged."""

from __future__ import annotations

from kazoo.exceptions import NoAuthError, NoNodeError


class AcquireTimeout(Exception):
    """The lock was not acquired within the timeout."""


class AcquireCancelled(Exception):
    """The wait for the lock was aborted by `cancel` or `close`."""


class PathUnavailable(NoNodeError):  # type: ignore[misc]
    """The lock's znode cannot be created, since the parent of its chroot is missing."""


class ChrootDenied(NoAuthError):  # type: ignore[misc]
    """The lock's chroot is missing, and the client has no right to create it."""


class LeaseLost(Exception):
    """The lock is not held any more, so its former holder must stop its work and not use its fencing token."""


class SessionTimeoutUnknown(Exception):
    """The server does not report the negotiated session timeout, without which a lease's expiry cannot be computed."""


class AclUnknown(NoAuthError):  # type: ignore[misc]
    """The client cannot pass on the ACL above a new znode, and the server cannot do it in its place."""

    def __init__(self, path: str, advice: str = "give the client a default_acl") -> None:
        reason = (
            "this client may not read the ACL above it whole, or could not use it, and the server cannot pass it on"
        )
        super().__init__(f"{path}: {reason}; {advice}")
