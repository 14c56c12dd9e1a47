"""A leader whose own network turns bad hands over, since heartbeats still get through where commits take seconds."""

from __future__ import annotations

from collections.abc import Callable, Collection

from twisted.logger import Logger

from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.quorum import VoteResult, joint_vote
from znoded.zab_raft.core.raft import Role

_log = Logger()

#: All in election timeouts. The loss may be everywhere: so only a leader hands over whose network was good for a while,
#: it tries only a few times, and not soon again.
GOOD_ELECTIONS = 5
TRYING_ELECTIONS = 10
PAUSE_ELECTIONS = 60


class LossyLeader:
    """`lossy()` are the members to which this one has severe packet loss."""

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
