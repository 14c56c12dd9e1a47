"""Exchanges health reports with the other members, ranks the members, and debounces the ranking.

While all members are healthy, this runs once a second. From the first sign of a change, it runs at every tick.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import replace

from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.quorum import joint_committed
from znoded.zab_raft.membership.changes import MemberStatus
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.fitness.ranking import (
    CAUSES,
    DISTANCE_MARGIN_MS,
    FAILING,
    FAR,
    FIT,
    UNFIT,
    Fault,
    Rank,
    is_urgent,
    rank,
)
from znoded.zab_raft.replica.fitness.report import (
    LASTING_S,
    PROMPT_S,
    QUIET_MS,
    SEVERE_LOSS,
    SOME_LOSS,
    UNREACHABLE,
    WINDOW_S,
    Report,
)
from znoded.zab_raft.replica.options import ReplicaOptions


class Fitness:
    """Tracks the health of every member, including this one, to decide who should lead and serve clients.

    By raft id, `reports` has each member's measurements, `ranks` the ratings from them, `verdicts` the lasting ratings.
    """

    def __init__(
        self, node: Node, options: ReplicaOptions, peers: Peers, events: EventLog, seconds: Callable[[], float]
    ) -> None:
        self.reports = {node.id: Report(priority=options.priority, zone=options.zone)}
        self.ranks = self.verdicts = rank(self.reports, node.configuration)
        #: The raft id of the member that an operator last chose as leader, and the term of that choice.
        self.chosen = NOBODY, 0
        self._node = node
        self._peers = peers
        self._events = events
        self._seconds = seconds
        self._scale = options.time_scale
        self.window_ticks = round(WINDOW_S * self._scale * 1000 / options.heartbeat_ms)
        self._quiet_ticks = max(1, QUIET_MS // options.heartbeat_ms)
        self._alert_until_tick = self.window_ticks
        self._configuration = node.configuration
        self._ticks, self._ticked_s, self._step_s = 0, seconds(), 0.0
        #: When each member's last report arrived: (tick, ms). Reports expire by ticks, since a busy member may not have
        #: read the next report yet.
        self._received_at: dict[int, tuple[int, int]] = {}
        #: Recent (tick, round-trip time) samples for each member that has reported since it connected.
        self._round_trips_ms: dict[int, deque[tuple[int, int]]] = {}
        #: By raft id and grade: how long the member has had that grade or a worse one.
        self._scores_s: dict[tuple[int, int], float] = {}
        self._past_causes: set[tuple[int, str]] = set()

    # ---- reports

    def report_received(self, raft_id: int, payload: bytes) -> None:
        if (report := Report.decode(payload)) is None:
            return
        now_ms = round(self._seconds() * 1000)
        round_trips_ms = self._round_trips_ms.setdefault(raft_id, deque(maxlen=self.window_ticks))
        if abs(report.distance_ms - self.reports.get(raft_id, report).distance_ms) > DISTANCE_MARGIN_MS:
            self.alert()
        if report.echo_ms:
            round_trips_ms.append((self._ticks, max(0, now_ms - report.echo_ms)))
        if report.chosen_term > self.chosen[1]:
            self.chosen = self._node.id, report.chosen_term
        if raft_id not in self.reports or is_urgent(report, self.reports[raft_id]):
            self.alert()
        self.reports[raft_id], self._received_at[raft_id] = report, (self._ticks, now_ms)

    def reconnected(self, raft_id: int) -> None:
        """Discard a reconnected member's round-trip samples: it may have moved."""
        self._round_trips_ms.pop(raft_id, None)
        self.alert()

    def alert(self) -> None:
        """Exchange health reports at every tick for a while, because a member's health has changed or is bad."""
        self._alert_until_tick = self._ticks + self.window_ticks

    @property
    def is_alert(self) -> bool:
        return self._ticks <= self._alert_until_tick

    @property
    def is_report_due(self) -> bool:
        return self._ticks % self._quiet_ticks == 0 or self.is_alert

    @property
    def leaders_commit(self) -> int:
        """The commit index in the latest report of another member that leads, or 0."""
        leader = self._node.leader
        return self.reports[leader].committed_index if leader != self._node.id and leader in self.reports else 0

    def tick(self) -> None:
        """Let old reports expire, and look for packet loss or a new configuration. Call this at every tick."""
        node, now_s = self._node, self._seconds()
        self._ticks += 1
        # The step is capped, so that a single pause does not count as a lasting fault.
        self._step_s, self._ticked_s = min((now_s - self._ticked_s) / self._scale, 1), now_s
        self._forget_before(self._ticks - self.window_ticks)
        # Between followers, loss is measured on the reports' packets.
        if self._peers.has_any_loss() or node.configuration is not self._configuration:
            self._configuration = node.configuration
            self.alert()

    def update(self, measured: Report) -> None:
        """When due, send this member's health measurements to the others, and rate every member's health anew."""
        node = self._node
        if is_urgent(measured, self.reports[node.id]):
            self.alert()
        if self.is_report_due:
            self._report(measured)
            return
        for raft_id, progress in node.progress.items():
            if raft_id != node.id and progress.match_index < node.committed_index:
                self.send_to(raft_id)  # heartbeats do not show a follower how far it lags

    def _forget_before(self, first_tick: int) -> None:
        for raft_id, (tick, _) in list(self._received_at.items()):
            if tick < first_tick:
                del self._received_at[raft_id], self.reports[raft_id]
                self.alert()
        for samples in self._round_trips_ms.values():
            while len(samples) > 1 and samples[0][0] < first_tick:
                _, old_ms = samples.popleft()
                if all(each > old_ms + DISTANCE_MARGIN_MS for _, each in samples):
                    self.alert()

    def _report(self, measured: Report) -> None:
        node, lossy = self._node, self._peers.lossy()
        loss = self._quorum_cost(
            lambda each: SEVERE_LOSS if each in lossy else SOME_LOSS * bool(self._peers.fault(each))
        )
        self.reports[node.id] = measured._replace(distance_ms=self._quorum_cost(self._round_trip_ms), loss=loss)
        for raft_id in sorted(node.configuration.members - {node.id}):
            self.send_to(raft_id)
        self._update_ranks(self.reports)
        if is_urgent(self.reports[node.id], measured) or any(0 < each < LASTING_S for each in self._scores_s.values()):
            self.alert()

    def send_to(self, raft_id: int) -> None:
        now_ms, theirs = round(self._seconds() * 1000), self.reports.get(raft_id)
        report = self.reports[self._node.id]._replace(
            committed_index=self._node.committed_index,
            sent_ms=now_ms,
            echo_ms=theirs.sent_ms + now_ms - self._received_at[raft_id][1] if theirs and theirs.sent_ms else 0,
            chosen_term=self.chosen[1] if self.chosen[0] == raft_id else 0,
        )
        self._peers.send(raft_id, FrameKind.REPORT, report.encode())

    def _round_trip_ms(self, raft_id: int) -> int:
        """Return the lowest recent round-trip time to a member. Higher samples include queueing delay."""
        if not self._peers.connected(raft_id) or (raft_id in self._round_trips_ms and raft_id not in self.reports):
            return UNREACHABLE
        return min((each for _, each in self._round_trips_ms.get(raft_id, ())), default=0)

    def _quorum_cost(self, cost_of: Callable[[int], int]) -> int:
        """Return the cost, such as the round-trip time, of the costliest voter in this member's cheapest quorum."""
        node, configuration = self._node, self._node.configuration
        negated = {each: -cost_of(each) for each in configuration.all_voters if each != node.id}
        return max(0, -joint_committed(configuration.voters, configuration.outgoing, negated))

    # ---- the ranking

    def _update_ranks(self, reports: dict[int, Report]) -> None:
        """Rate each member's health from its measurements. `ranks` gets the ratings, `verdicts` the lasting ones.

        Each level of bad health has a timer, which runs up while the member is that bad and down otherwise. The level
        counts as lasting from when its timer reaches `LASTING_S` (less for a full or hung disk) until it is back at 0.
        """
        before, self.verdicts = self.verdicts, {}
        scores_s, self._scores_s = self._scores_s, {}
        self.ranks = rank(reports, self._node.configuration)
        for raft_id, now in self.ranks.items():
            needed_s = PROMPT_S if reports[raft_id].hangs or reports[raft_id].is_full else LASTING_S
            grade, last = FIT, before.get(raft_id, now._replace(grade=FIT))
            for each in (FAR, UNFIT, FAILING):
                score_s = self.next_score(scores_s.get((raft_id, each), 0.0), now.grade >= each)
                has_lasted = now.grade >= each and score_s >= needed_s
                self._scores_s[raft_id, each] = LASTING_S if has_lasted else score_s
                if has_lasted or (last.grade >= each and score_s):
                    grade = each
            cause, why = (now.cause or last.cause, now.why or last.why) if grade >= UNFIT else ("", "")
            self.verdicts[raft_id] = Rank(grade, now.fault, now.priority, cause, why)
        self._past_causes |= {(raft_id, each.cause) for raft_id, each in self.verdicts.items() if each.cause}
        if (own := self.verdicts[self._node.id]).cause != before[self._node.id].cause:
            self._events.fitness_changed(own.cause, own.why)

    def next_score(self, score_s: float, holds: bool) -> float:
        """Advance a debounce timer by one tick: up to `LASTING_S` while its condition `holds`, else down to 0."""
        return min(score_s + self._step_s, LASTING_S) if holds else max(score_s - self._step_s, 0.0)

    def has_not_recovered(self, raft_id: int) -> bool:
        """Return whether a member still has a problem, such as a slow disk, for which it was once rated unhealthy.

        This compares it with this member, because its rating stays good for as long as the quorum needs it.
        """
        own = self.reports[self._node.id]._replace(commit_ms=0)
        theirs = self.reports.get(raft_id, own)
        return any(CAUSES[cause][0](theirs, own) for each, cause in self._past_causes if each == raft_id)

    def worst_rank(self, raft_id: int) -> Rank:
        """Return the worse of a member's latest and lasting health ratings; the worst possible if it sent no data."""
        return max(self.ranks[raft_id], self.verdicts[raft_id]) if raft_id in self.ranks else _ABSENT

    def campaign_order(self, voters: frozenset[int]) -> list[int]:
        """Sort voters into the order in which they should campaign, best rank first.

        All members sort by the latest reports, so they agree. Until each connected voter has reported, they sort by
        raft id.
        """
        unreported = voters.difference(self._round_trips_ms, [self._node.id])
        ranks = {} if any(map(self._peers.connected, unreported)) else rank(self.reports, self._node.configuration)
        return sorted(voters, key=lambda each: (ranks.get(each, _ABSENT).order, each))

    @property
    def longest_distance_s(self) -> float:
        """The longest time that any healthy voter needs for a round trip to a majority of the voters."""
        fit = (
            each
            for each in self._node.configuration.voters & self.reports.keys()
            if self.worst_rank(each).grade < UNFIT
        )
        return max({0, *(self.reports[each].distance_ms for each in fit)} - {UNREACHABLE}) / 1000

    def with_fitness(self, status: MemberStatus) -> MemberStatus:
        """Return `status` with the member's zone, leader priority and health problem added, if they are known."""
        report, verdict = self.reports.get(status.raft_id), self.verdicts.get(status.raft_id)
        if report is None or verdict is None:
            return status
        return replace(status, zone=report.zone, priority=report.priority, unfit=verdict.why)


_ABSENT = Rank(FAILING, Fault.ABSENT, priority=0)
