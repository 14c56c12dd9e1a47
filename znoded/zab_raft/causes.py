"""Phrases by which code recognises why a peer refused a connection, or why a member marked its data for repair.

Released versions send, store and match these phrases, so they must not change.
"""

from __future__ import annotations

from enum import StrEnum

#: The status text of a running peer whose handshake either side refuses. That peer may still be part of a quorum.
HANDSHAKE_FAILS = "it answers, but the handshake fails"


class Cause(StrEnum):
    """Why a peer refused a connection, or a member's data needs repair. Each value is a substring of the error text."""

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
        """Return the known cause that a peer's refusal or a repair's reason mentions, or None if it has none."""
        return next((cause for cause in cls if cause in message), None)
