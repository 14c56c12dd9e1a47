"""Tracks a running replica's members and their addresses, and decides who may join or vote."""

from __future__ import annotations

from zlib import crc32

from znoded.zab_raft.causes import Cause, Reason
from znoded.zab_raft.core.conf_change import ConfChange
from znoded.zab_raft.core.errors import Refused
from znoded.zab_raft.core.messages import Entry
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.membership.changes import MemberStatus, promotion, statuses, synced
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.standing import StandingRecorder
from znoded.zab_raft.peers.bootstrap import Denied, SeedMark, Welcome
from znoded.zab_raft.peers.identity import NO_RAFT_ID, Identity
from znoded.zab_raft.peers.peers import HOW_TO_ADD, Peers
from znoded.zab_raft.replica.machine import Application
from znoded.zab_raft.replica.members.bindings import Binder
from znoded.zab_raft.replica.members.cluster_state import Addresses, ClusterState
from znoded.zab_raft.replica.members.lineage import MAX_TERMS, TermStart
from znoded.zab_raft.replica.members.replacement import Replacer
from znoded.zab_raft.replica.options import ReplicaOptions
from znoded.zab_raft.replica.startup.unused import was_always_alone
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.increment import Changes


class MembershipTracker:
    """Tracks the membership, and answers join requests. `cluster` is the metadata as of the last applied entry."""

    def __init__(
        self,
        node: Node,
        cluster: ClusterState,
        peers: Peers,
        directory: DataDirectory,
        options: ReplicaOptions,
        application: Application,
    ) -> None:
        self._node = node
        self._peers = peers
        self._directory = directory
        self._options = options
        self._machine = application.machine
        self._planner = application.planner
        self._leads_in_term = -1
        #: Whether this process has seen a leader since it started.
        self.had_leader = False
        self.cluster = cluster
        peers.placement.load(cluster.left_behind)
        self._replacer = Replacer(node, peers, options, application.membership_command)
        self._binder = Binder(peers, self._replacer, lambda: self._machine.has_writes)
        self._standing = StandingRecorder(directory)
        self._file_reports: dict[int, bytes] = {}
        self._moved_in_term = 0  # the term in which a change gave this member a new peer address

    @property
    def membership(self) -> Membership:
        """The membership as of the last applied entry. Empty if standalone, even if the data came from a cluster."""
        return self._options.membership if self._options.standalone else self._planner.membership

    @property
    def leads(self) -> bool:
        """Whether this member is the leader and accepts proposals, having applied all entries of earlier terms."""
        return self._node.leading_term == self._leads_in_term

    def began_leading(self) -> None:
        """Mark this leader as ready for proposals, now that the first entry of its term is applied."""
        self._leads_in_term = self._node.term

    @property
    def addresses(self) -> Addresses:
        """The number and peer address of each member by raft id, including members that are being removed."""
        members = self.cluster.configuration.members
        if not members:
            return self.cluster.addresses  # this member is joining, and has no snapshot yet
        return {raft_id: address for raft_id, address in self.membership.addresses.items() if raft_id in members}

    def number(self, raft_id: int) -> int:
        number, _address = self.addresses.get(raft_id, (0, ""))
        return number

    def is_connected(self, raft_id: int) -> bool:
        return raft_id == self._node.id or self._peers.connected(raft_id)

    def synced(self) -> frozenset[int]:
        """Return the connected members that have caught up. A leader whose address changed in this term is left out."""
        node = self._node
        found = synced(node.progress, node.committed_index, self.is_connected)
        return found - {node.id} if self._moved_in_term == node.term else found

    def statuses(self) -> list[MemberStatus]:
        """Return every member's status for the operator. At the leader, this includes replication progress."""
        node = self._node
        return statuses(
            self.membership,
            self.cluster.configuration,
            node.progress,
            node.committed_index,
            node.leader,
            self.is_connected,
            self._fault,
            bindings=self.cluster.bindings,
        )

    def _fault(self, raft_id: int) -> str:
        if index := self._node.raft.conflicts.get(raft_id):
            return f"it has committed other entries than this member at index {index}, see the log"
        refusal = not self.is_connected(raft_id) and self._peers.failed_handshakes.get(self.number(raft_id))
        return refusal or self._peers.fault(raft_id)

    # ---- changes

    def bind(self, change: ConfChange) -> None:
        """Record the (raft id, data directory id) pairs that `change` carries. Call this just before applying it."""
        self.cluster = self.cluster.with_bindings(change.bindings)

    def note_term(self, entry: Entry) -> None:
        """Record where a term starts, just before its first entry is applied."""
        start = TermStart(entry.term, entry.index, self._node.raft.log.term(entry.index - 1) or 0)
        self.cluster = self.cluster._replace(term_starts=(*self.cluster.term_starts, start)[-MAX_TERMS:])

    def note_command(self, index: int, command: bytes) -> None:
        """If `command` is its term's first, record its checksum, which tells apart two terms with the same number."""
        starts = self.cluster.term_starts
        if starts and starts[-1].at == index - 1:
            last = starts[-1]._replace(checksum=crc32(command))
            self.cluster = self.cluster._replace(term_starts=(*starts[:-1], last))

    def changes(self) -> Changes:
        """Return the Raft configuration and other cluster metadata as key-value pairs to write to the checkpoint."""
        return self.cluster._replace(left_behind=self._peers.placement.left_behind).changes()

    def load(self, cluster: ClusterState) -> None:
        """Replace the cluster metadata with that of an installed snapshot."""
        self.cluster = cluster
        self._peers.placement.load(cluster.left_behind)
        self._planner.bootstrap(cluster.initial_membership)

    def configuration_changed(self) -> None:
        """Take over a new Raft configuration: record it, connect to added members and drop removed ones."""
        node = self._node
        self.cluster = self.cluster.reconfigured(node.configuration)
        self.note_standing()
        self._peers.incarnations.bind(self.cluster.bindings, node.configuration.has_left)
        addresses = self.addresses
        # A member under repair knows no other members, and must not treat any as removed.
        highest_id = max(node.configuration.highest_id, node.id, *addresses) if addresses else 0
        self._peers.set_members(addresses, highest_id)

    def note_move(self, own_address: tuple[int, str] | None) -> None:
        """Record whether the membership change just applied gave this member an address where it does not listen yet.

        `own_address` is its (member number, peer address) before the change, or None if it was not a member.
        """
        node = self._node
        address = self.addresses.get(node.id)
        has_to_move = address != own_address and not (address and self._options.listens_at(address[1]))
        if has_to_move and node.configuration.all_voters != {node.id}:
            self._moved_in_term = node.term

    def note_standing(self) -> None:
        """Save the list of other voters to a file, so that a start with damaged data knows if peers can repair it."""
        self._standing.note(self._node, self.leads)

    # ---- joining

    def admit(self, node: Node) -> None:
        """At the leader, propose what joining members need next: a raft id for their data directory, or a vote."""
        if self._options.standalone:
            return
        self._replacer.count_silence(self.membership)
        if not self.leads:
            return
        up_to_date = self.synced()
        self._replacer.tick(self.membership, up_to_date)
        change = self._binder.next_change(node, self.cluster) or promotion(
            self.membership, self.cluster.configuration, up_to_date
        )
        if change:
            try:
                node.propose_change(change)
            except Refused:
                return  # the next tick tries again

    def welcome(self, other: Identity, seed: SeedMark | None, address: str) -> Welcome | Denied | None:
        """Admit a member that asks to join, or say why it may not yet. Return None if it is not in the membership."""
        if not self.membership.members:
            number = self._directory.meta.member
            return Denied(NO_RAFT_ID, f"member {number} is new or being repaired, and does not know the members yet")
        raft_id = self.membership.raft_id(other.number)
        if raft_id is None:
            if was_always_alone(self.cluster, self.cluster.configuration.highest_id) and self._machine.is_unused:
                text = f"member {other.number} is not in the cluster, whose member runs alone and has no data yet"
                return Denied(NO_RAFT_ID, Reason(f"{text}; {HOW_TO_ADD}", Cause.UNUSED))
            return None
        initial = self.cluster.initial_membership
        elsewhere = self._replacer.note_address(address, raft_id, self.membership, initial)
        if why := self._binder.check_join(self._node, self.cluster, other, raft_id, seed, elsewhere):
            return Denied(raft_id, why)
        hidden = self._peers.placement.left_behind
        return Welcome(
            bytes.fromhex(self._directory.meta.cell),
            raft_id,
            raft_id in initial.members,
            initial.encode(),
            {each: (number, "" if peer in hidden else peer) for each, (number, peer) in self.addresses.items()},
            self.cluster.bindings,
        )

    def take_applicant(self, _raft_id: int, applicant: bytes) -> None:
        """At the leader, queue a forwarded join request, so that the joining member is granted a raft id."""
        self._binder.take_applicant(self._node, self.cluster, applicant)

    # ---- the members' configuration files

    def file_reported(self, raft_id: int, report: bytes) -> None:
        if raft_id != self._node.id:
            self._file_reports[raft_id] = report

    def forget_file_report(self, raft_id: int) -> None:
        """Forget which members a reconnected peer's configuration file lists: a restart may have changed the file."""
        self._file_reports.pop(raft_id, None)

    def file_reports(self) -> dict[int, bytes]:
        """Return each connected member's latest report of its configuration file, by member number."""
        members = self.membership.members
        return {
            members[raft_id].number: report
            for raft_id, report in self._file_reports.items()
            if raft_id in members and self.is_connected(raft_id)
        }
