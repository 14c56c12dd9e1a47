"""Decides on the client whether a lock is safe, in doubt (jeopardy) or lost. No I/O: the time is passed in.

The server expires a session after one session timeout without contact, and another client may then take its lock. The
holder knows only which requests were answered, so it counts from the send time of the last answered request. Until that
time plus the timeout, nobody else can have the lock. After that the lock may still be held, since a cluster expires no
session while it is down. So a holder that pauses its work can keep waiting for a response, for up to a grace period.
"""

from __future__ import annotations

from enum import Enum

#: The fraction of the session timeout without a confirmation after which jeopardy begins, even while connected.
JEOPARDY_FRACTION = 1 / 2
#: The default grace period.
GRACE_S = 45.0


class Standing(Enum):
    """The state of a lock or session as its holder sees it: safe, in jeopardy or lost."""

    #: The lock is held.
    SAFE = "safe"
    #: The lock is unconfirmed and the grace period is running, so the holder should pause. SAFE or LOST follows.
    JEOPARDY = "jeopardy"
    #: The lock is not held any more. This is final.
    LOST = "lost"


class Tenure:
    """Tracks whether a client's hold on a lock (its lease) is safe, in doubt or lost. Times are seconds on one clock.

    It is lost after `grace_s` in doubt or, without `survive_outage`, as soon as its session may have expired.
    """

    def __init__(
        self, confirmed_s: float, session_timeout_s: float, grace_s: float, survive_outage: bool = False
    ) -> None:
        self._survive_outage = survive_outage
        self._confirmed_s = confirmed_s
        #: The session timeout that applied to the last answered request.
        self.session_timeout_s = session_timeout_s
        self._granted_s = session_timeout_s
        #: How long the client waits for an unresponsive cluster before it counts the lock as lost.
        self.grace_s = grace_s
        self._contact_lost_s: float | None = None
        self._has_ended = False

    @property
    def certain_until_s(self) -> float:
        """The time until which the lock is surely held: until the session could expire, or the client stops waiting."""
        return min(self._confirmed_s + self.session_timeout_s, self._grace_ends_s)

    @property
    def ends_s(self) -> float:
        """The time at which the lease is lost unless the server confirms it first."""
        return self._grace_ends_s if self._survive_outage else self.certain_until_s

    def standing(self, now_s: float) -> Standing:
        """Return the lease's state at `now_s`. LOST is final."""
        if self._has_ended or now_s >= self.ends_s:
            self._has_ended = True
            return Standing.LOST
        is_silent = now_s >= self._silent_s
        return Standing.JEOPARDY if self._contact_lost_s is not None or is_silent else Standing.SAFE

    def changes_in_s(self, now_s: float) -> float:
        """Return the seconds until the lock will count as in doubt or as lost, if the server stays silent."""
        next_s = self.ends_s if now_s >= self._silent_s else min(self._silent_s, self.ends_s)
        return max(0.0, next_s - now_s)

    def contact_lost(self, now_s: float) -> None:
        """Record that the connection broke, so that the lock is in doubt until the server confirms it."""
        if self._contact_lost_s is None:
            self._contact_lost_s = now_s

    def confirm(self, sent_s: float, now_s: float) -> None:
        """Record that the reply to a request sent at `sent_s` showed the lock as held. Ignored once it is lost."""
        if self.standing(now_s) is Standing.LOST:
            return
        self._confirmed_s = max(self._confirmed_s, sent_s)
        self.session_timeout_s = self._granted_s
        if self._contact_lost_s is not None and sent_s >= self._contact_lost_s:
            self._contact_lost_s = None

    def confirm_session(self, sent_s: float, now_s: float) -> None:
        """Record that a request sent at `sent_s` proved the session alive, but not that the lock's znodes still exist.

        A lock that is in doubt stays in doubt, but the wait after which it counts as lost starts again.
        """
        if self.standing(now_s) is Standing.JEOPARDY:
            self._contact_lost_s = self._jeopardy_s
            self._confirmed_s = max(self._confirmed_s, sent_s)
            self.session_timeout_s = self._granted_s

    def set_timeout(self, session_timeout_s: float) -> None:
        """Record a renegotiated session timeout. It takes effect with the server's next confirmation."""
        self._granted_s = session_timeout_s

    def end(self) -> None:
        """Mark the lock as lost for good, because it was released or is known to be gone."""
        self._has_ended = True

    @property
    def _grace_ends_s(self) -> float:
        return max(self._jeopardy_s, self._confirmed_s) + self.grace_s

    @property
    def _jeopardy_s(self) -> float:
        return self._silent_s if self._contact_lost_s is None else min(self._silent_s, self._contact_lost_s)

    @property
    def _silent_s(self) -> float:
        return self._confirmed_s + self.session_timeout_s * JEOPARDY_FRACTION
