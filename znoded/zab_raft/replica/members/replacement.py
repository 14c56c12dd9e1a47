"""The leader replaces a member that has come back without its data, as `znoded members replace` does.

One log entry removes the old raft id, and adds a learner for the new data directory. The old process must be gone, so
that two processes with one member number cannot keep replacing each other. The new process must normally answer at the
member's address. Another address is accepted once the old one has been silent for `SILENT_S`: see `new_address`.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from math import ceil
from typing import NamedTuple

from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.common.feature_level import Level
from znoded.net.rate_limited_log import printable
from znoded.zab_raft.causes import Cause, Reason
from znoded.zab_raft.core.errors import Refused
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.membership.changes import change, keeps_quorum
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.new_address import has_left, successor
from znoded.zab_raft.membership.server_lines import BadServers
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.replica.machine import MembershipCommand
from znoded.zab_raft.replica.options import ReplicaOptions

_log = Logger()

#: Election timeouts for which the old process must be absent. This doubles, up to the maximum, each time that a
#: replacement is itself replaced before it has caught up, as in a crash loop.
ABSENT_ELECTIONS = 2
MAX_ABSENT_ELECTIONS = 32
#: Election timeouts that a replacement waits at most for another joining member, which may never catch up.
CATCH_UP_ELECTIONS = 30
#: How long a member must be unresponsive before a process at another address may replace it.
SILENT_S = 10
MAX_WARNINGS = 64


class _Applicant(NamedTuple):
    """A process that may replace a member that lost its data. The last two fields are set if its address differs."""

    incarnation: bytes
    new_address: str = ""
    server_lines: str = ""


class Replacer:
    """Gives a new raft id to members that come back without their data, if given a `command` to build the change."""

    def __init__(self, node: Node, peers: Peers, options: ReplicaOptions, command: MembershipCommand | None) -> None:
        self._node = node
        self._peers = peers
        self._election_ticks = options.core.election_ticks
        self._needed_silent_ticks = ceil(SILENT_S * 1000 / options.heartbeat_ms)
        self._command = command
        self._term = 0
        self._absent_ticks: dict[int, int] = {}
        #: Raft id of a replacement that has not caught up -> election timeouts of absence before it is replaced too.
        self._backoff_elections: dict[int, int] = {}
        self._ticks_since_last = 0
        self._identifying: set[int] = set()
        #: Raft id -> the replacement that was verified since the last tick.
        self._identified: dict[int, _Applicant] = {}
        #: Raft id -> the latest new address from which an empty process has requested that id.
        self._new_addresses: dict[int, str] = {}
        #: Raft id -> ticks since the last contact with that member, or since this process learned of it.
        self._silent_ticks: dict[int, int] = {}
        #: The raft ids of the members that have responded within `SILENT_S`.
        self._responsive: set[int] = set()
        self._warned: set[tuple[int, str]] = set()

    def count_silence(self, membership: Membership) -> None:
        """Count the ticks since each member was last heard from. All members do, so a new leader has the counts."""
        peers = self._peers
        self._silent_ticks = {each: self._silent_ticks.get(each, 0) + 1 for each in membership.members}
        for raft_id, member in membership.members.items():
            if raft_id == self._node.id or peers.is_alive(raft_id) or member.number in peers.failed_handshakes:
                self._note_contact(raft_id)
        self._responsive = {each for each in self._responsive & membership.members.keys() if not self._is_silent(each)}

    def note_address(self, address: str, raft_id: int, membership: Membership, initial: Membership) -> str:
        """Note a joining member's address. If the membership has another, return advice for the operator, else ""."""
        member = membership.members[raft_id]
        if address.lower() in ("", member.peer.lower()):
            return ""
        if has_left(member.number, address, membership, initial):
            why = "The member has left this address, so the leader does not take this machine back: stop it"
        elif not self._command or self._peers.levels.required < Level.SAFETY:
            why = f"A new address needs cluster.auto_replace and feature level {Level.SAFETY:d}"
        else:
            self._new_addresses[raft_id] = address
            why = (
                f"An empty process takes over after {SILENT_S} s of silence at the old address, if its file has all "
                "other members as the cluster does; restart none of them until then, and see the leader's log"
            )
        if raft_id in self._responsive:
            why = f"The member still answers, or did within {SILENT_S} s. {why}"
        return Reason(
            f". The membership has member {member.number} at {member.peer}, and this process is at {address}. {why}. "
            f"To move the member here by hand, run `znoded members replace {member.number} NEW_SERVER_LINE`",
            Cause.STILL_ANSWERS if raft_id in self._responsive else None,
        )

    def handle_request(self, raft_id: int, incarnation: bytes) -> None:
        """Start checking whether a process without data may replace the member that has `raft_id`.

        If that member has been absent long enough, its address is dialled to see whether the requester answers there.
        If so, a later `tick` proposes the replacement. The requester keeps asking until it is admitted.
        """
        if self._command and self._is_gone(raft_id) and raft_id not in self._identifying:
            self._identifying.add(raft_id)
            self._peers.identify(raft_id).addBoth(self._old_address_probed, raft_id, incarnation)

    def tick(self, membership: Membership, synced: Collection[int]) -> None:
        """At the leader, replace a long-absent member if a process without data is verified to take its place."""
        node = self._node
        if self._term != node.term:
            self._term, self._absent_ticks, self._ticks_since_last = node.term, {}, 0
        self._ticks_since_last += 1
        absent = [each for each in membership.members if each != node.id and not self._peers.is_in_contact(each)]
        self._absent_ticks = {each: self._absent_ticks.get(each, 0) + 1 for each in absent}
        self._warned = {(each, why) for each, why in self._warned if each in absent}
        self._new_addresses = {each: address for each, address in self._new_addresses.items() if each in absent}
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

    def _is_silent(self, raft_id: int) -> bool:
        return self._silent_ticks.get(raft_id, 0) >= self._needed_silent_ticks

    def _note_contact(self, raft_id: int) -> None:
        self._silent_ticks[raft_id] = 0
        self._responsive.add(raft_id)

    def _old_address_probed(self, found: Identity | Failure, raft_id: int, incarnation: bytes) -> None:
        """Accept the requester as a member's replacement if it has answered at that member's address.

        `incarnation` is the id of the requester's data directory. If nobody answered, try the requester's own address.
        """
        self._identifying.discard(raft_id)
        if isinstance(found, Identity):
            self._note_contact(raft_id)
            if found.unjoined and found.incarnation == incarnation:
                self._identified[raft_id] = _Applicant(incarnation)
            else:
                self._warn(raft_id, "another process does")
        elif not (address := self._new_addresses.get(raft_id)):
            self._warn(raft_id, found.getErrorMessage())
        elif refusal := self._peers.failed_handshakes.get(self._peers.number_of(raft_id)):
            self._note_contact(raft_id)
            self._warn(raft_id, f"another process is there: {refusal}")
        elif self._is_silent(raft_id):
            self._identifying.add(raft_id)
            response = self._peers.fetch_server_lines(self._peers.number_of(raft_id), address)
            response.addBoth(self._new_address_probed, raft_id, address)

    def _new_address_probed(self, found: tuple[Identity, str] | Failure, raft_id: int, address: str) -> None:
        self._identifying.discard(raft_id)
        if isinstance(found, Failure):
            self._warn(raft_id, f"nor at {address}: {found.getErrorMessage()}")
        else:
            identity, server_lines = found
            self._identified[raft_id] = _Applicant(identity.incarnation, address, server_lines)

    def _warn(self, raft_id: int, why: str) -> None:
        if (raft_id, why) not in self._warned and len(self._warned) < MAX_WARNINGS:
            self._warned.add((raft_id, why))
            _log.warn(
                "an empty process asks to replace raft id {raft_id}, but does not answer at that member's peer address "
                "({why}); if the member has moved, run `znoded members replace` with its new server line",
                event="replacement_refused",
                raft_id=raft_id,
                why=printable(why),
            )

    def _may_replace(self, membership: Membership, synced: Collection[int]) -> bool:
        """Return whether a member that lost its data may be replaced now: a quorum is in sync, and no join blocks it.

        Without a quorum, the change would stay uncommitted in the log. If the member then came back with its old data
        directory, the change would commit and remove it needlessly.
        """
        configuration = self._node.configuration
        joining = configuration.learners & membership.voters
        is_busy = any(not self._is_gone(each) for each in joining)
        if is_busy and self._ticks_since_last < CATCH_UP_ELECTIONS * self._election_ticks:
            return False
        return not configuration.joint and keeps_quorum(configuration, synced, membership, membership)

    def _replace(self, membership: Membership, raft_id: int, applicant: _Applicant) -> None:
        configuration, member = self._node.configuration, membership.members[raft_id]
        incarnation, address, server_lines = applicant
        try:
            member = successor(membership.by_number, member.number, address, server_lines) if address else member
            after = membership.joined_by([member], [member.number], configuration.highest_id)
        except BadServers as error:
            self._warn(raft_id, f"it is at {address}, but {error}")
            return
        new_id = configuration.highest_id + 1
        if not (command := self._command and self._command(after, self._node.term)):
            return
        bindings = ((new_id, incarnation),) if self._peers.levels.required >= Level.SAFETY else ()
        try:
            self._node.propose_change(replace(change(after, configuration, command), bindings=bindings))
        except Refused:
            return  # the empty member retries
        elections = self._backoff_elections.get(raft_id, ABSENT_ELECTIONS)
        self._backoff_elections[new_id] = min(2 * elections, MAX_ABSENT_ELECTIONS)
        self._ticks_since_last = 0
        _log.warn(
            "member {member} came back without its data: replacing raft id {old} by {new}, a learner until it has "
            "caught up{where}",
            event="member_replaced",
            member=member.number,
            old=raft_id,
            new=new_id,
            where=address and f", at the new address {address}",
        )
