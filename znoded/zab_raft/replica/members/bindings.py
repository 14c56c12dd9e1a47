"""Binds each raft id permanently to one data directory, identified by its random id (its incarnation).

This pairing is called a binding. The bootstrap binds the members that took part in it. Every other binding is committed
in the log before the joining member gets its raft id. So no two directories ever vote under one id.
A member that has lost its data gets a new id: see `replacement`.
Clusters below feature level 4 have no bindings: each member trusts the first directory that it saw for an id.
"""

from __future__ import annotations

from collections.abc import Callable
from struct import Struct

from znoded.common.feature_level import Level
from znoded.zab_raft.causes import Cause, Reason, cause_of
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
    """Gives each raft id to one data directory, so that a member that lost its data cannot vote under its old id."""

    def __init__(self, peers: Peers, replacer: Replacer, has_writes: Callable[[], bool]) -> None:
        self._has_writes = has_writes
        self._peers = peers
        self._replacer = replacer
        self._applicants: dict[int, bytes] = {}

    def check_join(
        self, node: Node, cluster: ClusterState, other: Identity, raft_id: int, seed: SeedMark | None, advice: str
    ) -> str:
        """Return why the joining member `other` may not take `raft_id` yet, or "" if it may.

        A raft id is reserved for one data directory. This asks the leader to reserve it for that of `other`, or for a
        new id if it is taken; the reason then ends with `advice`. `seed` is the version of any data that `other`
        brings. To protect that data, the request may be refused without asking the leader.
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
            return Reason(why_replaced(other.number, raft_id) + advice, cause_of(advice))
        text = f"the leader has not recorded the data directory of member {other.number} yet"
        return Reason(text, Cause.NOT_RECORDED_YET)

    def take_applicant(self, node: Node, cluster: ClusterState, applicant: bytes) -> None:
        """At the leader, take a joining member's (raft id, directory id): grant it that raft id, or else a new one."""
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
        """Return whether another data directory owns `raft_id`. A voter's id with no known owner counts as taken."""
        owner = self._owner(cluster, raft_id)
        return raft_id in node.configuration.all_voters if owner is None else owner != incarnation

    def next_change(self, node: Node, cluster: ClusterState) -> ConfChange | None:
        """Return a Raft change that gives raft ids without an owner to their data directories, if known; or None.

        Pending requests from joining members are consumed, whether or not they are granted.
        """
        applicants, self._applicants = self._applicants, {}
        unbound = node.configuration.members - cluster.bindings.keys()
        if not unbound or self._peers.levels.required < Level.SAFETY:
            return None
        known = {**applicants, **self._peers.incarnations.known, node.id: self._peers.identity.incarnation}
        bindings = tuple((raft_id, known[raft_id]) for raft_id in sorted(unbound & known.keys()))
        return ConfChange(ChangeKind.SIMPLE, bindings=bindings) if bindings else None
