"""Slows writes down when checkpoints lag, to limit the log and the memory that changes take until they are stored.

Once half of either limit is used, a member reports a maximum write rate, which falls to 0 at the limit. The cluster's
rate is the lower of the leader's and the fastest quorum's, and each member's `Throttle` enforces it. A follower at a
limit drops new entries unless the quorum needs it, so it lags without slowing the cluster down.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from twisted.internet.interfaces import IDelayedCall

from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.quorum import MAX_INDEX, joint_committed
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.fitness.report import UNLIMITED, Report
from znoded.zab_raft.replica.loop.throttle import Throttle
from znoded.zab_raft.replica.options import ReplicaOptions
from znoded.zab_raft.storage.checkpointer import Checkpointer

#: If no checkpoint finishes, writes use half of the remaining headroom in this time, and two thirds in twice as long.
HALVING_S = 2
#: Election timeouts between retries of a failed checkpoint, regardless of the checkpoint interval.
RETRY_ELECTIONS = 5
#: Write releases per tick under backpressure, so that no write waits a whole tick, or long after a checkpoint.
SLICES = 5


def write_rate(backlog_bytes: int, limit_bytes: int) -> int:
    """Return the write rate allowed while `backlog_bytes` await a checkpoint, in bytes per second.

    From half of the limit on, it is proportional to the square of the room left, so the limit is approached slowly.
    """
    free_bytes = max(0, limit_bytes - backlog_bytes)
    return UNLIMITED if 2 * free_bytes > limit_bytes else 2 * free_bytes**2 // (limit_bytes * HALVING_S)


class Backpressure:
    """Computes how fast the cluster may write while checkpoints lag, and passes that rate to the `throttle`."""

    def __init__(
        self,
        node: Node,
        driver: Driver,
        options: ReplicaOptions,
        *,
        is_writable: Callable[[], bool],
        throttle: Throttle,
        checkpointer: Checkpointer,
        peers: Peers,
        reports: Mapping[int, Report],
        events: EventLog,
    ) -> None:
        self._node = node
        self._driver = driver
        self._is_writable = is_writable
        self._limit_bytes = options.storage.backlog_limit_bytes
        self._unstored_limit_bytes = options.storage.unstored_limit_bytes
        self._max_rate = min(self._limit_bytes, 4 * self._unstored_limit_bytes)
        self._tick_s = options.heartbeat_ms / 1000
        self._election_ticks = options.core.election_ticks
        self._throttle = throttle
        self._checkpointer = checkpointer
        self._peers = peers
        self._reports = reports
        self._events = events
        self._ticks = 0
        self._slices: list[IDelayedCall] = []
        self._own_rate = self._leader_rate = self._quorum_rate = UNLIMITED
        self._needed_from_index = MAX_INDEX
        self._was_limited = self._was_refusing = False

    @property
    def is_limited(self) -> bool:
        """Whether writes are being slowed down throughout the cluster."""
        return min(self._leader_rate, self._quorum_rate) < UNLIMITED

    @property
    def refuses_entries(self) -> bool:
        """Whether this follower drops the leader's new entries, because too much data is waiting for a checkpoint.

        It never does while the quorum needs it, or if it has no committed entries to checkpoint.
        """
        node, checkpointer = self._node, self._checkpointer
        stored = node.raft.log.stored
        return (
            (
                stored.backlog_bytes >= self._limit_bytes
                or (checkpointer.is_behind and checkpointer.unstored_bytes >= self._unstored_limit_bytes)
            )
            and node.committed_index > stored.snapshot.index
            and node.leader not in (NOBODY, node.id)
            and (stored.last_index < self._needed_from_index or node.id not in node.configuration.all_voters)
        )

    def with_rates(self, report: Report) -> Report:
        """Return the health report with this member's and the quorum's write rate limits filled in.

        `needed_from_index` is set too: a voter whose log reaches that index must keep accepting entries.
        """
        return report._replace(
            write_rate=self._own_rate, quorum_rate=self._quorum_rate, needed_from_index=self._needed_from_index
        )

    def tick(self) -> None:
        self._ticks += 1
        self._update_rates()
        self._hasten_checkpoint()
        self._slices = [timer for timer in self._slices if timer.active()]
        if self.is_limited:
            later, slice_s = self._driver.reactor.callLater, self._tick_s / SLICES
            self._slices += [later(each * slice_s, self._next_slice) for each in range(1, SLICES)]
        self._allow(self._tick_s / SLICES if self.is_limited else self._tick_s)

    def stop(self) -> None:
        for timer in self._slices:
            if timer.active():
                timer.cancel()

    def _next_slice(self) -> None:
        if not self._driver.failed:
            self._update_rates()
            self._allow(self._tick_s / SLICES)
            self._driver.wake()

    def _allow(self, duration_s: float) -> None:
        """Set how many bytes of client writes may be proposed during the next `duration_s`.

        That is 0 on a full disk: writes would pile up in front of the log, and delay clients that reconnect.
        """
        rate = min(self._leader_rate, self._quorum_rate, self._max_rate) if self._is_writable() else 0
        self._throttle.tick(rate * duration_s, self.is_limited or self._checkpointer.is_behind)

    def _update_rates(self) -> None:
        node = self._node
        backlog_bytes, unstored_bytes = node.raft.log.stored.backlog_bytes, self._checkpointer.unstored_bytes
        self._own_rate = min(
            write_rate(backlog_bytes, self._limit_bytes), write_rate(unstored_bytes, self._unstored_limit_bytes)
        )
        if node.leading_term:
            self._leader_rate, self._quorum_rate = self._own_rate, self._best_quorum_rate()
            self._needed_from_index = MAX_INDEX if self._quorum_rate else self._best_quorum_index()
        elif node.leader != NOBODY:  # with no leader, keep the rates: the next leader is probably no faster
            report = self._reports.get(node.leader, Report())
            self._leader_rate, self._quorum_rate = report.write_rate, report.quorum_rate
            self._needed_from_index = report.needed_from_index
        self._log_changes(max(backlog_bytes, unstored_bytes))

    def _best_quorum_rate(self) -> int:
        """Return the highest write rate (bytes/s) that a quorum allows. Stalled or absent voters count as slowest."""
        configuration, rates = self._node.configuration, self._voter_rates()
        worst = min(rates.values())
        if worst == UNLIMITED:
            return worst
        storing = self._storing_voters()
        rates = {each: rate if each in storing else worst for each, rate in rates.items()}
        return joint_committed(configuration.voters, configuration.outgoing, rates)

    def _best_quorum_index(self) -> int:
        """Return the highest log index stored by a quorum of reachable, unstalled voters; 0 if there is no such quorum.

        Commits do not need a voter below that index. If its checkpoint lags, such a voter may go on refusing entries,
        since catching up would add all of them to the data that awaits its checkpoint.
        """
        node = self._node
        storing = self._storing_voters()
        indexes = {each: MAX_INDEX if each == node.id else node.progress[each].match_index for each in storing}
        return joint_committed(node.configuration.voters, node.configuration.outgoing, indexes)

    def _storing_voters(self) -> set[int]:
        """Return the raft ids of the voters that are reachable and store new entries.

        A voter that reports a full or hung disk is left out at once: a new leader needs time to see a stall by itself.
        """
        node = self._node
        blocked = {raft_id for raft_id, report in self._reports.items() if report.hangs or report.is_full}
        voters = ((each, node.progress[each]) for each in node.configuration.all_voters - blocked)
        return {
            each
            for each, progress in voters
            if not progress.is_stalled and (each == node.id or (self._peers.connected(each) and not progress.is_silent))
        }

    def _hasten_checkpoint(self) -> None:
        is_retry_due = self._ticks % (RETRY_ELECTIONS * self._election_ticks) == 0
        if self._own_rate < UNLIMITED and (is_retry_due or not self._checkpointer.is_stuck):
            self._checkpointer.begin()

    def _voter_rates(self) -> dict[int, int]:
        node = self._node
        rates = {raft_id: each.write_rate for raft_id, each in self._reports.items()} | {node.id: self._own_rate}
        return {each: rates.get(each, UNLIMITED) for each in node.configuration.all_voters}

    def _log_changes(self, backlog_bytes: int) -> None:
        is_limited, is_refusing = self.is_limited, self.refuses_entries
        if is_limited != self._was_limited:
            self._events.backpressure(
                is_limited, [each for each, rate in self._voter_rates().items() if rate < UNLIMITED]
            )
        if is_refusing and not self._was_refusing:
            self._events.backlog_full(backlog_bytes)
        self._was_limited, self._was_refusing = is_limited, is_refusing
