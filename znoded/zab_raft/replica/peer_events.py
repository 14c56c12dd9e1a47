"""Passes what the peer connections report to the part of the replica that it is for."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from znoded.zab_raft.core.messages import AppendRequest, InstallSnapshot
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.errors import CellAbandoned, Excluded
from znoded.zab_raft.peers.bootstrap import Denied, SeedMark, Welcome
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.wire import Change, Forward, FrameKind, FrameRecord
from znoded.zab_raft.replica.bus import PeerBus
from znoded.zab_raft.replica.checkpoints.snapshot_transfer import SnapshotTransfer
from znoded.zab_raft.replica.driver import Lifecycle
from znoded.zab_raft.replica.leadership.elections import DISK_FAULT, Elections
from znoded.zab_raft.replica.loop.backpressure import Backpressure
from znoded.zab_raft.replica.loop.commit_notices import CommitNotices
from znoded.zab_raft.replica.loop.own_proposals import ChangeRequest
from znoded.zab_raft.replica.loop.proposals import Proposals
from znoded.zab_raft.replica.machine import LeaderListener
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.recovery.digests import Digests

#: A TELL frame that asks the leader to hand over: this, then the number of the successor or nothing. It is shorter than
#: one session id, so a leader of an older release ignores it.
TRANSFER_REQUEST = b"T"


class Receivers(NamedTuple):
    """The parts that exist once the member is in its cluster."""

    node: Node
    proposals: Proposals
    notices: CommitNotices
    digests: Digests
    members: MembershipTracker
    elections: Elections
    snapshots: SnapshotTransfer
    leader: LeaderListener
    backpressure: Backpressure


class PeerEvents:
    """A `PeerHandler`. The peer port opens before the core runs: until then `receivers()` is None."""

    def __init__(
        self,
        receivers: Callable[[], Receivers | None],
        life: Lifecycle,
        bus: PeerBus,
        wake: Callable[[], None],
        transfer_leadership: Callable[[int | None], None],
    ) -> None:
        self._receivers = receivers
        self._life = life
        self._bus = bus
        self._wake = wake
        self._transfer_leadership = transfer_leadership

    def received(self, raft_id: int, kind: FrameKind, record: FrameRecord) -> None:
        to = self._receivers()
        if to is None or self._life.failed:
            return
        node = to.node
        if kind is FrameKind.RAFT:
            if type(record) is AppendRequest and record.term == node.term and to.backpressure.refuses_entries:
                return  # as if it were lost: the leader asks again with each heartbeat
            self._life.guarded(node.step, record)
        elif isinstance(record, Forward):
            to.notices.forwarded(raft_id)
            to.proposals.take_forwarded(node, record.term, to.leader.stamped(record.commands))
        elif isinstance(record, Change):
            to.proposals.take_forwarded(node, record.term, map(ChangeRequest, to.leader.stamped([record.command])))
        elif isinstance(record, bytes):
            if kind is not FrameKind.TELL:
                self._bus.deliver(raft_id, kind, record)
            elif record == DISK_FAULT:
                to.elections.disk_fault_reported(raft_id)
            elif node.role is Role.LEADER and len(record) <= 2 and record.startswith(TRANSFER_REQUEST):
                self._transfer_leadership(record[1] if len(record) > 1 else None)
            elif node.role is Role.LEADER:
                self._bus.deliver(raft_id, kind, record)
            return  # the core has no part in it
        else:
            self._life.guarded(to.digests.received, node, raft_id, record)
        self._wake()

    def opened(self, raft_id: int) -> None:
        """What the leader was given before may be lost."""
        if (to := self._receivers()) is None:
            return
        to.members.forget_file_report(raft_id)
        to.snapshots.counts.connected(raft_id)
        if raft_id == to.node.leader:
            to.proposals.own.give_again()
            to.leader.leader_reached()
            self._wake()

    def closed(self, raft_id: int) -> None:
        if (to := self._receivers()) and not self._life.failed and raft_id == to.node.leader:
            to.elections.leader_closed()

    def unreachable(self, raft_id: int) -> None:
        if (to := self._receivers()) and not self._life.failed:
            to.node.unreachable(raft_id)

    def welcome(self, other: Identity, seed: SeedMark | None) -> Welcome | Denied | None:
        return to.members.welcome(other, seed) if (to := self._receivers()) else None

    def wants_snapshot(self, message: InstallSnapshot) -> bool:
        return (to := self._receivers()) is not None and to.snapshots.wants(message)

    def snapshot_arrived(self, message: InstallSnapshot, path: str) -> None:
        if to := self._receivers():
            to.snapshots.arrived(message, path)

    def snapshot_progressed(self, raft_id: int) -> None:
        if to := self._receivers():
            to.snapshots.progressed(raft_id)

    def snapshot_finished(self, raft_id: int, delivered: bool) -> None:
        if to := self._receivers():
            to.snapshots.finished(raft_id, delivered)

    def added_again(self) -> None:
        if not self._life.closed:
            self._life.fail(Excluded("this member was replaced, or removed from the cluster and added again"))

    def abandoned(self, reason: str) -> None:
        """What this member acknowledges from now on would be known to no one."""
        self._life.fail(CellAbandoned(reason))
