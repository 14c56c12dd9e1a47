"""Forwards proposals to the leader, which passes them to the Raft core in arrival order."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from znoded.zab_raft.core.conf_change import after_change
from znoded.zab_raft.core.errors import Reason, Refused
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.membership.changes import demotion, keeps_quorum
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import FORWARD, Change, Forward, FrameKind, FrameRecord
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.loop.coalescing import DelayTimer
from znoded.zab_raft.replica.loop.commit_notices import CommitNotices, Removal, RemovalNotice
from znoded.zab_raft.replica.loop.group_commit import GroupCommit
from znoded.zab_raft.replica.loop.own_proposals import ChangeRequest, OwnProposals, Proposal, first_within
from znoded.zab_raft.replica.loop.throttle import Throttle
from znoded.zab_raft.replica.machine import Application, Plan, Refusal
from znoded.zab_raft.replica.members.tracker import MembershipTracker
from znoded.zab_raft.replica.options import ReplicaOptions

#: The size at which a batch is closed. A batch is applied in one step, which blocks all other work.
BATCH_BYTES_LIMIT = 1 << 20
#: The batch size from which an idle sole voter splits a batch, to apply one half while the other is fsynced.
HALVED_COMMANDS = 16


class Proposals:
    """Routes proposals to the leader's Raft core.

    A proposal is first throttled, then sent to the leader and queued there. Its sender keeps it until it is applied.
    """

    def __init__(
        self,
        node: Node,
        driver: Driver,
        members: MembershipTracker,
        *,
        peers: Peers,
        application: Application,
        options: ReplicaOptions,
        batch_delay: DelayTimer,
    ) -> None:
        self.own = OwnProposals(application.planner.original, application.leader.stamp_bytes)
        self.throttle = Throttle(
            self.own,
            application.flow_of,
            application.costs,
            limit_bytes=options.storage.backlog_limit_bytes,
            waiting_limit_bytes=options.waiting_bytes,
            clock_s=driver.reactor.seconds,
            read_delay_s=application.read_delay_s,
        )
        self.notices = CommitNotices(node, driver, options.batch_delays)
        self.removal_notice = RemovalNotice(node, driver, peers.connected)
        #: At the leader: the proposals not yet passed to the Raft core, in arrival order.
        self.waiting: list[Proposal] = []
        self._node = node
        self._driver = driver
        self._members = members
        self._peers = peers
        self._leader = application.leader
        self._planner = application.planner
        self._group_commit = GroupCommit(driver.reactor, node, driver.wake, options.batch_delays, batch_delay)
        self._distance = self._group_commit.distance
        self._committed_index = 0
        self._batch_clients = 0  # how many clients the last batch came from
        self._change_waits = False

    @property
    def count(self) -> int:
        """How many of the proposals made here are not applied yet."""
        return len(self.own) + self.throttle.count

    @property
    def size_bytes(self) -> int:
        return self.own.size_bytes + self.throttle.size_bytes

    def add(self, commands: list[bytes]) -> None:
        self.throttle.add(commands)
        self._driver.wake()

    def add_change(self, command: bytes) -> None:
        self.throttle.add_change(ChangeRequest(command))
        self._driver.wake()

    def lead(self, node: Node) -> None:
        """At the leader, pass the queued proposals to Raft when a batch is ready, and plan who is told of a commit."""
        waiting, has_committed = len(self.waiting), node.raft.log.committed != self._committed_index
        if self._distance.timed_index:
            self._distance.update()
        if not (waiting or has_committed):
            return
        if self._group_commit.should_propose(waiting, self._batch_clients) or (waiting and self.can_resume(node)):
            self._propose(node)
        if has_committed:
            self._committed_index = node.raft.log.committed
            self.notices.schedule()

    def release(self) -> None:
        """Release throttled writes, if applying entries has freed capacity for them."""
        if self.throttle.release():
            self._driver.wake()

    def add_first(self, commands: list[bytes]) -> None:
        """Put the leader's own commands at the front of the queue. They are not resent to a later leader."""
        self.waiting[:0] = commands

    def leader_changed(self, node: Node) -> None:
        """Resend unapplied proposals to the new leader. A former leader drops those it had yet to pass to Raft."""
        if node.role is not Role.LEADER:
            self.waiting.clear()
            self._change_waits = False
            self._group_commit.stop()
        self.own.resend()

    def can_resume(self, node: Node) -> bool:
        """Return whether a membership change was waiting for all earlier entries to be applied, and they now are."""
        return self._change_waits and self._members.leads and node.applied_index == node.last_index

    def forwarded(self, node: Node, raft_id: int, record: Forward | Change) -> None:
        """Queue a follower's commands or membership change. Drop them unless this member is leader in `record.term`.

        Dropping is safe: the follower resends all of them to the next leader, in order.
        """
        proposals: Iterable[Proposal]
        if isinstance(record, Forward):
            self.notices.forwarded(raft_id)
            proposals = self._leader.stamped(record.commands)
        else:
            proposals = map(ChangeRequest, self._leader.stamped([record.command]))
        if node.raft.leadership and record.term == node.raft.term:
            self.waiting.extend(proposals)

    def send_to_leader(self, node: Node) -> None:
        """Send new proposals to the leader. If that is this member, queue them once it has applied all earlier terms.

        Proposals that cannot be sent are resent after a reconnect.
        """
        raft = node.raft
        if raft.leadership:
            self.waiting += self.own.take() if self._members.leads else ()
        elif raft.leader != NOBODY:
            for kind, record in _frames(raft.term, self.own.take()):
                if not self._peers.send(raft.leader, kind, record):
                    return

    def _propose(self, node: Node) -> None:
        """Pass queued proposals to the Raft core in order. Any that it refuses stay queued for a retry."""
        try:
            while self.waiting and self._members.leads:
                first = self.waiting[0]
                if isinstance(first, ChangeRequest):
                    self._change_waits = node.applied_index < node.last_index
                    if self._change_waits:
                        return  # a change is planned only after all earlier entries are applied
                    self._propose_change(node, first.command)
                elif len(self.waiting) >= HALVED_COMMANDS and _is_idle_sole_voter(node):
                    self._propose_commands(node, self.waiting[: len(self.waiting) // 2])
                    return
                else:
                    self._propose_commands(node, self.waiting)
        except Refused:
            return

    def propose_ahead_of_reads(self, commands: list[bytes]) -> bool:
        """Propose commands at once, ahead of the queue, so that every later linearizable read sees them.

        Outstanding client writes never delay them. Return False, with nothing proposed, if this member does not lead or
        is transferring the leadership.
        """
        if not self._members.leads:
            return False
        try:
            self._node.propose(commands, is_urgent=True)
        except Refused:
            return False
        self.own.add_ahead(commands)
        self._driver.wake()
        return True

    def _propose_commands(self, node: Node, first: list[Proposal]) -> None:
        commands = _first_commands(first)
        node.propose(commands)
        if len(node.progress) > 1:  # a sole voter waits for no clients
            self._batch_clients = self._leader.count_clients(commands) if len(commands) > 1 else 1
            self._group_commit.proposed()
        del self.waiting[: len(commands)]

    def _propose_change(self, node: Node, command: bytes) -> None:
        planned = self._planner.plan_change(command)
        if isinstance(planned, bytes):
            node.propose([planned])
        elif refusal := self._try_change(node, planned):
            node.propose([self._planner.refused_change(command, refusal)])
        else:
            return
        del self.waiting[0]

    def _try_change(self, node: Node, plan: Plan) -> Refusal | None:
        """Propose a membership change's next step. Return a reason to reject it, or raise Refused to be retried."""
        try:
            after = after_change(node.configuration, plan.change)
            before = plan.membership if plan.has_moved else self._planner.membership
            if not keeps_quorum(after, self._members.synced(), before, plan.membership):
                return Refusal.NO_QUORUM
            if first := demotion(node.configuration, after):
                node.propose_change(first)
                return None  # the request stays queued, and is planned again
            index = node.propose_change(plan.change)
        except Refused as refused:
            if refused.reason is Reason.CHANGE_PENDING:
                return Refusal.PENDING
            if refused.reason is Reason.BAD_CHANGE:
                return Refusal.IMPOSSIBLE
            raise
        del self.waiting[0]
        if removed := node.configuration.members - after.members:
            self.removal_notice.proposed(Removal(node.term, index, removed))
        return None


def _is_idle_sole_voter(node: Node) -> bool:
    return len(node.progress) == 1 and node.applied_index == node.last_index


def _first_commands(proposals: list[Proposal]) -> list[bytes]:
    """Return the next batch: the commands before the first membership change, up to about `BATCH_BYTES_LIMIT`."""
    first = first_within(proposals, BATCH_BYTES_LIMIT)
    if ChangeRequest in map(type, first):
        first = first[: list(map(type, first)).index(ChangeRequest)]
    return first[:]  # type: ignore[return-value]


def _frames(term: int, proposals: Iterable[Proposal]) -> Iterator[tuple[FrameKind, FrameRecord]]:
    """Yield the frames that forward `proposals` to the leader, in order."""
    rest = list(proposals)
    while rest:
        first = rest[0]
        if isinstance(first, ChangeRequest):
            yield FrameKind.CHANGE, Change(term, first.command)
            del rest[0]
        else:
            commands = _first_commands(rest)
            yield FORWARD, Forward(term, commands)
            del rest[: len(commands)]
