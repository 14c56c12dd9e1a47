"""Majorities of one set of voters and of both halves of a joint configuration, and the tally of an election's votes."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from znoded.zab_raft.core.configuration import Configuration


class Tally:
    """The answers so far. The first answer of a member counts; who is no voter does not.

    A pre-vote keeps the `election` that timed out before it: a vote from a slow disk can still win that one.
    """

    def __init__(self, pre_vote: bool, election: Tally | None = None) -> None:
        self.pre_vote = pre_vote
        self.election: Tally | None = election
        self._votes: dict[int, bool] = {}

    def record(self, voter: int, granted: bool) -> None:
        self._votes.setdefault(voter, granted)

    def result(self, configuration: Configuration) -> VoteResult:
        return joint_vote(configuration.voters, configuration.outgoing, self._votes)


#: What an empty half agrees to: it never holds the other one up.
EVERYTHING = 1 << 62


class VoteResult(Enum):
    PENDING = "pending"
    LOST = "lost"
    WON = "won"


def committed(voters: Collection[int], acknowledged: Mapping[int, int]) -> int:
    """The greatest number that a majority of the voters has acknowledged; who is missing has acknowledged 0."""
    if not voters:
        return EVERYTHING
    ranked = sorted([acknowledged.get(voter, 0) for voter in voters])
    return ranked[(len(ranked) - 1) // 2]


def joint_committed(voters: Collection[int], outgoing: Collection[int], acknowledged: Mapping[int, int]) -> int:
    """The greatest number that a majority of each half has acknowledged."""
    number = committed(voters, acknowledged)
    return min(number, committed(outgoing, acknowledged)) if outgoing else number


def vote(voters: Collection[int], votes: Mapping[int, bool]) -> VoteResult:
    """Whether a majority of the voters said yes, can still do so, or cannot any more."""
    if not voters:
        return VoteResult.WON
    needed = len(voters) // 2 + 1
    answers = [votes[voter] for voter in voters if voter in votes]
    yes = sum(answers)
    if yes >= needed:
        return VoteResult.WON
    missing = len(voters) - len(answers)
    return VoteResult.PENDING if yes + missing >= needed else VoteResult.LOST


def joint_vote(voters: Collection[int], outgoing: Collection[int], votes: Mapping[int, bool]) -> VoteResult:
    """Won if both halves said yes, lost if one cannot any more."""
    results = vote(voters, votes), vote(outgoing, votes)
    if VoteResult.LOST in results:
        return VoteResult.LOST
    return VoteResult.PENDING if VoteResult.PENDING in results else VoteResult.WON
