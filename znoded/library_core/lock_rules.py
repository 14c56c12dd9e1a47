"""The decisions about locks that the recipes and the HTTP API's client share. `tenure.py` decides a lease's state."""

from __future__ import annotations

#: How long a call waits for the cluster's answer once its timeout is over or its lease is lost.
ANSWER_S = 1.0
#: How long the cluster may take for each answer to an acquire that only tries, with a timeout of 0.
TRY_S = 2.0


def limit_s(timeout_s: float) -> float:
    """Return how long a call with this timeout may wait for the cluster. A timeout of 0 allows for one try."""
    return timeout_s or TRY_S


def release_shows_loss(*, was_safe: bool, is_repeated: bool, has_session_ended: bool) -> bool:
    """Return whether a release that did not find its lock shows that the holder had lost it unnoticed.

    An earlier try of a repeated release may itself have freed the lock. Then only the end of a session that was not
    safe at the release shows a loss.
    """
    return not is_repeated or (has_session_ended and not was_safe)
