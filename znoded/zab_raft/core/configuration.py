"""The Raft configuration: which members are voters and which are learners."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from znoded.zab_raft.core.errors import InvariantBroken
from znoded.zab_raft.core.quorum import VoteResult, joint_vote

NONE: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class Configuration:
    """The raft ids of a cluster's voters and learners. Empty on a member that has not received its first snapshot.

    During joint consensus, `outgoing` holds the old voters, and a quorum needs a majority of both voter sets.
    `learners_next` are old voters that become learners when joint consensus ends. With `auto_leave`, the leader ends it
    as soon as possible. `highest_id` is the highest id ever assigned: ids are never reused.
    """

    voters: frozenset[int] = NONE
    outgoing: frozenset[int] = NONE
    learners: frozenset[int] = NONE
    learners_next: frozenset[int] = NONE
    auto_leave: bool = False
    highest_id: int = 0

    @classmethod
    def of(cls, voters: Iterable[int], learners: Iterable[int] = ()) -> Configuration:
        """Return the initial configuration of a new cluster."""
        first = frozenset(voters), frozenset(learners)
        configuration = cls(first[0], learners=first[1], highest_id=max(first[0] | first[1], default=0))
        configuration.check()
        return configuration

    @property
    def joint(self) -> bool:
        return bool(self.outgoing)

    @property
    def all_voters(self) -> frozenset[int]:
        """All members that vote, including the outgoing voters of a joint configuration."""
        return self.voters | self.outgoing

    @property
    def members(self) -> frozenset[int]:
        return self.voters | self.outgoing | self.learners

    def is_quorum(self, members: Iterable[int]) -> bool:
        """Return whether `members` include a majority of the voters, and of the outgoing voters if there are any."""
        return joint_vote(self.voters, self.outgoing, dict.fromkeys(members, True)) is VoteResult.WON

    def has_left(self, member: int) -> bool:
        """Return whether this raft id was removed from the cluster, so that its messages must be ignored."""
        return member not in self.voters and member <= self.highest_id and member not in self.members

    def check(self) -> None:
        """Raise InvariantBroken if the configuration is inconsistent."""
        wrong = (
            (self.all_voters & self.learners, "both voter and learner"),
            (self.learners_next - self.outgoing, "to become learners and no outgoing voters"),
            (self.learners_next & self.voters, "to become learners and incoming voters"),
            ({member for member in self.members if not 0 < member <= self.highest_id}, "not ids of this cluster"),
        )
        for members, fault in wrong:
            if members:
                raise InvariantBroken(f"{self}: {sorted(members)} are {fault}")
        if self.auto_leave and not self.joint:
            raise InvariantBroken(f"{self}: nothing to leave")
        if self.members and not self.voters:
            raise InvariantBroken(f"{self}: no voters")

    def __str__(self) -> str:
        parts = [f"voters={_ids(self.voters)}"]
        if self.joint:
            parts.append(f"outgoing={_ids(self.outgoing)}")
        if self.learners:
            parts.append(f"learners={_ids(self.learners)}")
        if self.learners_next:
            parts.append(f"learners_next={_ids(self.learners_next)}")
        if self.auto_leave:
            parts.append("auto_leave")
        return " ".join(parts)


def _ids(members: frozenset[int]) -> str:
    return "(" + " ".join(map(str, sorted(members))) + ")"
