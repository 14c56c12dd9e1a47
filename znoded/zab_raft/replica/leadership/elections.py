"""Detects leader changes, and starts an election early when the leader is known to be gone."""

from __future__ import annotations

from twisted.internet.interfaces import IDelayedCall

from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.fitness.fitness import Fitness
from znoded.zab_raft.replica.leadership.upgrade import Upgrade
from znoded.zab_raft.replica.loop.proposals import Proposals
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.timings import Timings

#: The delay before the first campaign. Other voters refuse to vote until they too have noticed the leader's loss.
FIRST_DELAY_S = 0.005
#: The delay between successive voters' campaigns, on top of the two round trips of an election.
RANK_DELAY_S = 0.05
ROUNDS = 3


class Elections:
    """Announces leader changes within this process, and campaigns before the election timeout if the leader is gone."""

    def __init__(
        self,
        node: Node,
        driver: Driver,
        members: MembershipTracker,
        *,
        proposals: Proposals,
        peers: Peers,
        fitness: Fitness,
        application: Application,
        events: EventLog,
        timings: Timings,
    ) -> None:
        self.upgrade = Upgrade(peers, application.machine, application.leader, proposals)
        self._node = node
        self._driver = driver
        self._members = members
        self._proposals = proposals
        self._peers = peers
        self._listener = application.leader
        self._events = events
        self._timings = timings
        self._fitness = fitness
        self._campaigns: list[IDelayedCall] = []
        self._notified_leader = (NOBODY, 0)

    def term_started(self, node: Node, term: int) -> None:
        """Handle a term's first entry being applied. If this member leads that term, start accepting proposals."""
        if node.role is Role.LEADER:
            self.upgrade.before_term(node)
            if term == node.term:
                self._members.began_leading()
                self._proposals.add_first(self._listener.lead(term))
        self._members.note_standing()
        self._driver.wake()

    def check_leader(self, node: Node) -> None:
        """Notify the replica's components and the application if the leader or the term has changed."""
        node.raft.has_election_news = False
        self._events.log_changes(node)
        if (node.leader, node.term) == self._notified_leader:
            return
        self._notified_leader = (node.leader, node.term)
        self._members.note_standing()
        self._timings.leader_seen(node.leader, node.term)
        self._proposals.leader_changed(node)
        if node.role is not Role.LEADER:
            self._peers.end_snapshots()
        if node.leader != NOBODY:
            self._members.had_leader = True
            self.cancel_campaigns()
            self._driver.wake()
        self._listener.leader_changed(self._members.number(node.leader), node.term)

    def replace_leader(self, node: Node) -> None:
        """Forget a lost leader, and campaign before the election timeout. Voters take turns, the best suited first."""
        others = self._fitness.campaign_order(node.configuration.voters - {node.leader})
        node.forget_leader()
        if node.id in others:
            self.cancel_campaigns()
            step_s = RANK_DELAY_S + 2 * self._fitness.longest_distance_s
            for slot in range(others.index(node.id), len(others) * ROUNDS, len(others)):
                self._campaigns.append(self._driver.reactor.callLater(FIRST_DELAY_S + slot * step_s, self._campaign))

    def _campaign(self) -> None:
        node = self._node
        if not self._driver.failed and node.leader == NOBODY and node.role in (Role.FOLLOWER, Role.PRE_CANDIDATE):
            self._driver.guarded(node.campaign)
            self._driver.run_once()

    def leader_reached(self) -> None:
        """Handle a new connection to the leader: resend pending proposals, which may have been lost."""
        self._proposals.own.resend()
        self._listener.leader_reached()
        self._driver.wake()

    def leader_closed(self) -> None:
        """Start an early election because the leader closed its connection, which usually means that it exited."""
        node = self._node
        self._events.leader_disconnected()
        self.replace_leader(node)
        self._driver.guarded(self.check_leader, node)  # the same leader may reconnect within this iteration
        self._driver.wake()

    def cancel_campaigns(self) -> None:
        """Cancel scheduled campaigns, because there is a leader or this member is stopping or has failed."""
        for timer in self._campaigns:
            if timer.active():
                timer.cancel()
        self._campaigns.clear()
