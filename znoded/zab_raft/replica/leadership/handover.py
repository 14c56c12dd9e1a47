"""Leadership transfer: on request, at a stop, and away from a leader whose disk or network is bad."""

from __future__ import annotations

from collections.abc import Callable, Collection

from twisted.logger import Logger

from znoded.feature_level import Level
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.quorum import VoteResult, joint_vote
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.driver import Driver

_log = Logger()

#: A TELL frame that a member sends to the voters at each tick while its disk is full, hangs or takes no checkpoint.
DISK_FAULT = b"D"
#: All in election timeouts. Packet loss may be everywhere: so only a leader hands over whose network was good for a
#: while, it tries only a few times, and not soon again.
GOOD_ELECTIONS = 5
TRYING_ELECTIONS = 10
PAUSE_ELECTIONS = 60


class Handover:
    """Knows which voters have a fault, and chooses the successor."""

    def __init__(self, node: Node, driver: Driver, peers: Peers, random_below: Callable[[int], int]) -> None:
        self._node = node
        self._driver = driver
        self._peers = peers
        self._random_below = random_below
        #: The members that have reported a `DISK_FAULT`, and for how many more ticks that holds.
        self._disk_faults: dict[int, int] = {}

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
        if target != node.id and target in node.configuration.voters and not self._driver.failed:
            self._driver.guarded(node.transfer_leader, target)
            self._driver.wake()

    @property
    def is_handing_over(self) -> bool:
        leadership = self._node.raft.leadership
        return leadership is not None and leadership.transferee != NOBODY


class LossyLeader:
    """Hands over when this leader's network turns bad, since heartbeats still get through where commits take seconds.

    `lossy()` are the members to which this one has severe packet loss.
    """

    def __init__(
        self, election_ticks: int, lossy: Callable[[], Collection[int]], hand_over: Callable[[], None]
    ) -> None:
        self._election_ticks = election_ticks
        self._lossy = lossy
        self._hand_over = hand_over
        self._good_ticks = 0
        #: Since it began to hand over.
        self._ticks = PAUSE_ELECTIONS * election_ticks

    def tick(self, node: Node) -> None:
        self._ticks += 1
        if node.role is not Role.LEADER:
            self._good_ticks = 0
        elif self._has_good_quorum(node):
            self._good_ticks += 1
        elif self._good_ticks >= GOOD_ELECTIONS * self._election_ticks:
            if self._ticks >= PAUSE_ELECTIONS * self._election_ticks:
                self._ticks = 0
                _log.warn("severe packet loss to the other voters: handing the leadership over", event="lossy_leader")
            if self._ticks < TRYING_ELECTIONS * self._election_ticks and self._ticks % self._election_ticks == 0:
                self._hand_over()

    def _has_good_quorum(self, node: Node) -> bool:
        configuration = node.configuration
        good = dict.fromkeys(configuration.deciders.difference(self._lossy()), True)
        return joint_vote(configuration.voters, configuration.outgoing, good) is VoteResult.WON
