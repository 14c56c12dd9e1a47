"""What the contenders report, and the checks of it."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple


class Event(NamedTuple):
    """Something that held at a moment between two readings of the machine's monotonic clock.

    `what` is a standing, `frozen`, or the outcome of a write, such as `tree accepted` or `database refused`.
    """

    what: str
    token: int
    began_s: float
    ended_s: float


def check_one_leader(events: Sequence[Event]) -> None:
    """Fail if a leader was safe, or wrote to the tree, after a later one was elected."""
    for token in {event.token for event in events}:
        elected_s = min(event.ended_s for event in events if event.token == token)
        for event in events:
            if event.what in ("safe", "tree accepted") and event.token < token:
                assert event.began_s < elected_s, f"two leaders: {event} after token {token} was elected"


def check_writes(events: Sequence[Event], store: str, tokens: Sequence[int]) -> None:
    """Fail if a store has a stale write, or lacks an acknowledged one. `tokens` are those of its writes, in order."""
    for earlier, later in pairwise(tokens):
        assert earlier <= later, f"the {store} accepted the stale token {later} after {earlier}"
    acknowledged = [event.token for event in events if event.what == f"{store} accepted"]
    for token in set(acknowledged):
        assert tokens.count(token) >= acknowledged.count(token), f"the {store} lost a write with token {token}"
