"""The leader replaces a member that has come back without its data, as `znoded members replace` does.

One entry removes the old raft id, and adds a learner that is bound to the new data directory. The process has to answer
at the member's address, and the old one must be gone: so two processes with one number never evict each other in turn.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.feature_level import Level
from znoded.zab_raft.core.errors import Refused
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.membership.changes import change, keeps_quorum
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.replica.machine import MembershipCommand

_log = Logger()

#: All in election timeouts. So long the old process has to be gone. That doubles, up to the maximum, each time that a
#: replacement is itself replaced before it has caught up, as in a crash loop.
ABSENT_ELECTIONS = 2
MAX_ABSENT_ELECTIONS = 32
#: The next replacement waits while another member joins, but no longer than this: it may never get there.
CATCH_UP_ELECTIONS = 30


class Replacer:
    """Without a `command`, nobody is replaced."""

    def __init__(self, node: Node, peers: Peers, election_ticks: int, command: MembershipCommand | None) -> None:
        self._node = node
        self._peers = peers
        self._election_ticks = election_ticks
        self._command = command
        self._term = 0
        self._absent_ticks: dict[int, int] = {}
        #: Of replacements that have not caught up yet: how long each has to be gone.
        self._backoff_elections: dict[int, int] = {}
        self._ticks_since_last = 0
        self._identifying: set[int] = set()
        #: Raft id -> the incarnation that has answered at its address since the last tick.
        self._identified: dict[int, bytes] = {}
        self._warned: set[int] = set()

    def asked(self, raft_id: int, incarnation: bytes) -> None:
        """A blank member asks for an id that belongs to another data directory. It asks again until it is let in."""
        if self._command and self._is_gone(raft_id) and raft_id not in self._identifying:
            self._identifying.add(raft_id)
            self._peers.identify(raft_id).addBoth(self._answered, raft_id, incarnation)

    def tick(self, membership: Membership, synced: Collection[int]) -> None:
        """Once every heartbeat, while this member leads. `synced` are the members that are up to date."""
        node = self._node
        if self._term != node.term:
            self._term, self._absent_ticks, self._ticks_since_last = node.term, {}, 0
        self._ticks_since_last += 1
        absent = [each for each in membership.members if each != node.id and not self._peers.is_in_contact(each)]
        self._absent_ticks = {each: self._absent_ticks.get(each, 0) + 1 for each in absent}
        self._warned.intersection_update(absent)
        for each in list(self._backoff_elections):
            if each in synced or node.configuration.has_left(each):
                del self._backoff_elections[each]
        identified, self._identified = self._identified, {}
        due = [each for each in identified if self._is_gone(each)]
        if due and self._may_replace(membership, synced):
            self._replace(membership, min(due), identified[min(due)])

    def _is_gone(self, raft_id: int) -> bool:
        needed_ticks = self._backoff_elections.get(raft_id, ABSENT_ELECTIONS) * self._election_ticks
        is_current = self._term == self._node.term and raft_id in self._node.configuration.members
        return is_current and self._absent_ticks.get(raft_id, 0) >= needed_ticks

    def _answered(self, found: Identity | Failure, raft_id: int, incarnation: bytes) -> None:
        self._identifying.discard(raft_id)
        if isinstance(found, Identity) and found.blank and found.incarnation == incarnation:
            self._identified[raft_id] = incarnation
        elif raft_id not in self._warned:
            self._warned.add(raft_id)
            _log.warn(
                "an empty process asks to replace raft id {raft_id}, but does not answer at that member's peer address "
                "({why}); if the member has moved, run `znoded members replace` with its new server line",
                event="replacement_refused",
                raft_id=raft_id,
                why=found.getErrorMessage() if isinstance(found, Failure) else "another process does",
            )

    def _may_replace(self, membership: Membership, synced: Collection[int]) -> bool:
        """Without a quorum the entry would wait in the log, and evict the old directory when that comes back."""
        configuration = self._node.configuration
        joining = configuration.learners & membership.voters
        is_busy = any(not self._is_gone(each) for each in joining)
        if is_busy and self._ticks_since_last < CATCH_UP_ELECTIONS * self._election_ticks:
            return False
        return not configuration.joint and keeps_quorum(configuration, synced, membership, membership)

    def _replace(self, membership: Membership, raft_id: int, incarnation: bytes) -> None:
        configuration, member = self._node.configuration, membership.members[raft_id]
        after = membership.joined_by([member], [member.number], configuration.highest_id)
        new_id = configuration.highest_id + 1
        if not (command := self._command and self._command(after, self._node.term)):
            return
        bindings = ((new_id, incarnation),) if self._peers.levels.required >= Level.SAFETY else ()
        try:
            self._node.propose_change(replace(change(after, configuration, command), bindings=bindings))
        except Refused:
            return  # it asks again
        elections = self._backoff_elections.get(raft_id, ABSENT_ELECTIONS)
        self._backoff_elections[new_id] = min(2 * elections, MAX_ABSENT_ELECTIONS)
        self._ticks_since_last = 0
        _log.warn(
            "member {member} came back without its data: replacing raft id {old} by {new}, a learner until it has "
            "caught up",
            event="member_replaced",
            member=member.number,
            old=raft_id,
            new=new_id,
        )
