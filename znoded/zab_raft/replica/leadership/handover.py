"""Leadership transfer: on request, at a stop, and to a voter that ranks better."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from znoded.backoff import Backoff
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.fitness.fitness import Fitness
from znoded.zab_raft.replica.fitness.ranking import UNFIT
from znoded.zab_raft.replica.fitness.report import LASTING_S, MAX_PAUSE_S, UNLIMITED
from znoded.zab_raft.replica.members.tracker import MembershipTracker


class Handover:
    """Chooses the successor, and the time."""

    def __init__(
        self,
        node: Node,
        driver: Driver,
        members: MembershipTracker,
        fitness: Fitness,
        events: EventLog,
        random_below: Callable[[int], int],
    ) -> None:
        self._node = node
        self._driver = driver
        self._members = members
        self._fitness = fitness
        self._events = events
        self._random_below = random_below
        #: By whether this member is sick, so that handovers to a preferred member delay none that is needed.
        self._pauses = {is_sick: Backoff(LASTING_S, MAX_PAUSE_S) for is_sick in (False, True)}
        self._tried_term = self._quiet_ticks = 0

    def tick(self) -> None:
        """A leader that blocks all writes yields at once; any other when it has been outranked for a while."""
        node, fitness = self._node, self._fitness
        own, report = fitness.ranks[node.id], fitness.reports[node.id]
        is_sick = own.fault > 0 or own.grade >= UNFIT
        may_yield = is_sick or fitness.chosen != (node.id, node.term)
        better = [each for each in self._successors() if may_yield and fitness.worst_rank(each).order < own.order]
        has_lasted = fitness.lasts("outranked", bool(better)) or fitness.verdicts[node.id].grade >= UNFIT
        # Proposals wait during a transfer, so they get as much time between two that fail.
        self._quiet_ticks = node.raft.options.election_ticks if self.is_handing_over else self._quiet_ticks - 1
        target = self._best(filter(self._keeps_up, better))
        if target is None or self._quiet_ticks > 0:
            return
        is_lossy = own.cause == "network"  # it blocks too, but the loss may follow the leadership
        blocks = report.is_full or report.hangs or (report.cannot_checkpoint and report.write_rate < UNLIMITED)
        is_urgent = (is_sick and blocks) or (is_lossy and self._tried_term == node.term)
        if is_urgent or ((has_lasted or is_lossy) and self._pauses[is_sick].is_due(self._driver.reactor.seconds())):
            if self._tried_term != node.term:
                self._events.handing_over(target, own, fitness.ranks[target])
            self._tried_term = node.term
            self._transfer(target)

    def resign(self) -> None:
        """This member stops: if it leads, let the best other voter lead."""
        if not self.is_handing_over and (target := self._best(self._successors())):
            self._transfer(target)

    def requested(self, number: int | None) -> None:
        """An operator wants the voter with this number to lead, or any other one. It does for as long as it is fit."""
        node = self._node
        target = self._best(self._successors()) if number is None else self._members.membership.raft_id(number)
        if target == node.id:
            self._fitness.chosen = target, node.term
        elif target in node.configuration.voters:
            self._fitness.chosen = target, node.term + 1
            self._fitness.send_to(target)
            self._transfer(target)

    @property
    def is_handing_over(self) -> bool:
        leadership = self._node.raft.leadership
        return leadership is not None and leadership.transferee != NOBODY

    def _successors(self) -> list[int]:
        node = self._node
        voters = node.configuration.voters - {node.id}
        return [each for each in node.progress if each in voters and self._members.is_connected(each)]

    def _keeps_up(self, raft_id: int) -> bool:
        report = self._fitness.reports.get(raft_id)
        return raft_id in self._members.synced() and not (report and report.is_behind)

    def _best(self, raft_ids: Iterable[int]) -> int | None:
        def key(raft_id: int) -> tuple[bool, tuple[int, ...], int, int]:
            order, match_index = self._fitness.worst_rank(raft_id).order, self._node.progress[raft_id].match_index
            return not self._keeps_up(raft_id), order, -match_index, -self._random_below(1 << 30)

        return min(raft_ids, key=key, default=None)

    def _transfer(self, target: int) -> None:
        if not self._driver.failed:
            self._driver.guarded(self._node.transfer_leader, target)
            self._driver.wake()
