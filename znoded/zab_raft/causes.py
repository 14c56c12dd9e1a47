"""The causes that a member acts on, read from the text of a peer's refusal or of the reason in `DATA/repair`.

Released versions send, store and match these texts, so none may change.
"""

from __future__ import annotations

from enum import StrEnum

#: Said of a member that runs, and refuses this one or is refused. It may be part of a quorum.
HANDSHAKE_FAILS = "it answers, but the handshake fails"


class Cause(StrEnum):
    """Each value is a part of the message."""

    NOT_JOINED_YET = "is not in a cell yet"
    NOT_RECORDED_YET = "the leader has not recorded the data directory of member"
    ADDED_AGAIN = "was removed from the cluster and added again under a new raft id"
    REMOVED = "was removed from the cluster; add it again"
    HELD = "is already connected from another process"
    HELD_ELSEWHERE = "is already connected, and has another address in the membership"
    STILL_ANSWERS = "The member still answers"
    UNUSED = "runs alone and has no data yet"
    GIVEN_UP = "which was given up: `znoded recover`"
    CONFLICT = "conflicts with the leader's at index"

    @classmethod
    def of(cls, message: str) -> Cause | None:
        """The cause that a message names; None if it is only for the log."""
        return next((cause for cause in cls if cause in message), None)
