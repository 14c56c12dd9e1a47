"""The way of proposals to the core: from here to the leader, and at the leader in the order in which they came."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import cast

from znoded.zab_raft.core.conf_change import changed
from znoded.zab_raft.core.errors import Reason, Refused
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.membership.changes import demotion, keeps_quorum
from znoded.zab_raft.peers.wire import Change, Forward, FrameKind, FrameRecord
from znoded.zab_raft.replica.loop.own_proposals import ChangeRequest, OwnProposals, Proposal, first_within
from znoded.zab_raft.replica.machine import LeaderListener, MembershipPlanner, Plan, Refusal
from znoded.zab_raft.replica.removal_notice import Removal

#: A batch is closed when its commands have this many bytes: it is applied in one go, and everybody waits for that.
BATCH_BYTES_LIMIT = 1 << 20
#: From so many on, a sole voter with an idle disk halves a batch: one half is applied while the other becomes durable.
HALVED_COMMANDS = 16

Send = Callable[[int, FrameKind, FrameRecord], bool]


class Proposals:
    """`own` is what was proposed here; what waits for the core is only there while this member leads.

    `synced()` tells the members that are connected and up to date, as far as this leader knows.
    """

    def __init__(
        self, leader: LeaderListener, planner: MembershipPlanner, synced: Callable[[], frozenset[int]]
    ) -> None:
        self.own = OwnProposals(planner.original, leader.stamp_bytes)
        #: How many clients the last batch came from that this member gave to the core.
        self.batch_clients = 0
        #: For the core, in order.
        self.waiting: list[Proposal] = []
        #: Was proposed just now; whoever acts on that resets it.
        self.removal: Removal | None = None
        self._leader = leader
        self._planner = planner
        self._synced = synced
        self._leads_in_term = -1
        self._change_waits = False

    def leads(self, node: Node) -> bool:
        """This member leads, and everything of earlier terms is applied here."""
        return node.leading_term == self._leads_in_term

    def term_started(self, node: Node, term: int) -> None:
        """The first entry of a leader was applied. If it is this one, it takes proposals from now on."""
        if node.role is Role.LEADER and term == node.term:
            self._leads_in_term = term
            self.add_first(self._leader.lead(term))

    def add_first(self, commands: list[bytes]) -> None:
        """Propose these before all that waits. They belong to this leadership, and no later leader gets them."""
        self.waiting[:0] = commands

    def leader_changed(self, node: Node) -> None:
        """What was given to the leader of before is given to the next one again."""
        if node.role is not Role.LEADER:
            self.waiting.clear()
            self._change_waits = False
        self.own.give_again()

    def may_go_on(self, node: Node) -> bool:
        """A change waited for what was before it, and need not wait any more."""
        return self._change_waits and self.leads(node) and node.applied_index == node.last_index

    def take_forwarded(self, node: Node, term: int, proposals: Iterable[Proposal]) -> None:
        """Only what is meant for this leadership: the member gives all of it to the next leader again, in order."""
        if node.role is Role.LEADER and term == node.term:
            self.waiting.extend(proposals)

    def hand_over(self, node: Node, send: Send) -> None:
        """Give the leader what was proposed here; this member itself, once it takes proposals.

        What does not go through is given again when there is a connection.
        """
        if self.leads(node):
            self.waiting.extend(self.own.take())
        elif node.role is not Role.LEADER and node.leader != NOBODY:
            for kind, record in _frames(node.term, self.own.take()):
                if not send(node.leader, kind, record):
                    return

    def propose(self, node: Node) -> None:
        """Propose in order; what the core does not take now, it may take the next time."""
        try:
            while self.waiting and self.leads(node):
                first = self.waiting[0]
                if isinstance(first, ChangeRequest):
                    self._change_waits = node.applied_index < node.last_index
                    if self._change_waits:
                        return  # it is planned in the state that all before it makes
                    self._propose_change(node, first.command)
                elif len(self.waiting) >= HALVED_COMMANDS and _is_idle_sole_voter(node):
                    self._propose_commands(node, self.waiting[: len(self.waiting) // 2])
                    return
                else:
                    self._propose_commands(node, self.waiting)
        except Refused:
            return

    def propose_ahead_of_reads(self, node: Node, commands: list[bytes]) -> bool:
        """Propose own ones now, ahead of all that waits, and before any read is confirmed that is asked from here on.

        However many client writes are outstanding, they do not hold these back. False, and none of them proposed, if
        this member does not lead or is handing over.
        """
        if not self.leads(node):
            return False
        try:
            first_index = node.propose(commands, is_urgent=True)
        except Refused:
            return False
        node.read_behind(first_index + len(commands) - 1)
        self.own.add_ahead(commands)
        return True

    def _propose_commands(self, node: Node, first: list[Proposal]) -> None:
        commands = _first_commands(first)
        node.propose(commands)
        if len(node.progress) > 1:  # a sole voter waits for no clients
            self.batch_clients = self._leader.count_clients(commands)
        del self.waiting[: len(commands)]

    def _propose_change(self, node: Node, command: bytes) -> None:
        planned = self._planner.plan_change(command)
        if isinstance(planned, bytes):
            node.propose([planned])
        elif refusal := self._try_change(node, planned):
            node.propose([self._planner.refused_change(command, refusal)])
        else:
            return
        del self.waiting[0]

    def _try_change(self, node: Node, plan: Plan) -> Refusal | None:
        """Propose the next step of the change, or say why not. Raises Refused if it can be proposed later."""
        try:
            after = changed(node.configuration, plan.change)
            before = plan.roster if plan.has_moved else self._planner.roster
            if not keeps_quorum(after, self._synced(), before, plan.roster):
                return Refusal.NO_QUORUM
            if first := demotion(node.configuration, after):
                node.propose_change(first)
                return None  # the request goes on waiting, and is planned again
            index = node.propose_change(plan.change)
        except Refused as refused:
            if refused.reason is Reason.CHANGE_PENDING:
                return Refusal.PENDING
            if refused.reason is Reason.BAD_CHANGE:
                return Refusal.IMPOSSIBLE
            raise
        del self.waiting[0]
        if removed := node.configuration.members - after.members:
            self.removal = Removal(node.term, index, removed)
        return None


def _is_idle_sole_voter(node: Node) -> bool:
    return len(node.progress) == 1 and node.applied_index == node.last_index


def _first_commands(proposals: list[Proposal]) -> list[bytes]:
    """The commands, at least one, in front of the first change, about as many as make a batch."""
    first = first_within(proposals, BATCH_BYTES_LIMIT)
    if ChangeRequest in map(type, first):
        first = first[: list(map(type, first)).index(ChangeRequest)]
    return cast("list[bytes]", first[:])


def _frames(term: int, proposals: Iterable[Proposal]) -> Iterator[tuple[FrameKind, FrameRecord]]:
    """The frames that give these to the leader, in order."""
    rest = list(proposals)
    while rest:
        first = rest[0]
        if isinstance(first, ChangeRequest):
            yield FrameKind.CHANGE, Change(term, first.command)
            del rest[0]
        else:
            commands = _first_commands(rest)
            yield FrameKind.FORWARD, Forward(term, commands)
            del rest[: len(commands)]
