"""Keeps old copies of data directories from outvoting or overwriting newer data.

A member cannot know that its directory was rolled back to an old copy. So each peer connection begins with a summary of
the sender's log (its `Lineage`), and a starting member waits briefly for these summaries before it votes. It refuses
its vote to a candidate that lacks entries which any member has committed; Raft would elect such a candidate only after
a rollback. Members that have committed different entries ignore each other, so both keep their data until an operator
chooses.
"""

from __future__ import annotations

from collections.abc import Callable
from math import ceil

from twisted.logger import Logger

from znoded.zab_raft.causes import Cause
from znoded.zab_raft.core.messages import NO_FLOOR, NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.peers.join import LISTEN_S
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.members.lineage import Lineage
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.options import ReplicaOptions

_log = Logger()

#: Election timeouts without a leader after which a member logs that it is waiting for newer data.
WARNING_ELECTIONS = 5
#: For this many startup waits, refusals extend the wait. Half-open connections block a restart for less time.
MAX_REFUSED_WAITS = 2
_CHOICE = (
    "Data directories were rolled back, and each side keeps its files. To go on with one member's data, stop all and "
    "run `znoded recover` on it; to drop a member's data, stop it, run `znoded members replace` and start it"
)


class RollbackGuard:
    """Detects members that restarted from an old copy of their data, by exchanging commit indexes and recent terms.

    A starting member does not vote until it has heard from its peers. If it gives up waiting, `campaign()` is called.
    At the leader, `on_diverged(number, index)` reports a member that has committed a different entry.
    """

    def __init__(
        self,
        node: Node,
        members: MembershipTracker,
        peers: Peers,
        options: ReplicaOptions,
        campaign: Callable[[], None],
        on_diverged: Callable[[int, int], None],
    ) -> None:
        self._node, self._raft = node, node.raft
        self._members = members
        self._peers = peers
        self._campaign = campaign
        self._on_diverged = on_diverged
        self._listed = options.membership.by_number.keys() - {options.storage.member}
        self._wait_ticks = self._ticks_left = ceil(LISTEN_S * 1000 / options.heartbeat_ms)
        self._ticks = self._lacking_ticks = 0
        #: The tick at which the latest link to each member was opened.
        self._link_ticks: dict[int, int] = {}
        self._lineages: dict[int, Lineage] = {}
        self._sent_starts = members.cluster.term_starts
        #: For each conflicting member: whether this member was the leader when it last reported the conflict.
        self._reported: dict[int, bool] = {}
        self._raft.abstains = not self._has_all_lineages()

    @property
    def fault(self) -> str:
        """Why this member must not serve, or "": a peer committed other entries, and no quorum agrees with this one."""
        conflicts = self._raft.conflicts
        if not conflicts or self._node.leader != NOBODY or self._reaches_quorum():
            return ""
        return self._describe(min(conflicts))

    @property
    def missing_entries(self) -> str:
        """A message if elections are blocked because this member lacks committed entries; otherwise empty."""
        if not self._lacking_ticks:
            return ""
        return (
            f"another member has committed up to index {self._raft.known_commit.index}, and this member's log ends at "
            f"{self._node.last_index}: waiting for a voter that has those entries. If only a learner has them, run "
            "`znoded recover` on it. To lose them instead, stop the members that have them and restart the others"
        )

    def committed_at(self, raft_id: int) -> int:
        """Return the commit index that a member last reported, as it does on connecting and in each term; else 0."""
        return self._lineages[raft_id].committed.index if raft_id in self._lineages else 0

    def opened(self, raft_id: int) -> None:
        """Send a newly connected peer this member's commit index and recent terms, so that it can detect lost data.

        A leader may also forget how far the peer's log matched. A follower that has lost acknowledged entries normally
        needs a new raft id, which takes a quorum of the others. Without one, this lets it catch up under its old id.
        Members that have just connected do not count towards that quorum, since they may have lost data too.
        """
        self._peers.send(raft_id, FrameKind.LINEAGE, self._own_lineage().encode())
        if raft_id not in self._link_ticks:
            self._prolong_wait()  # the network may only just have come up
        self._link_ticks[raft_id] = self._ticks
        new = {each for each, at in self._link_ticks.items() if self._ticks - at < self._raft.options.election_ticks}
        if self._raft.leadership and not self._node.configuration.is_quorum(self._members.synced() - new):
            self._raft.leadership.forget_match(raft_id)

    def received(self, raft_id: int, payload: bytes) -> None:
        """Check a peer's summary of its log for committed entries that differ from this member's. Raises JuteError."""
        self._compare(raft_id, Lineage.decode(payload))

    def refused(self, cause: Cause | None) -> None:
        """Restart a starting member's wait before it votes, because a peer that may have newer data refused it."""
        if cause is Cause.REMOVED or self._ticks < MAX_REFUSED_WAITS * self._wait_ticks:
            self._prolong_wait()

    def _prolong_wait(self) -> None:
        self._ticks_left = self._wait_ticks
        self._raft.abstains = not self._members.had_leader and not self._has_all_lineages()

    def tick(self) -> None:
        node, raft = self._node, self._raft
        self._ticks += 1
        if raft.abstains:
            self._ticks_left -= 1
            raft.abstains = self._ticks_left > 0 and not self._members.had_leader
            if not raft.abstains and node.leader == NOBODY:
                self._campaign()
        if self._sent_starts != self._members.cluster.term_starts:
            self._sent_starts = self._members.cluster.term_starts
            for raft_id in self._lineages:
                self._peers.send(raft_id, FrameKind.LINEAGE, self._own_lineage().encode())
        for raft_id in list(filter(node.configuration.has_left, self._lineages)):
            self._link_ticks.pop(raft_id, None)
            raft.conflicts.pop(raft_id, None)
            del self._lineages[raft_id]
        self._report_conflicts()
        is_held_up = node.leader == NOBODY and raft.lacks_known_commit and self._reaches_quorum()
        self._lacking_ticks = self._lacking_ticks + 1 if is_held_up else 0
        if self._lacking_ticks == WARNING_ELECTIONS * raft.options.election_ticks:
            _log.warn(
                "{text}",
                text=self.missing_entries,
                event="newer_data_exists",
                known=raft.known_commit.index,
                own=node.last_index,
            )

    def _reaches_quorum(self) -> bool:
        configuration = self._node.configuration
        agreeing = configuration.all_voters - self._raft.conflicts.keys()
        return bool(agreeing) and configuration.is_quorum(filter(self._members.is_connected, agreeing))

    def _own_lineage(self) -> Lineage:
        return Lineage(self._node.committed_end, self._members.cluster.term_starts)

    def _compare(self, raft_id: int, lineage: Lineage) -> None:
        raft, own = self._raft, self._own_lineage()
        self._lineages[raft_id] = lineage
        before = raft.conflicts.pop(raft_id, 0)
        is_forgotten = own.has_forgotten(before) or lineage.has_forgotten(before)
        if index := own.conflict_with(lineage) or (before if is_forgotten else 0):
            raft.conflicts[raft_id] = index
        agreeing = self._lineages.keys() - raft.conflicts.keys()
        raft.note_commit(max((self._lineages[each].committed for each in agreeing), default=NO_FLOOR))
        if raft.abstains and self._has_all_lineages():
            raft.abstains = False

    def _has_all_lineages(self) -> bool:
        """Return whether every other member has told this one its commit index and recent terms.

        Members in the configuration file count too: this data may be an old copy, from before they were added.
        """
        others = self._node.configuration.members - {self._node.id}
        return others <= self._lineages.keys() and self._listed <= set(map(self._members.number, others))

    def _report_conflicts(self) -> None:
        conflicts, leads = self._raft.conflicts, self._members.leads
        for raft_id, index in conflicts.items():
            if raft_id not in self._reported:
                _log.error("{text}", event="logs_conflict", text=self._describe(raft_id))
                self._peers.send(raft_id, FrameKind.LINEAGE, self._own_lineage().encode())
            if leads and not self._reported.get(raft_id):
                self._on_diverged(self._peers.number_of(raft_id), index)
        self._reported = dict.fromkeys(conflicts, leads)

    def _describe(self, raft_id: int) -> str:
        number, index = self._peers.number_of(raft_id), self._raft.conflicts[raft_id]
        return f"this member and member {number} have committed different entries at index {index}. {_CHOICE}"
