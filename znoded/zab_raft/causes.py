"""The codes with which a peer says why it refuses a connection or a join request."""

from __future__ import annotations

from enum import IntEnum

#: The status text of a running peer whose handshake either side refuses. That peer may still be part of a quorum.
HANDSHAKE_FAILS = "it answers, but the handshake fails"


class Cause(IntEnum):
    """A reason for a refusal that the refused peer acts on. The numbers are sent, so they must not change."""

    #: The hello has another format than the acceptor's. The dialler may send one more on the same connection.
    FORMAT = 1
    #: One of the two peers is in no cluster.
    NOT_JOINED_YET = 2
    #: The leader has yet to bind the joining member's raft id to its data directory.
    NOT_RECORDED_YET = 3
    #: The member was removed, and added again under a new raft id.
    ADDED_AGAIN = 4
    REMOVED = 5
    #: Another process is connected under the member's raft id.
    HELD = 6
    #: Like `HELD`, and the refused process is not at the member's address.
    HELD_ELSEWHERE = 7
    #: The member whose place an empty process asks for is still running.
    STILL_ANSWERS = 8
    #: The cluster has a single member, and no client has written to it.
    UNUSED = 9


class Reason(str):
    """The text of a refusal, which is for people, together with its `cause`, which is for code."""

    cause: Cause | None

    def __new__(cls, text: str, cause: Cause | None = None) -> Reason:
        reason = super().__new__(cls, text)
        reason.cause = cause
        return reason


def cause_of(reason: str) -> Cause | None:
    """Return the cause of a refusal. A plain string has none."""
    return reason.cause if isinstance(reason, Reason) else None


def encode_reason(reason: str) -> bytes:
    return bytes([cause_of(reason) or 0]) + reason.encode()


def decode_reason(payload: bytes) -> Reason:
    """Decode a refusal. A code of a later release counts as no cause."""
    cause = next((each for each in Cause if bytes([each]) == payload[:1]), None)
    return Reason(payload[1:].decode(errors="replace"), cause)
