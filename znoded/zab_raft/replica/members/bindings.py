"""Binds each raft id permanently to one data directory, identified by its random id (its incarnation).

The member that bootstraps the cluster binds the members that responded to it. Every other binding is committed in the
log before an empty member gets its id. So no two directories ever vote under one id, whichever members they meet.
An empty member whose id is taken gets a new id: see `replacement`.

Below feature level 4 there are no bindings, and each member trusts the first incarnation that it saw.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct

from znoded.common.feature_level import Level
from znoded.zab_raft.causes import Cause
from znoded.zab_raft.core.conf_change import ChangeKind, ConfChange
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.peers.bootstrap import SeedMark
from znoded.zab_raft.peers.gate import why_replaced
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.members.cluster_state import ClusterState
from znoded.zab_raft.replica.members.replacement import Replacer

_APPLICANT = Struct(">Q16s")


class Binder:
    """Decides whether a member without data may take a raft id. At the leader, ties raft ids to data directories."""

    def __init__(self, peers: Peers, replacer: Replacer, has_writes: Callable[[], bool]) -> None:
        self._has_writes = has_writes
        self._peers = peers
        self._replacer = replacer
        self._applicants: dict[int, bytes] = {}

    def check_join(
        self, node: Node, cluster: ClusterState, other: Identity, raft_id: int, seed: SeedMark | None, advice: str
    ) -> str:
        """Return why the joining member `other` may not take `raft_id` yet, or "" if it may.

        Unless that would lose the member's own data (`seed`), this asks the leader to assign the id to the member's
        data directory. If another directory owns the id, the leader is asked for a new id, and `advice` is appended.
        """
        owner = self._owner(cluster, raft_id)
        has_bindings = raft_id in cluster.bindings or self._peers.levels.required >= Level.SAFETY
        if cluster.bindings.get(raft_id) == other.incarnation or (
            not has_bindings and owner in (None, other.incarnation)
        ):
            return ""
        if seed and owner is None and cluster.would_lose(raft_id, seed):
            return (
                f"the data of member {other.number} (zxid {seed.zxid:#x}) is not in the cluster, which was "
                "bootstrapped while that member was away; if it is not needed, empty its data directory"
            )
        if seed and not self._has_writes():  # if this member merely lags, another member forwards the request
            return (
                f"no client has written to the cluster, so member {other.number} keeps its data (zxid {seed.zxid:#x}) "
                "and does not join; if that is not needed, empty its data directory"
            )
        applicant = _APPLICANT.pack(raft_id, other.incarnation)
        if node.role is Role.LEADER:
            self.take_applicant(node, cluster, applicant)
        else:
            self._peers.send(node.leader, FrameKind.APPLICANT, applicant)
        if self._is_taken(node, cluster, raft_id, other.incarnation):
            return f"{why_replaced(other.number, raft_id)}{advice}"
        return f"{Cause.NOT_RECORDED_YET} {other.number} yet"

    def take_applicant(self, node: Node, cluster: ClusterState, applicant: bytes) -> None:
        """Handle an empty member's request for a raft id at the leader: queue a binding or a replacement."""
        if len(applicant) != _APPLICANT.size or node.role is not Role.LEADER:
            return
        raft_id, incarnation = _APPLICANT.unpack(applicant)
        if self._is_taken(node, cluster, raft_id, incarnation):
            self._replacer.handle_request(raft_id, incarnation)
        elif raft_id in node.configuration.learners:
            self._applicants[raft_id] = incarnation

    def _owner(self, cluster: ClusterState, raft_id: int) -> bytes | None:
        return cluster.bindings.get(raft_id) or self._peers.incarnations.known.get(raft_id)

    def _is_taken(self, node: Node, cluster: ClusterState, raft_id: int, incarnation: bytes) -> bool:
        """Return whether a data directory other than `incarnation` owns `raft_id`. Assume so for an unknown voter."""
        owner = self._owner(cluster, raft_id)
        return raft_id in node.configuration.all_voters if owner is None else owner != incarnation

    def next_change(self, node: Node, cluster: ClusterState) -> ConfChange | None:
        """Return a change that ties unassigned raft ids to data directories, or None. Clears the join requests."""
        applicants, self._applicants = self._applicants, {}
        unbound = node.configuration.members - cluster.bindings.keys()
        if not unbound or self._peers.levels.required < Level.SAFETY:
            return None
        known = {**applicants, **self._peers.incarnations.known, node.id: self._peers.identity.incarnation}
        bindings = tuple((raft_id, known[raft_id]) for raft_id in sorted(unbound & known.keys()))
        return ConfChange(ChangeKind.SIMPLE, bindings=bindings) if bindings else None
