"""The messages between members that are not Raft's: surveys and session reports."""

from __future__ import annotations

from functools import partial

from znoded.server.sessions.expiry_log import ADDRESSES, ReportedAddresses
from znoded.server.state import ServerState
from znoded.status.cluster_survey import NOT_CONNECTED, TOO_OLD, Neighbour, Place
from znoded.zab_raft.peers.wire import FRAME_LEVELS, FrameKind
from znoded.zab_raft.replica.replica import Replica


def other_members(replica: Replica) -> list[Neighbour]:
    """The other members, learners included. There are none while this member has not joined its cluster."""
    if replica.standalone or not replica.has_entered:
        return []
    return [member_neighbour(replica, raft_id) for raft_id in replica.bus.recipients(FrameKind.SURVEY)]


def member_neighbour(replica: Replica, raft_id: int) -> Neighbour:
    """The neighbour for a raft id, which the membership may not have yet."""
    member, level = replica.membership.members.get(raft_id), replica.level_of(raft_id)
    number = member.number if member else None
    fault = NOT_CONNECTED if not level else TOO_OLD if level < FRAME_LEVELS[FrameKind.SURVEY] else ""
    send = partial(replica.bus.send_to, raft_id, FrameKind.SURVEY)
    return Neighbour(raft_id, Place.ABOVE, f"member {number}", send, fault, number)


class HeardSessions:
    """The leader's end of the members' session reports. `addresses.applied` has to be called regularly."""

    def __init__(self, state: ServerState, replica: Replica) -> None:
        self.addresses = ReportedAddresses(state.sessions)
        self._state = state
        self._sessions = state.sessions
        self._replica = replica

    def reported(self, _raft_id: int, payload: bytes) -> None:
        """A member heard these sessions, or reports the addresses of its clients."""
        if payload.startswith(ADDRESSES):
            self.addresses.reported(payload, self._replica.last_index)
        elif self._sessions.leads():  # or it would give a connection here time that the leader does not know of
            self._sessions.reported(payload, self._state.monotonic_ms())
