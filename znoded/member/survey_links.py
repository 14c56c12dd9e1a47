"""The other members, as neighbours in a `ClusterSurvey`."""

from __future__ import annotations

from functools import partial

from znoded.status.cluster_survey import NOT_CONNECTED, TOO_OLD, Neighbour, Place
from znoded.zab_raft.peers.wire import FRAME_LEVELS, FrameKind
from znoded.zab_raft.replica.replica import Replica


def other_members(replica: Replica) -> list[Neighbour]:
    """Learners too. None while this member has not joined its cluster."""
    if replica.standalone or not replica.has_entered:
        return []
    return [member_neighbour(replica, raft_id) for raft_id in replica.bus.recipients(FrameKind.SURVEY)]


def member_neighbour(replica: Replica, raft_id: int) -> Neighbour:
    """It may be one that this member's roster does not have yet."""
    member, level = replica.roster.members.get(raft_id), replica.level_of(raft_id)
    number = member.number if member else None
    fault = NOT_CONNECTED if not level else TOO_OLD if level < FRAME_LEVELS[FrameKind.SURVEY] else ""
    send = partial(replica.bus.send_to, raft_id, FrameKind.SURVEY)
    return Neighbour(raft_id, Place.ABOVE, f"member {number}", send, fault, number)
