"""The interfaces that a replica calls: the state machine, and the parts that follow leadership and membership."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from enum import Enum
from typing import NamedTuple, Protocol

from znoded.zab_raft.core.conf_change import ConfChange
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.proxies import Proxies
from znoded.zab_raft.storage.checkpoint import ReadTable
from znoded.zab_raft.storage.checkpointer import CheckpointedMachine
from znoded.zab_raft.storage.directory import Origin
from znoded.zab_raft.storage.increment import Changes


class Refusal(Enum):
    """Why the core does not make a change of the members that was planned."""

    PENDING = "the previous membership change is not finished"
    NO_QUORUM = "too few voters of the new membership are connected and up to date"
    IMPOSSIBLE = "invalid membership change"


class Plan(NamedTuple):
    """A change of the members: for the core, with a command as its context, and the membership that it leads to.

    `has_moved`: members whose addresses change are reached as before, since the change follows their move.
    """

    change: ConfChange
    membership: Membership
    has_moved: bool = False


class Flow(NamedTuple):
    """Under backpressure, commands of one `key` stay in order. One that is no write only waits for those before it."""

    key: bytes
    is_write: bool


class Costs(NamedTuple):
    """Estimates from the machine's present state, which decide when a command runs."""

    #: The bytes that a command brings, touches, records and returns.
    of: Callable[[bytes], int]
    #: The same by its size alone, which takes no time.
    assumed: Callable[[bytes], int]
    #: Whether each of these costs so little that it waits only under backpressure. It has to be quick.
    are_light: Callable[[Sequence[bytes]], bool]


class OfflineMachine(Protocol):
    """A state machine that serves nobody; its other calls are those of `StateMachine` and `MembershipPlanner`."""

    @property
    def membership(self) -> Membership: ...

    @property
    def loose_tables(self) -> Collection[bytes]: ...

    @property
    def zxid(self) -> int:
        """That of the last command applied."""

    @property
    def is_unused(self) -> bool: ...

    @property
    def has_writes(self) -> bool: ...

    @property
    def history(self) -> bytes:
        """The same for two states if and only if their zxids tell which is newer; see `SeedMark`."""

    def bootstrap(self, membership: Membership) -> None: ...

    def load(self, read_table: ReadTable) -> None: ...

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None: ...

    def take_changes(self) -> Changes: ...

    def begin_cluster(self, index: int, membership: Membership, origin: Origin) -> None:
        """Apply the first entry of a new cluster with these members; a standalone one has none."""


class StateMachine(CheckpointedMachine, Protocol):
    """The replicated state. All calls but `read_ahead` come in the reactor's thread.

    `load` may come at any time: a snapshot from the leader took the place of the state, and of what had changed in it
    since the last checkpoint. What was proposed here and not applied may be in it, and comes to be applied once more.

    A change of the members reaches `apply_batch` as the command that is its context, alone. Places in the log that hold
    nothing for the machine reach nobody, so that indexes leave gaps.
    """

    @property
    def level(self) -> int:
        """The feature level as of the last applied command."""

    @property
    def is_unused(self) -> bool:
        """Whether the state began empty, and no client has ever written to it. A session is no write."""

    @property
    def has_writes(self) -> bool:
        """Whether a client has ever written to the state, also before a restore or an import."""

    def digest_input(self) -> tuple[Changes, bytes]:
        """The tables that all members have in common, each with a copy of its unstored changes; and all other state."""

    def read_ahead(self, read_table: ReadTable) -> ReadTable:
        """Read what takes long to read of the tables that are to be loaded next, and give those that `load` gets then.

        Called while the member runs, in another thread, and while the old state is in use. Nothing is applied in the
        meantime.
        """

    def work_ahead(self) -> None:
        """There is a moment to spare: do now what would otherwise delay `apply_batch`."""

    def offline(self) -> OfflineMachine:
        """A new, empty machine of the same kind, in which a seed is prepared."""


class LeaderListener(Protocol):
    """Is told who leads, and makes the commands that only a leader makes."""

    @property
    def stamp_bytes(self) -> int:
        """How many bytes at the start of a command `stamped` may change."""

    def lead(self, term: int) -> list[bytes]:
        """This member leads now, and everything of earlier terms is applied: the commands to propose first."""

    def probe(self) -> bytes:
        """A command that changes nothing."""

    def new_term(self) -> bytes:
        """At the leader: the command that puts the replica's required feature level in force."""

    def stamped(self, commands: Sequence[bytes]) -> Sequence[bytes]:
        """At the leader: commands that another member forwarded, with this member's time in them."""

    def count_clients(self, commands: list[bytes]) -> int:
        """At the leader: how many different clients these come from. Only the timing of batches depends on it."""

    def leader_changed(self, leader: int, term: int) -> None:
        """The member with this number leads; 0: none is known."""

    def leader_reached(self) -> None:
        """There is a way to the leader again: what it was sent last may be lost."""


class MembershipPlanner(Protocol):
    """Knows the members that the state names, and turns a client's command into a change of them."""

    @property
    def membership(self) -> Membership:
        """The members as of the last applied command; the first ones if none has told of others."""

    def bootstrap(self, membership: Membership) -> None:
        """The cluster began with these members. A state may be loaded after that."""

    def plan_change(self, command: bytes) -> Plan | bytes:
        """What a client's change comes to, in the state as it is.

        Or a command that refuses it, which is proposed instead. A command may come twice: a change that was made
        already has to be refused.
        """

    def refused_change(self, command: bytes, refusal: Refusal) -> bytes:
        """The command to propose instead of a change that was planned and cannot be made."""

    def original(self, command: bytes) -> bytes:
        """What was proposed, given what `plan_change` or `refused_change` made of it; any other command as it is."""


class DigestListener(Protocol):
    """The proxies that follow this member, which compare their copies with the same digests."""

    @property
    def has_proxies(self) -> bool:
        """Whether any proxy or worker follows this member: then even a sole member computes digests."""

    @property
    def diverged_proxies(self) -> int:
        """How often a proxy or worker has come back to this member because its copy differed."""

    def digest_begun(self, index: int) -> None:
        """The digest of the state as it is now, at this log index, is being computed."""

    def digest_settled(self, index: int, value: int) -> None:
        """This is the cluster's digest at that index, whatever this member's is."""


#: Makes the command by which the leader of a term puts a membership in force; None while that is too early in the term.
MembershipCommand = Callable[[Membership, int], bytes | None]


class Application(NamedTuple):
    """The listener of a replica: all that it calls, given to `Replica.start`."""

    machine: StateMachine
    leader: LeaderListener
    planner: MembershipPlanner
    digests: DigestListener
    #: Called with a member's number, and the log index at which its state differed from the cluster's. May be repeated.
    on_diverged: Callable[[int, int], None]
    #: Called when the member must not go on: the process has to exit.
    on_fatal: Callable[[BaseException], None]
    #: Takes the proxies that dial the peer port.
    proxies: Proxies | None = None
    #: Called with the reason, in place of `on_fatal`, for a failure that a new start gets over.
    restart: Callable[[str], None] | None = None
    #: With this, a leader replaces the members that come back without their data.
    membership_command: MembershipCommand | None = None
    #: The flow of a command; None for one that never waits.
    flow_of: Callable[[bytes], Flow | None] = lambda _command: Flow(b"", is_write=True)
    costs: Costs = Costs(len, len, lambda _commands: True)
