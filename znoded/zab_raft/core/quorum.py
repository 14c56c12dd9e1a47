"""Quorum arithmetic for commits and elections, in both simple and joint configurations."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from znoded.zab_raft.core.configuration import Configuration


class Tally:
    """The votes received in one election or pre-vote. Only a voter's first response counts.

    When an election times out, the next pre-vote holds on to that election's tally in `election`. A voter with a slow
    disk may still respond, and the candidate can then win the election after all.
    """

    def __init__(self, pre_vote: bool, election: Tally | None = None) -> None:
        self.pre_vote = pre_vote
        self.election: Tally | None = election
        self._votes: dict[int, bool] = {}

    def record(self, voter: int, granted: bool) -> None:
        self._votes.setdefault(voter, granted)

    def result(self, configuration: Configuration) -> VoteResult:
        return joint_vote(configuration.voters, configuration.outgoing, self._votes)


#: The index that an empty voter set counts as having acknowledged, so that it never limits a joint quorum.
MAX_INDEX = 1 << 62


class VoteResult(Enum):
    PENDING = "pending"
    LOST = "lost"
    WON = "won"


def committed(voters: Collection[int], acknowledged: Mapping[int, int]) -> int:
    """Return the highest index that a majority of the voters has acknowledged. A missing voter counts as 0."""
    if not voters:
        return MAX_INDEX
    ranked = sorted([acknowledged.get(voter, 0) for voter in voters])
    return ranked[(len(ranked) - 1) // 2]


def joint_committed(voters: Collection[int], outgoing: Collection[int], acknowledged: Mapping[int, int]) -> int:
    """Return the highest index that majorities of both `voters` and `outgoing` have acknowledged."""
    number = committed(voters, acknowledged)
    return min(number, committed(outgoing, acknowledged)) if outgoing else number


def vote(voters: Collection[int], votes: Mapping[int, bool]) -> VoteResult:
    """Return WON if a majority granted their vote, PENDING if a majority is still possible, and otherwise LOST."""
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
    """Return an election's result under joint consensus: WON if both voter sets are won, LOST if either is lost."""
    results = vote(voters, votes), vote(outgoing, votes)
    if VoteResult.LOST in results:
        return VoteResult.LOST
    return VoteResult.PENDING if VoteResult.PENDING in results else VoteResult.WON
