"""Changes of the leader, around the core's own elections: noticing one, replacing a dead leader, handing over."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from znoded.feature_level import Level
from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.driver import Lifecycle
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.loop.proposals import Proposals
from znoded.zab_raft.replica.machine import LeaderListener
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.timings import Timings

#: The others have to have noticed the leader's end, too: before, they refuse their votes.
FIRST_DELAY_S = 0.005
#: How much later than the one before it each member stands: enough for an election among members that are near.
RANK_DELAY_S = 0.05
ROUNDS = 3
#: A TELL frame that a member sends to the voters at each tick while its disk is full, hangs or takes no checkpoint.
DISK_FAULT = b"D"


class Candidacy:
    """Calls `stand` when it is this member's turn, again for a few rounds, until `withdraw`."""

    def __init__(self, reactor: Reactor, stand: Callable[[], None]) -> None:
        self._reactor = reactor
        self._stand = stand
        self._timers: list[Any] = []

    def announce(self, rank: int, ranks: int) -> None:
        """The leader is gone. This member is the one of this rank, from 0, of so many that may stand."""
        self.withdraw()
        for turn in range(rank, ranks * ROUNDS, ranks):
            self._timers.append(self._reactor.callLater(FIRST_DELAY_S + turn * RANK_DELAY_S, self._stand))

    def withdraw(self) -> None:
        """There is a leader, or this member must not stand."""
        for timer in self._timers:
            if timer.active():
                timer.cancel()
        self._timers.clear()


class Elections:
    """`wake()` asks for a turn of the `ReadyLoop` soon, and `turn()` takes one now."""

    def __init__(
        self,
        reactor: Reactor,
        node: Node,
        life: Lifecycle,
        members: MembershipTracker,
        proposals: Proposals,
        peers: Peers,
        listener: LeaderListener,
        events: EventLog,
        timings: Timings,
        random_below: Callable[[int], int],
        wake: Callable[[], None],
        turn: Callable[[], None],
    ) -> None:
        self._node = node
        self._life = life
        self._members = members
        self._proposals = proposals
        self._peers = peers
        self._listener = listener
        self._events = events
        self._timings = timings
        self._random_below = random_below
        self._wake = wake
        self._turn = turn
        self._candidacy = Candidacy(reactor, self._stand)
        self._told_leader = (NOBODY, 0)
        self._seen: object = None
        #: The members that have reported a `DISK_FAULT`, and for how many more ticks that holds.
        self._disk_faults: dict[int, int] = {}

    def look(self, node: Node) -> None:
        """Tell all who have to know, if the leader or the term has changed."""
        if (state := node.election_state) == self._seen:
            return
        self._seen = state
        self._events.look(node)
        if (node.leader, node.term) == self._told_leader:
            return
        self._told_leader = (node.leader, node.term)
        self._members.note_standing()
        self._timings.leader_seen(node.leader, node.term)
        self._proposals.leader_changed(node)
        if node.role is not Role.LEADER:
            self._peers.end_snapshots()
        if node.leader != NOBODY:
            self._candidacy.withdraw()
            self._wake()
        self._listener.leader_changed(self._members.number(node.leader), node.term)

    def replace_leader(self, node: Node) -> None:
        """The leader is known to lead no more: the voters stand in turn, without waiting for an election timeout."""
        others = sorted(node.configuration.voters - {node.leader})
        node.forget_leader()
        if node.id in others:
            self._candidacy.announce(others.index(node.id), len(others))

    def _stand(self) -> None:
        node = self._node
        if not self._life.failed and node.leader == NOBODY and node.role in (Role.FOLLOWER, Role.PRE_CANDIDATE):
            self._life.guarded(node.campaign)
            self._turn()

    def leader_closed(self) -> None:
        """The leader closed its connection. Most often its process has ended: somebody else has to lead."""
        node = self._node
        self._events.leader_disconnected()
        self.replace_leader(node)
        self._life.guarded(self.look, node)  # the same leader may be back within this turn, over a new connection
        self._wake()

    def withdraw(self) -> None:
        """This member stops or has failed, and must not stand."""
        self._candidacy.withdraw()

    # ---- handing over

    def tick(self, has_disk_fault: bool) -> None:
        """Every voter may lead next, and has to know then which of the others are no better off."""
        self._disk_faults = {raft_id: ticks - 1 for raft_id, ticks in self._disk_faults.items() if ticks > 1}
        if has_disk_fault:
            for raft_id in sorted(self._node.configuration.voters - {self._node.id}):
                if self._peers.level_of(raft_id) >= Level.HEALING:
                    self._peers.send(raft_id, FrameKind.TELL, DISK_FAULT)

    def disk_fault_reported(self, raft_id: int) -> None:
        self._disk_faults[raft_id] = self._node.raft.options.election_ticks

    def hand_over(self) -> None:
        """This member has a fault: if it leads, let a voter lead that is better off. Without one, it stays."""
        self._transfer_to_best([raft_id for raft_id in self._successors() if self._is_well(raft_id)])

    def resign(self) -> None:
        """This member stops, or was asked to: if it leads, let another voter lead, if possible one without a fault."""
        successors = self._successors()
        self._transfer_to_best([raft_id for raft_id in successors if self._is_well(raft_id)] or successors)

    def _successors(self) -> list[int]:
        node = self._node
        voters = node.configuration.voters - {node.id}
        return [raft_id for raft_id in node.progress if raft_id in voters and self._peers.connected(raft_id)]

    def _is_well(self, raft_id: int) -> bool:
        """It answers, keeps up with the quorum, and reports no fault."""
        progress = self._node.progress[raft_id]
        lags = progress.is_stalled and progress.match_index < self._node.committed_index
        return not (progress.is_silent or lags or raft_id in self._disk_faults)

    def _transfer_to_best(self, raft_ids: list[int]) -> None:
        progress = self._node.progress
        if raft_ids and not self.is_handing_over:
            self.hand_over_to(max(raft_ids, key=lambda each: (progress[each].match_index, self._random_below(1 << 30))))

    def hand_over_to(self, target: int | None) -> None:
        """At the leader: let the voter with this raft id lead; nothing is done for any other id."""
        node = self._node
        if target != node.id and target in node.configuration.voters and not self._life.failed:
            self._life.guarded(node.transfer_leader, target)
            self._wake()

    @property
    def is_handing_over(self) -> bool:
        leadership = self._node.raft.leadership
        return leadership is not None and leadership.transferee != NOBODY
