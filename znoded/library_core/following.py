"""Decides when a follower reads again, whether its copy is current, and what kind of failure it has met.

A follower keeps something in step with the tree: a configuration, a list of instances, a registration, or the leader of
an election. The recipes and the HTTP API client both use this. They only send the requests, and wait.
"""

from __future__ import annotations

import math
import random

from znoded.common.backoff import Backoff

#: The mean time between two verifications of a copy. They are needed since an ACL can swallow a watch's event.
VERIFY_S = 60.0
#: The delay before a failed read is retried. A timer is needed, since the cause may end without a watch event.
RETRY_S = 2.0
#: How long the client may be disconnected before `error` reports an outage. Longer than a failover.
OUTAGE_S = 5.0
#: How long a start that timed out or was cancelled waits for its cleanup, which then goes on in the background.
ABORT_TIMEOUT_S = 0.25
#: The first and the longest time between the beginnings of two failed reads, if changes keep coming.
FIRST_PAUSE_S, MAX_PAUSE_S = 0.01, 1.0
#: The pause after a good read, for each znode of the copy. Changes in it share the next read.
PAUSE_PER_ZNODE_S = 0.0001

#: The `code` of the HTTP client's errors, and of Kazoo's for a denied request, a wrong login and a missing one.
_REFUSALS = ("no_auth", "auth_failed", "wrong_host", "handshake_refused", -102, -115, -124)
#: The same for what a retry may cure. Kazoo's are a lost connection or session, a read-only server, and a lost race.
_TRANSIENT = (
    *("session_expired", "outcome_unknown", "rate_limited", "tenant_moving", "compacted"),
    *(-4, -112, -119, -110, -103),
)


class ConfigUnavailable(Exception):
    """A CachedConfig or a Discovery has no value, or cannot read a new one."""


class Refused(ConfigUnavailable):
    """A refusal that the library has found itself, such as a znode that a listing shows as unreadable."""


def is_refusal(error: Exception) -> bool:
    """Return whether waiting cannot cure the error of a read: it is about a login, TLS, an ACL or a chroot.

    The recipes raise ConnectionError only for a refused TLS handshake; an outage has errors of their own.
    """
    return isinstance(error, Refused | ConnectionError) or getattr(error, "code", None) in _REFUSALS


def is_transient(error: Exception) -> bool:
    """Return whether a request's error says nothing about the next try, as a lost session does."""
    return getattr(error, "code", None) in _TRANSIENT


def denied(path: str) -> str:
    """Return the message for a znode that the client may not read."""
    return f"the ACL of {path} does not let this client read it"


def verify_in_s() -> float:
    """Return the time until the next verification, with jitter."""
    return VERIFY_S * random.uniform(0.75, 1.25)


class ReadSchedule:
    """Times the reads of one follower. Call `begin` before each, then `succeeded` or `failed`, and then `end`."""

    def __init__(self) -> None:
        #: Whether the last read succeeded, and no read of a change has begun since. A verification does not clear it.
        self.is_read = False
        self._has_succeeded = self._is_finished = False
        self._began_s = self._pause_s = 0.0
        self._verify_at_s = -math.inf
        self._backoff = Backoff(FIRST_PAUSE_S, MAX_PAUSE_S)
        self._refusal = ""

    def begin(self, now_s: float, is_reconnected: bool) -> bool:
        """Note that a read begins. Return whether it must verify the whole copy, and not only read the changes."""
        verifies = is_reconnected or not self._has_succeeded or now_s >= self._verify_at_s
        if verifies:
            self._verify_at_s = now_s + verify_in_s()
        self._began_s, self._has_succeeded, self._is_finished = now_s, False, False
        return verifies

    def succeeded(self, znodes: int = 0, is_finished: bool = True) -> None:
        """Note a good read of a copy of so many `znodes`. Unless `is_finished`, another follows as after a failure."""
        self.is_read = self._has_succeeded = True
        self._is_finished = is_finished
        self._pause_s = znodes * PAUSE_PER_ZNODE_S

    def failed(self, error: Exception) -> None:
        """Note why a read failed. Another refusal than the last is progress, since that one has been lifted."""
        if is_refusal(error) and str(error) != self._refusal:
            self._refusal = str(error)
            self._backoff.reset()

    def end(self, now_s: float) -> tuple[float, float]:
        """Note the end of a read. Return the pause before the next, and how long to wait for a change after it."""
        took_s, self.is_read = now_s - self._began_s, self._has_succeeded
        if self._has_succeeded or took_s > MAX_PAUSE_S:
            self._backoff.reset()
        pause_s = self._pause_s if self._has_succeeded else max(0.0, self._backoff.next() - took_s)
        return pause_s, max(0.0, (self._verify_at_s - now_s if self._is_finished else RETRY_S) - pause_s)
