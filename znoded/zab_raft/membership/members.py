"""A cluster's membership: the member number, addresses and role for each raft id.

Operators and clients know a member by its number, from 0 to 254, which may be reused. A raft id is never reused. The
initial members' ids are their numbers (255 for member 0), and each later id is higher than all before it. So a member
that rejoins after a removal or a lost disk is a new node to the Raft core.

The membership is replicated state. The state machine holds it, and Raft configuration changes update it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import count, pairwise

from znoded.jute.primitives import (
    JuteError,
    Reader,
    encode_int,
    encode_long,
    encode_ustring,
    encode_vector,
)
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.membership.server_lines import BadServers, Member, Role

MAX_NUMBER = 254
#: The initial raft id of member 0, because raft id 0 means "no member".
_INITIAL_ID_OF_ZERO = MAX_NUMBER + 1
_MIN_ENTRY_BYTES = 28


@dataclass(frozen=True, slots=True)
class Membership:
    """The members of a cluster, by raft id. Member numbers and addresses are unique.

    `former` holds the members that the last change removed. They are needed until they leave the Raft configuration.
    """

    members: Mapping[int, Member] = field(default_factory=dict)
    former: Mapping[int, Member] = field(default_factory=dict)

    @classmethod
    def initial(cls, members: Iterable[Member]) -> Membership:
        """Return the membership of a new cluster, with member numbers as raft ids. Raises BadServers."""
        return cls({member.number or _INITIAL_ID_OF_ZERO: member for member in _sorted_unique(members)})

    def after(self, members: Iterable[Member], highest_id: int, anew: Collection[int] = ()) -> Membership:
        """Return the next membership, which consists of `members`. Raises BadServers.

        Existing members keep their raft ids, unless their number is in `anew`. The rest get new ids above `highest_id`,
        the highest ever assigned.
        """
        known = {member.number: raft_id for raft_id, member in self.members.items() if member.number not in anew}
        later_ids = count(highest_id + 1)
        after = {known.get(member.number) or next(later_ids): member for member in _sorted_unique(members)}
        former = {raft_id: member for raft_id, member in self.members.items() if raft_id not in after}
        return Membership(after, former)

    def joined_by(self, joining: Iterable[Member], leaving: Iterable[int], highest_id: int) -> Membership:
        """Return the membership after removing `leaving`, and then adding or updating `joining`. Raises BadServers."""
        gone = set(leaving)
        members = {number: member for number, member in self.by_number.items() if number not in gone}
        members |= {member.number: member for member in joining}
        return self.after(members.values(), highest_id, anew=gone)

    def raft_id(self, number: int) -> int | None:
        """Return the never-reused id by which Raft knows the member `server.<number>`, or None if there is none."""
        return next((raft_id for raft_id, member in self.members.items() if member.number == number), None)

    @property
    def by_number(self) -> dict[int, Member]:
        """The members, keyed by member number."""
        return {member.number: member for member in self.members.values()}

    @property
    def configuration(self) -> Configuration:
        """The initial Raft configuration of a cluster that is bootstrapped with this membership."""
        voters = [raft_id for raft_id, member in self.members.items() if member.role is Role.VOTER]
        return Configuration.of(voters, self.members.keys() - voters)

    @property
    def voters(self) -> frozenset[int]:
        """The raft ids of the members that are meant to vote, even if Raft has them catch up as learners first."""
        return frozenset(raft_id for raft_id, member in self.members.items() if member.role is Role.VOTER)

    @property
    def text(self) -> str:
        """The membership as ZooKeeper's `server.N` lines, sorted by number, without the `version` line."""
        members = sorted(self.members.values(), key=lambda member: member.number)
        return "".join(f"{member.line}\n" for member in members)

    @property
    def addresses(self) -> dict[int, tuple[int, str]]:
        """A map of raft id -> (member number, peer address), including the members that the last change removed."""
        return {raft_id: (member.number, member.peer) for raft_id, member in {**self.former, **self.members}.items()}

    def encode(self) -> bytes:
        """Serialize the membership for checkpoints, snapshots and configuration changes."""
        return _encode_members(self.members) + _encode_members(self.former)

    @classmethod
    def decode(cls, data: bytes) -> Membership:
        """Decode a serialized membership. Raises JuteError if it is malformed."""
        reader = Reader(data)
        membership = cls(_read_members(reader), _read_members(reader))
        if reader.remaining:
            raise JuteError(f"{reader.remaining} bytes behind a membership")
        return membership


def _sorted_unique(members: Iterable[Member]) -> list[Member]:
    """Return the members sorted by number. Raises BadServers for a duplicate number or listen address."""
    ordered = sorted(members, key=lambda member: member.number)
    for before, member in pairwise(ordered):
        if before.number == member.number:
            raise BadServers(f"server.{member.number} is listed twice")
    taken: dict[str, int] = {}
    for member in ordered:
        for address in member.listeners:
            if address in taken:
                raise BadServers(f"{address} is an address of server.{taken[address]} and of server.{member.number}")
            taken[address] = member.number
    return ordered


def _encode_members(members: Mapping[int, Member]) -> bytes:
    return encode_vector(sorted(members.items()), _encode_entry)


def _read_members(reader: Reader) -> dict[int, Member]:
    return dict(reader.vector(_read_entry, _MIN_ENTRY_BYTES) or ())


def _encode_entry(entry: tuple[int, Member]) -> bytes:
    raft_id, member = entry
    return b"".join(
        (
            encode_long(raft_id),
            encode_int(member.number),
            encode_ustring(member.peer.encode()),
            encode_ustring(member.client.encode()),
            encode_int(member.role),
            encode_int(member.election_port),
        )
    )


def _read_entry(reader: Reader) -> tuple[int, Member]:
    raft_id, number = reader.long(), reader.int()
    try:
        peer, client = (reader.ustring() or b"").decode(), (reader.ustring() or b"").decode()
        member = Member(number, peer, client, Role(reader.int()), reader.int())
    except JuteError:
        raise
    except ValueError as error:
        raise JuteError(f"not a member: {error}") from None
    return raft_id, member
