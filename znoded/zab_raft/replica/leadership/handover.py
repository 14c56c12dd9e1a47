"""Transfers the leadership: on request, at shutdown, or to a healthier or preferred voter, as `decide` chooses."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from typing import NamedTuple

from znoded.common.backoff import Backoff
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.fitness.fitness import Fitness
from znoded.zab_raft.replica.fitness.ranking import UNFIT, Rank
from znoded.zab_raft.replica.fitness.report import LASTING_S, MAX_PAUSE_S, PROMPT_S, UNLIMITED, Report
from znoded.zab_raft.replica.members.tracker import MembershipTracker


class Successor(NamedTuple):
    """A connected voter that could take over the leadership. The best candidate sorts first."""

    lags: bool
    order: tuple[int, ...]
    missing_entries: int
    tries: int
    raft_id: int
    has_not_recovered: bool


class Move(NamedTuple):
    """A plan to transfer the leadership to `target`, once this leader has had a better successor for `after_s`."""

    target: int
    after_s: float
    backs_off: bool


def decide(
    own: Rank, report: Report, successors: Iterable[Successor], *, is_unfit: bool, is_chosen: bool, has_tried: bool
) -> Move | None:
    """Return the leadership transfer that this leader should make, or None if it should keep leading.

    `own` and `report` describe this leader's health. `is_unfit` means that it has been unhealthy for a while,
    `is_chosen` that an operator made it the leader, and `has_tried` that it has tried a transfer in this term.
    """
    if not own.is_sick:
        successors = [] if is_chosen else [each for each in successors if not each.has_not_recovered]
    best = min(successors, default=None)
    if best is None or best.lags or best.order >= own.order:
        return None
    if own.is_sick and (report.is_full or report.hangs or (report.cannot_checkpoint and report.write_rate < UNLIMITED)):
        return Move(best.raft_id, PROMPT_S, backs_off=False)  # this leader blocks all writes
    if own.cause == "network":  # this blocks writes too, but the packet loss may move with the leadership
        return Move(best.raft_id, 0, backs_off=not has_tried)
    return Move(best.raft_id, PROMPT_S if is_unfit else LASTING_S, backs_off=True)


class Handover:
    """Transfers the leadership to another voter: on request, at shutdown, or when that voter is better suited."""

    def __init__(
        self,
        node: Node,
        driver: Driver,
        members: MembershipTracker,
        fitness: Fitness,
        events: EventLog,
        probe: Callable[[], bytes],
    ) -> None:
        self._node = node
        self._driver = driver
        self._members = members
        self._fitness = fitness
        self._events = events
        self._probe = probe
        #: Separate backoffs for a sick and a healthy leader, so that optional transfers never delay a necessary one.
        self._pauses = {is_sick: Backoff(LASTING_S, MAX_PAUSE_S) for is_sick in (False, True)}
        self._tries: Counter[int] = Counter()
        self._tried_term = self._quiet_ticks = 0
        self._outranked_s = 0.0

    def tick(self) -> None:
        node, fitness = self._node, self._fitness
        own, report, has_tried = fitness.ranks[node.id], fitness.reports[node.id], self._tried_term == node.term
        is_unfit, is_chosen = fitness.verdicts[node.id].grade >= UNFIT, fitness.chosen == (node.id, node.term)
        is_outranked = node.raft.leadership and min(each.order for each in fitness.ranks.values()) < own.order
        successors = self._successors() if is_outranked else []
        move = decide(own, report, successors, is_unfit=is_unfit, is_chosen=is_chosen, has_tried=has_tried)
        self._outranked_s = fitness.next_score(self._outranked_s, move is not None) if node.raft.leadership else 0.0
        # A transfer blocks proposals, so let them run for an election timeout between failed transfers.
        self._quiet_ticks = node.raft.options.election_ticks if self.is_handing_over else self._quiet_ticks - 1
        if move is None or self._outranked_s < move.after_s or self._quiet_ticks > 0:
            return
        if not move.backs_off or self._pauses[own.is_sick].is_due(self._driver.reactor.seconds()):
            if not has_tried:
                self._events.handing_over(move.target, own, fitness.ranks[move.target])
            self._tried_term = node.term
            self._transfer(move.target)

    def resign(self) -> None:
        """Transfer the leadership to the best other voter before shutdown, if this member leads."""
        if not self.is_handing_over and (target := self._best()):
            self._transfer(target)

    def handle_request(self, number: int | None) -> None:
        """Transfer the leadership to voter `number` (None: the best suited other voter) at an operator's request.

        The new leader is then exempt from automatic transfers for as long as it is healthy.
        """
        node = self._node
        target = self._best() if number is None else self._members.membership.raft_id(number)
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

    @property
    def is_pending(self) -> bool:
        """Whether `tick` is timing a transfer: how long this leader has been outranked, or the pause after a try."""
        return self._outranked_s > 0 or self._quiet_ticks > 0

    def _successors(self) -> list[Successor]:
        node, fitness = self._node, self._fitness
        return [
            Successor(
                lags=each not in self._members.synced() or fitness.reports.get(each, Report()).is_behind,
                order=fitness.worst_rank(each).order,
                missing_entries=node.last_index - progress.match_index,
                tries=self._tries[each],
                raft_id=each,
                has_not_recovered=fitness.has_not_recovered(each),
            )
            for each, progress in node.progress.items()
            if each != node.id and each in node.configuration.voters and self._members.is_connected(each)
        ]

    def _best(self) -> int | None:
        return min(successors).raft_id if (successors := self._successors()) else None

    def _transfer(self, target: int) -> None:
        if not self._driver.failed:
            self._tries[target] += 1
            self._driver.guarded(self._node.transfer_leader, target, self._probe() if self._members.leads else b"")
            self._driver.wake()
