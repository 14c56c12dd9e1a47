"""The recipes' own exceptions. Kazoo's exceptions pass through unchanged."""

from __future__ import annotations


class AcquireTimeout(Exception):
    """The lock was not acquired within the timeout."""


class AcquireCancelled(Exception):
    """The wait for the lock was aborted by `cancel` or `close`."""


class LeaseLost(Exception):
    """The lock is not held any more, so its former holder must stop its work and not use its fencing token."""


class SessionTimeoutUnknown(Exception):
    """The server does not report the negotiated session timeout, without which a lease's expiry cannot be computed."""


class ConfigUnavailable(Exception):
    """A CachedConfig has no value, or cannot read a new one."""
