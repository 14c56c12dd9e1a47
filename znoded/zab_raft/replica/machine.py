"""What a member of a cell drives: a state machine that knows who leads and who the members are."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from enum import Enum
from typing import NamedTuple, Protocol

from znoded.zab_raft.core.conf_change import ConfChange
from znoded.zab_raft.peers.proxies import Proxies
from znoded.zab_raft.replica.members import Roster
from znoded.zab_raft.storage.checkpoint import ReadTable
from znoded.zab_raft.storage.directory import Origin
from znoded.zab_raft.storage.increment import Changes
from znoded.zab_raft.storage.state_machine import StateMachine


class Refusal(Enum):
    """Why the core does not make a change of the members that was planned."""

    PENDING = "the previous membership change is not finished"
    NO_QUORUM = "too few voters of the new membership are connected and up to date"
    IMPOSSIBLE = "invalid membership change"


class Plan(NamedTuple):
    """A change of the members: for the core, with a command as its context, and the roster that it leads to.

    `has_moved`: members whose addresses change are reached as before, since the change follows their move.
    """

    change: ConfChange
    roster: Roster
    has_moved: bool = False


class OfflineMachine(Protocol):
    """A state machine that serves nobody; see `CellMachine` for the calls that both have."""

    @property
    def roster(self) -> Roster: ...

    @property
    def loose_tables(self) -> Collection[bytes]: ...

    @property
    def zxid(self) -> int:
        """That of the last command applied."""

    def found(self, roster: Roster) -> None: ...

    def load(self, read_table: ReadTable) -> None: ...

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None: ...

    def take_changes(self) -> Changes: ...

    def begin_cell(self, index: int, roster: Roster, origin: Origin) -> None:
        """Apply the first entry of a new cell with these members; a standalone one has none."""


class CellMachine(StateMachine, Protocol):
    """The calls that a member of a cell makes beside those of a lone one, all but one in the reactor's thread.

    `load` may come at any time: a snapshot from the leader took the place of the state, and of what had changed in it
    since the last checkpoint. What was proposed here and not applied may be in it, and comes to be applied once more.

    A change of the members reaches `apply_batch` as the command that is its context, alone. Places in the log that hold
    nothing for the machine reach nobody, so that indexes leave gaps.
    """

    @property
    def roster(self) -> Roster:
        """The members as of the last applied command; the founding ones if none has told of others."""

    @property
    def level(self) -> int:
        """The feature level as of the last applied command."""

    @property
    def proxies(self) -> Proxies:
        """Who takes the proxies that dial the peer port."""

    @property
    def stamp_bytes(self) -> int:
        """How many bytes at the start of a command `stamped` may change."""

    def stamped(self, commands: Sequence[bytes]) -> Sequence[bytes]:
        """At the leader: commands that another member forwarded, with this member's time in them."""

    def new_term(self) -> bytes:
        """At the leader: the command that puts the replica's required feature level in force."""

    def digest_input(self) -> tuple[Changes, bytes]:
        """The tables that all members have in common, each with a copy of its unstored changes; and all other state."""

    def read_ahead(self, read_table: ReadTable) -> ReadTable:
        """Read what takes long to read of the tables that are to be loaded next, and give those that `load` gets then.

        Called while the member runs, in another thread, and while the old state is in use. Nothing is applied in the
        meantime.
        """

    def found(self, roster: Roster) -> None:
        """The cell was founded with these members. A state may be loaded behind that."""

    def offline(self) -> OfflineMachine:
        """A new, empty machine of the same kind, in which a seed is prepared."""

    def lead(self, term: int) -> list[bytes]:
        """This member leads now, and everything of earlier terms is applied: the commands to propose first."""

    def leader_changed(self, leader: int, term: int) -> None:
        """The member with this number leads; 0: none is known."""

    def leader_reached(self) -> None:
        """There is a way to the leader again: what it was told last may be lost."""

    def count_clients(self, commands: list[bytes]) -> int:
        """How many different clients these come from. Only a leader's timing depends on it."""

    def work_ahead(self) -> None:
        """There is a moment to spare: do now what would otherwise delay `apply_batch`."""

    def told(self, payload: bytes) -> None:
        """At the leader: a member told this with `tell_leader`."""

    def usage_reported(self, raft_id: int, payload: bytes) -> None:
        """Another member sent this with `tell_members`."""

    def proxies_reported(self, raft_id: int, report: bytes) -> None:
        """Another member sent this with `report_proxies`."""

    def plan_change(self, command: bytes) -> Plan | bytes:
        """What a client's change comes to, in the state as it is.

        Or a command that refuses it, which is proposed instead. A command may come twice: a change that was made
        already has to be refused.
        """

    def refused_change(self, command: bytes, refusal: Refusal) -> bytes:
        """The command to propose instead of a change that was planned and cannot be made."""

    def original(self, command: bytes) -> bytes:
        """What was proposed, given what `plan_change` or `refused_change` made of it; any other command as it is."""
