"""Decides whether a member without a cluster bootstraps a new one, joins an existing one or waits. Pure.

Such an *unjoined* member polls all other configured members, in rounds. If one of them is in a cluster and admits it,
it joins. But if another member refuses it the same raft id, it waits: that member may be the only one to know that the
id belongs to a lost disk. Refusals are ignored if the cluster has recorded this data directory for the id.

The lowest-numbered voter bootstraps a cluster when all voters respond, are unjoined and agree on the set of voters. A
majority is not enough: members that lost their disks are unjoined too, and the unreachable one may be all that is left
of a cluster. Two members agree if their member lists are equal, or if their voters' addresses lead to the same
machines, as identified by data directory id. The rest of the membership comes from the member that bootstraps.

An unjoined member that knows of a cluster blocks a bootstrap, so wiping members one by one never starts a second one.

A *seed* is initial data from a backup, an import or a standalone server. A member with a seed is unjoined too, so it
cannot split a running cluster. If there are seeds, the member with the newest one bootstraps the cluster. Zxids are
comparable only within one history; between seeds of different histories, the operator has to choose. An *unused* seed,
to which no client has written, is discarded in favour of any other seed or an existing cluster.

A member that the installer set up earlier, and that finds no data, may have lost it and so blocks a bootstrap. It stops
blocking when another member reports a seed with data, or a voter forwards the operator's request for an empty tree. It
then answers polls like a new member.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from enum import IntEnum
from hashlib import sha256
from struct import Struct
from types import MappingProxyType
from typing import NamedTuple

from znoded.zab_raft.peers.identity import NO_CLUSTER

HISTORY_BYTES = 16
#: The history id of a seed that no client wrote to. Such a seed ranks below any seed with data.
UNUSED = bytes(HISTORY_BYTES)
NO_INCARNATIONS: Mapping[int, bytes] = MappingProxyType({})
_VOTER = Struct(">I")


class SeedMark(NamedTuple):
    """Identifies the initial data (*seed*) from which a member could start a cluster: its origin and its last zxid.

    `history` is an id of the origin. Two seeds share it if they are states of one cluster with no restore in between.
    """

    history: bytes
    zxid: int

    def is_within(self, other: SeedMark) -> bool:
        """Return whether the seed (initial data) `other` contains every write of this seed."""
        return self.history == other.history and self.zxid <= other.zxid


class Table(NamedTuple):
    """All that a member without a cluster knows when it decides whether to bootstrap one, join one or wait.

    - `digest`: a hash of the configured member list.
    - `voters`: the member numbers of the voters.
    - `addresses`: member number -> "host:port" for all members, including this one.
    - `seed`: the origin and last zxid of this member's seed (initial data), if it has one.
    - `was_standalone`: the seed is a directory that a standalone server ran on.
    - `was_member`: the directory has been in a cluster, or in contact with one.
    - `migrates`: `[migrate]` is set. All must agree on it, since the first leader decides whether to follow ZooKeeper.
    - `given_up`: the id of a cluster that was replaced by a recovery, and must not be joined.
    - `reached`: member number -> data directory id, for this member and those that answered its latest poll.
    - `obstacle`: the error text if there is data just above or below the data directory. It blocks only a bootstrap.
    - `is_seed_empty`: no client ever wrote to the seed, so discarding it to join a cluster loses nothing.
    - `has_old_files`: the member is rejoining, and still has the files of its earlier raft id.
    - `may_have_lost_data`: the installer set the member up, and this is not its first start.
    - `sees_data`: another member reported a seed with data in the latest poll.
    - `requests_empty`: the operator asked this member to bootstrap an empty tree.
    """

    digest: bytes
    voters: frozenset[int]
    addresses: Mapping[int, str]
    seed: SeedMark | None = None
    was_standalone: bool = False
    was_member: bool = False
    migrates: bool = False
    given_up: bytes = NO_CLUSTER
    reached: Mapping[int, bytes] = NO_INCARNATIONS
    obstacle: str = ""
    is_seed_empty: bool = False
    has_old_files: bool = False
    may_have_lost_data: bool = False
    sees_data: bool = False
    requests_empty: bool = False

    @property
    def has_data(self) -> bool:
        return self.seed is not None and self.seed.history != UNUSED

    @property
    def response(self) -> Empty | Seeded | Blocked:
        """What this member, which has no cluster yet, answers when polled: `Seeded` offers initial data."""
        if self.was_member:
            return Blocked.WAS_MEMBER
        if self.obstacle:
            return Blocked.HAS_NEIGHBOUR
        if self.may_have_lost_data and not (self.seed or self.sees_data or self.migrates):
            return Blocked.MAY_HAVE_LOST_DATA
        digest = sha256(self.digest + b"migrate").digest() if self.migrates else self.digest
        if self.seed is None:
            return Empty(digest, self._voters_digest)
        was_standalone = self.was_standalone and self.has_data
        return Seeded(digest, self.seed.zxid, self.seed.history, was_standalone, self._voters_digest)

    @property
    def _voters_digest(self) -> bytes:
        """A hash of each voter's member number and data directory id; empty until all have answered a poll."""
        if not self.voters <= self.reached.keys():
            return b""
        voters = b"".join(_VOTER.pack(number) + self.reached[number] for number in sorted(self.voters))
        return sha256(bytes([self.migrates]) + voters).digest()

    def agrees_with(self, response: Response) -> bool:
        """Return whether the responder's configuration matches this member's, so that both can bootstrap together."""
        own = self.response
        if isinstance(own, Blocked):
            return response is own
        return isinstance(response, Empty | Seeded) and (
            response.digest == own.digest or response.voters == own.voters != b""
        )

    @property
    def request(self) -> JoinRequest:
        if self.seed and self.has_data and not self.is_seed_empty:
            return JoinRequest(self.seed)
        return JoinRequest(wants_empty=self.requests_empty and not self.was_member)

    def after_request(self, number: int, request: JoinRequest) -> Table:
        """Return a copy of this bootstrap state that accounts for a join request from member `number`.

        A member that may have lost its data blocks a bootstrap, until a voter asks for a cluster without data.
        """
        is_request = number in self.voters and request.wants_empty
        return self._replace(may_have_lost_data=False) if is_request else self

    def after_round(self, reached: Mapping[int, bytes], responses: Iterable[Response]) -> Table:
        """Return a copy that records a poll of the other members: who answered (`reached`), and if any has data."""
        sees_data = any(isinstance(response, Seeded) and response.has_data for response in responses)
        return self._replace(reached=reached, sees_data=sees_data)


class JoinRequest(NamedTuple):
    """A poll by a member without a cluster. It has a `seed` with clients' writes, or else it may want an empty tree."""

    seed: SeedMark | None = None
    wants_empty: bool = False


class Empty(NamedTuple):
    """A join response: the responder has neither a cluster nor a seed (initial data).

    `digest` is a hash of its member list. `voters` is a hash of its voters' numbers and data directory ids.
    """

    digest: bytes
    voters: bytes = b""


class Seeded(NamedTuple):
    """A join response: the responder has no cluster, but has initial data (a seed) that ends at `zxid`.

    `digest` and `voters` are hashes of its member list and its voters. `history` identifies the data's origin, and
    `was_standalone` says that a standalone server left it.
    """

    digest: bytes
    zxid: int
    history: bytes
    was_standalone: bool = False
    voters: bytes = b""

    @property
    def has_data(self) -> bool:
        return self.history != UNUSED


class Blocked(IntEnum):
    """A join response: the responder has no cluster, and a reason why none may be bootstrapped."""

    WAS_MEMBER = 1
    HAS_NEIGHBOUR = 2
    MAY_HAVE_LOST_DATA = 3


class Welcome(NamedTuple):
    """A join response that admits the requester to the cluster `cell` under `raft_id`.

    `membership` is the cluster's initial membership, encoded. If `is_initial`, the requester is one of those members
    and starts from the snapshot at index 0; otherwise it starts with an empty configuration. `members` maps current
    raft ids to (member number, "host:port"). `bindings` maps raft ids, including the requester's, to incarnations (data
    directory ids); it is empty below feature level 4.
    """

    cell: bytes
    raft_id: int
    is_initial: bool
    membership: bytes
    members: Mapping[int, tuple[int, str]]
    bindings: Mapping[int, bytes] = NO_INCARNATIONS


class Denied(NamedTuple):
    """A join response that rejects the requester. `reason` tells the operator what to do.

    `raft_id` is the requester's id in the responder's membership, or 0 if it is not listed there.
    """

    raft_id: int
    reason: str


Response = Empty | Seeded | Blocked | Welcome | Denied


class Bootstrap(NamedTuple):
    """The decision to bootstrap a new cluster from the configured members.

    The caller generates the cluster id, stores it durably and calls `Peers.adopt`. `incarnations` maps member numbers
    to data directory ids, for this member and all that answered its join requests.
    """

    incarnations: Mapping[int, bytes] = NO_INCARNATIONS
    #: The highest zxid of any unused seed. Clients may have seen it, so a cluster started from a seed begins above it.
    unused_zxid: int = 0


class Join(NamedTuple):
    """The decision to join an existing cluster, under the raft id in `welcome`."""

    welcome: Welcome


class Wait(NamedTuple):
    """The decision to poll again, because this member can neither bootstrap nor join yet."""

    why: str


Decision = Bootstrap | Join | Wait

EMPTY_THE_OTHERS = (
    "empty the other data directories (keep myid and version-2; with a log.dir or dataLogDir, remove the folder znoded "
    "there too)"
)
_WITH_THE_INSTALLER = (
    ". Or stop all members and move their data directories away; then use `-e restore=BACKUP` or "
    "`install.sh --restore BACKUP`, or for an empty tree `-e bootstrap=true` or `install.sh --bootstrap`"
)
_CLUSTER_EXISTS = (
    ". The data in this member's directory does not replace that of an existing cluster; to start a cluster from it, "
    f"stop all members and {EMPTY_THE_OTHERS}"
)


def decide(own_number: int, table: Table, responses: Mapping[int, Response], callers: Iterable[int] = ()) -> Decision:
    """Decide whether to bootstrap, join or wait, from one round's responses by member number.

    `callers` are the numbers of the members of a running cluster that have dialled this member.
    """
    welcomes = [response for response in responses.values() if isinstance(response, Welcome)]
    if len({welcome.cell for welcome in welcomes}) > 1:
        return Wait(f"the members belong to different clusters: {_describe_clusters(responses)}")
    # If this member was removed and added again, up-to-date responders know its highest raft id. A welcome under an
    # initial id may come from a responder that is far behind and has missed the removal, so any denial overrides it.
    welcome = max(welcomes, key=lambda welcome: welcome.raft_id, default=None)
    if welcome and welcome.bindings:
        return Join(welcome)  # the id is bound to this directory; a member that denies it is only lagging
    for number, response in sorted(responses.items()):
        if not isinstance(response, Denied):
            continue
        if welcome is None or welcome.is_initial or response.raft_id >= welcome.raft_id:
            hint = _CLUSTER_EXISTS if table.has_data and not table.was_member else ""
            return Wait(f"member {number} says: {response.reason}{hint}")
    if welcome:
        return Join(welcome)
    if unlisted := set(callers) - table.addresses.keys():
        return Wait(
            f"a running cluster has this member's number and address, and this member's configuration does not list "
            f"{_members(unlisted)} of it, which did not answer: add its members to cluster.members"
        )
    return _decide_bootstrap(own_number, table, responses)


def _decide_bootstrap(own_number: int, table: Table, responses: Mapping[int, Response]) -> Decision:
    """Decide whether this member bootstraps a cluster now, given that no existing cluster has responded."""
    everybody = {**responses, own_number: table.response}
    if former := [number for number, response in everybody.items() if response is Blocked.WAS_MEMBER]:
        return Wait(
            f"a cluster was known to {_members(former)}, so no new one is bootstrapped: start a member that has its "
            "data. If none starts, stop all members: `znoded recover DATA_DIR` shows what each has left, and "
            "`znoded restore BACKUP --data-dir DATA_DIR --replace` at each restores a backup"
            + (_WITH_THE_INSTALLER if table.may_have_lost_data or table.requests_empty else "")
        )
    missing = table.voters - responses.keys() - {own_number}
    # `Bootstrap` makes the startup fail with the obstacle. A learner waits, or the voters would bootstrap without it.
    if table.obstacle:
        return Wait(table.obstacle) if missing or own_number not in table.voters else Bootstrap()
    if others := [number for number, response in responses.items() if response is Blocked.HAS_NEIGHBOUR]:
        return Wait(f"there is data directly above or below the data directory of {_members(others)}: see its log")
    opposite = table._replace(migrates=not table.migrates)
    if others := [number for number, response in responses.items() if opposite.agrees_with(response)]:
        if table.migrates:
            return Wait(
                f"[migrate] is in the configuration of member {own_number} and not in that of {_members(others)}, "
                "which would start an empty cluster beside ZooKeeper: give it to all members, and restart those that "
                "lacked it"
            )
        return Wait(
            f"[migrate] is in the configuration of {_members(others)} and not in that of member {own_number}, which "
            "would start an empty cluster beside ZooKeeper: give it to all members, and restart those that lacked it"
        )
    silent = Wait(f"{_members(missing)} did not answer: bootstrap needs every voter to be reachable")
    if objectors := [number for number, response in everybody.items() if response is Blocked.MAY_HAVE_LOST_DATA]:
        return Wait(_why_objected(own_number, table, objectors) + (f". Also, {silent.why}" if missing else ""))
    if others := [number for number, response in responses.items() if not table.agrees_with(response)]:
        why = silent.why if missing else "all must list the same voters, and reach them"
        return Wait(f"cluster.members in the configuration of {_members(others)} differs from this member's; {why}")
    seeds = {number: response for number, response in everybody.items() if isinstance(response, Seeded)}
    unused_zxid = max((seed.zxid for seed in seeds.values() if not seed.has_data), default=0)
    seeds = {number: seed for number, seed in seeds.items() if seed.has_data or number in table.voters}
    if _have_diverged(seeds.values()):
        return Wait(
            f"the data of {_members(seeds)} is from different clusters, or from copies that ran separately, so the "
            "newest is not known: empty the data directories whose data is not to be used"
        )
    bootstrapper = _bootstrapper(table.voters, seeds)
    if bootstrapper not in table.voters:
        return Wait(f"the newest seed is at member {bootstrapper}, which does not vote: put it at a voter")
    if own_number != bootstrapper:
        return Wait(f"member {bootstrapper} has not bootstrapped the cluster yet")
    return silent if missing else Bootstrap(unused_zxid=unused_zxid)


def _why_objected(own_number: int, table: Table, objectors: Iterable[int]) -> str:
    if table.has_data or table.sees_data or (table.requests_empty and own_number in table.voters):
        return f"the seed or the request for an empty tree has not reached {_members(objectors)} yet"
    return (
        f"there is no data at {_members(objectors)}, installed earlier, so no empty cluster is bootstrapped: start a "
        "member that has the data, or mount its volume. If the data is lost, restore a backup with `-e restore=BACKUP` "
        "for the playbook or `install.sh --restore BACKUP` at a voter; or start with an empty tree, where fencing "
        "tokens start over, with `-e bootstrap=true` or `install.sh --bootstrap` at a voter"
    )


def _have_diverged(seeds: Collection[Seeded]) -> bool:
    """Return whether the members' seeds (initial data) may hold conflicting writes, making their zxids incomparable.

    That is so if they come from different clusters (`history`). It is also so if two standalone servers stopped at
    different zxids: they may have run on copies of one directory, and accepted different writes.
    """
    histories = {seed.history for seed in seeds if seed.has_data}
    return len(histories) > 1 or len({seed.zxid for seed in seeds if seed.was_standalone}) > 1


def _bootstrapper(voters: frozenset[int], seeds: Mapping[int, Seeded]) -> int:
    """Return the member that should bootstrap: the one with the newest seed (initial data).

    On a tie, or if there are no seeds, it is the lowest-numbered voter.
    """
    ranks = {number: (seed.has_data, seed.zxid, number in voters, -number) for number, seed in seeds.items()}
    return max(ranks, key=ranks.__getitem__, default=min(voters))


def _describe_clusters(responses: Mapping[int, Response]) -> str:
    return ", ".join(
        f"member {number} belongs to {response.cell.hex()}"
        for number, response in sorted(responses.items())
        if isinstance(response, Welcome)
    )


def _members(numbers: Iterable[int]) -> str:
    return ", ".join(f"member {number}" for number in sorted(numbers))
