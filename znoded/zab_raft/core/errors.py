"""Exceptions of the Raft core: `Refused` for a rejected call, and `CoreFailure` for a fatal error."""

from __future__ import annotations

from enum import Enum


class Reason(Enum):
    """Why the core refused a call. Except after BAD_CHANGE, a retry may succeed later or at another member."""

    NOT_LEADER = "this member is not the leader"
    NO_LEADER = "no leader is known"
    TRANSFERRING = "a leadership transfer is in progress"
    TAIL_FULL = "too many uncommitted proposals"
    READS_FULL = "too many reads are waiting for confirmation"
    CHANGE_PENDING = "the previous configuration change is not applied yet"
    NO_COMMIT_IN_TERM = "no entry of this term is committed yet"
    BAD_CHANGE = "invalid configuration change"
    BAD_TARGET = "leadership cannot be transferred to that member"


class Refused(Exception):
    """The core rejected a call and changed nothing. `reason` shows whether to retry; the message is for operators."""

    def __init__(self, reason: Reason, detail: str = "") -> None:
        super().__init__(f"{reason.value}: {detail}" if detail else reason.value)
        self.reason = reason


class CoreFailure(Exception):
    """A fatal error in the Raft core: the member stops serving and the process exits."""


class InvariantBroken(CoreFailure):
    """A Raft invariant was violated, because of damaged storage or a bug in this or another member."""


class LostTail(CoreFailure):
    """This member has lost log entries that it had acknowledged to the leader.

    Its votes and acknowledgements may have relied on those entries. So it must not catch up under its raft id: it has
    to rejoin under a new one.
    """
