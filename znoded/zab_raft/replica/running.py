"""Heartbeats during long work on the reactor, so that one large request does not cause an election.

The work calls in from its loops, in the middle of a command. Therefore the Raft core is only read here, and the
messages carry no commit index and confirm no read: they are what a delayed first heartbeat of the term would be.
"""

from __future__ import annotations

from znoded.zab_raft.core.messages import NOBODY, Heartbeat, HeartbeatResponse
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.raft import Role

#: A member that is busy for longer falls silent, so that the others replace it.
BUSY_LIMIT_S = 30.0


def signs_of_life(node: Node) -> list[Heartbeat | HeartbeatResponse]:
    """A leader's heartbeats, which reset election timers, or a follower's response, which counts for check-quorum."""
    if node.role is Role.LEADER:
        return [Heartbeat(node.id, member, node.term, 0, 0) for member in node.progress if member != node.id]
    if node.leader != NOBODY:
        return [HeartbeatResponse(node.id, node.leader, node.term, 0)]
    return []
