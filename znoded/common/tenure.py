"""How sure a holder can be of its lock: safe, in jeopardy, lost. No I/O: the time comes in as an argument.

The server ends a session that it has not heard for the session timeout, and then the lock is another's. The holder
knows only what was answered. So it counts from the moment at which it sent the last request that was answered: before
that moment plus the timeout nobody else can have the lock. After it somebody may, but a cluster that was down has
expired no session. So a holder that pauses in jeopardy can wait the whole grace period for the cluster's answer.
"""

from __future__ import annotations

from enum import Enum

#: Silence for this part of the session timeout is jeopardy, even if no connection broke.
SILENCE = 1 / 2
#: The default grace period.
GRACE_S = 45.0


class Standing(Enum):
    """What a holder is told."""

    #: The lock is held.
    SAFE = "safe"
    #: The lock is not confirmed, and the grace period is running: pause. SAFE or LOST follows.
    JEOPARDY = "jeopardy"
    #: The lock is not held any more. This is final.
    LOST = "lost"


class Tenure:
    """The standing of one lease over time. All times are in seconds of one clock.

    Without `survive_outage`, the lease is also lost as soon as its session may have expired.
    """

    def __init__(self, heard_s: float, session_timeout_s: float, grace_s: float, survive_outage: bool = False) -> None:
        self._survive_outage = survive_outage
        self._heard_s = heard_s
        self._session_timeout_s = session_timeout_s
        self._granted_s = session_timeout_s
        self._grace_s = grace_s
        self._contact_lost_s: float | None = None
        self._has_ended = False

    @property
    def session_timeout_s(self) -> float:
        """The timeout under which the last answered request was sent."""
        return self._session_timeout_s

    @property
    def grace_s(self) -> float:
        """How long a jeopardy may last."""
        return self._grace_s

    @property
    def certain_until_s(self) -> float:
        """Until when the lock is held, unless `contact_lost` starts a grace period that ends sooner."""
        return min(self._heard_s + self._session_timeout_s, self._grace_ends_s)

    @property
    def ends_s(self) -> float:
        """When it is lost unless contact is made before."""
        return self._grace_ends_s if self._survive_outage else self.certain_until_s

    def standing(self, now_s: float) -> Standing:
        """What holds now. Once this was LOST it stays so."""
        if self._has_ended or now_s >= self.ends_s:
            self._has_ended = True
            return Standing.LOST
        is_silent = now_s >= self._silent_s
        return Standing.JEOPARDY if self._contact_lost_s is not None or is_silent else Standing.SAFE

    def changes_in_s(self, now_s: float) -> float:
        """How long the standing stays what it is if nothing happens."""
        next_s = self.ends_s if now_s >= self._silent_s else min(self._silent_s, self.ends_s)
        return max(0.0, next_s - now_s)

    def contact_lost(self, now_s: float) -> None:
        """The connection broke."""
        if self._contact_lost_s is None:
            self._contact_lost_s = now_s

    def heard(self, sent_s: float, now_s: float) -> None:
        """A request sent at `sent_s` was answered: the lock was held then. Too late if the lease is lost."""
        if self.standing(now_s) is Standing.LOST:
            return
        self._heard_s = max(self._heard_s, sent_s)
        self._session_timeout_s = self._granted_s
        if self._contact_lost_s is not None and sent_s >= self._contact_lost_s:
            self._contact_lost_s = None

    def session_heard(self, sent_s: float, now_s: float) -> None:
        """As `heard`, but only of the session, not of the lock's znodes. A jeopardy goes on, with a new grace."""
        if self.standing(now_s) is Standing.JEOPARDY:
            self._contact_lost_s = self._jeopardy_s
            self._heard_s = max(self._heard_s, sent_s)
            self._session_timeout_s = self._granted_s

    def granted(self, session_timeout_s: float) -> None:
        """The connection was granted another timeout, which counts from what is answered there on."""
        self._granted_s = session_timeout_s

    def end(self) -> None:
        """The lock was released, or is known to be gone."""
        self._has_ended = True

    @property
    def _grace_ends_s(self) -> float:
        return max(self._jeopardy_s, self._heard_s) + self._grace_s

    @property
    def _jeopardy_s(self) -> float:
        return self._silent_s if self._contact_lost_s is None else min(self._silent_s, self._contact_lost_s)

    @property
    def _silent_s(self) -> float:
        return self._heard_s + self._session_timeout_s * SILENCE
