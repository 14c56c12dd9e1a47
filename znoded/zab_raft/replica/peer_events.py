"""Dispatches events from the peer connections to the replica's components."""

from __future__ import annotations

from znoded.zab_raft.causes import Cause
from znoded.zab_raft.core.messages import AppendRequest, InstallSnapshot
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.errors import ClusterAbandoned, Excluded
from znoded.zab_raft.peers.bootstrap import Denied, SeedMark, Welcome
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.wire import RAFT, Change, Forward, FrameKind, FrameRecord
from znoded.zab_raft.replica.bus import PeerBus
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.running import RunningReplica


class PeerEvents:
    """Passes frames and connection events from peers to the replica. Frames are dropped until `running` is set."""

    def __init__(self, driver: Driver, bus: PeerBus) -> None:
        self._driver = driver
        self._bus = bus
        self.running: RunningReplica | None = None

    def received(self, raft_id: int, kind: FrameKind, record: FrameRecord) -> None:
        running = self.running
        if running is None or self._driver.failed:
            return
        node = running.node
        if kind is RAFT:
            if type(record) is AppendRequest and running.backpressure.refuses_entries and record.term == node.term:
                return  # drop it; the leader retries with each heartbeat
            self._driver.guarded(node.step, record)
        elif kind is FrameKind.LINEAGE and isinstance(record, bytes):
            running.rollbacks.received(raft_id, record)
        elif raft_id in node.raft.conflicts:
            return
        elif isinstance(record, (Forward, Change)):
            running.proposals.forwarded(node, raft_id, record)
        elif isinstance(record, bytes):
            if kind not in (FrameKind.TELL, FrameKind.TRANSFER):
                self._bus.deliver(raft_id, kind, record)
            elif node.role is Role.LEADER and kind is FrameKind.TRANSFER:
                running.handover.handle_request(record[0] if record else None)
            elif node.role is Role.LEADER:
                self._bus.deliver(raft_id, kind, record)
            return  # the Raft core is not involved
        else:
            self._driver.guarded(running.digests.received, node, raft_id, record)
        self._driver.wake()

    def opened(self, raft_id: int) -> None:
        if (running := self.running) is None:
            return
        running.rollbacks.opened(raft_id)
        running.members.forget_file_report(raft_id)
        running.fitness.reconnected(raft_id)
        running.snapshots.counts.connected(raft_id)
        if raft_id == running.node.leader:
            running.elections.leader_reached()

    def closed(self, raft_id: int) -> None:
        if (running := self.running) and not self._driver.failed:
            running.fitness.alert()
            if raft_id == running.node.leader:
                running.elections.leader_closed()

    def unreachable(self, raft_id: int) -> None:
        if (running := self.running) and not self._driver.failed:
            running.node.unreachable(raft_id)
            running.fitness.alert()

    def welcome(self, other: Identity, seed: SeedMark | None, address: str) -> Welcome | Denied | None:
        return running.members.welcome(other, seed, address) if (running := self.running) else None

    def wants_snapshot(self, message: InstallSnapshot) -> bool:
        return (running := self.running) is not None and running.snapshots.wants(message)

    def snapshot_arrived(self, message: InstallSnapshot, path: str) -> None:
        if running := self.running:
            running.snapshots.arrived(message, path)

    def snapshot_progressed(self, raft_id: int) -> None:
        if running := self.running:
            running.snapshots.progressed(raft_id)

    def snapshot_finished(self, raft_id: int, delivered: bool) -> None:
        if running := self.running:
            running.snapshots.finished(raft_id, delivered)

    def refused(self, cause: Cause | None) -> None:
        if (running := self.running) is None or self._driver.closed:
            return
        if cause is Cause.ADDED_AGAIN:
            self._driver.fail(Excluded("this member was replaced, or removed from the cluster and added again"))
        elif cause in (None, Cause.HELD, Cause.HELD_ELSEWHERE, Cause.REMOVED):
            running.rollbacks.refused(cause)
            running.copy_check.refused(cause)

    def original_answers(self, address: str) -> None:
        if running := self.running:
            running.copy_check.original_answers(address)

    def abandoned(self, reason: str) -> None:
        """Stop the replica because `znoded recover` has replaced its cluster, so any further write would be lost."""
        self._driver.fail(ClusterAbandoned(reason))
