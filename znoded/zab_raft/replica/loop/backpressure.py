"""Bounds what each member's checkpoint is behind: the log after it, and what waits for it in memory.

From half of either limit on, a member names a write rate that falls to 0 at the limit. The cluster's rate is the lower
of the leader's and the best quorum's, and each member's `Throttle` keeps to it. A follower at a limit takes no entries
unless the quorum needs it: it lags, and slows nobody down.
"""

from __future__ import annotations

from struct import Struct

from znoded.feature_level import Level
from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.quorum import EVERYTHING, joint_committed
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import FrameKind
from znoded.zab_raft.replica.bus import PeerBus
from znoded.zab_raft.replica.event_log import EventLog
from znoded.zab_raft.replica.loop.throttle import Throttle
from znoded.zab_raft.replica.options import ReplicaOptions
from znoded.zab_raft.storage.checkpointer import Checkpointer

UNLIMITED = EVERYTHING
#: If no checkpoint ends, writes use half of the room that is left in this time, and two thirds in twice as long.
HALVING_S = 2
#: In election timeouts: how long a report holds, which is as long as a silent leader is followed; and how often a
#: checkpoint that failed is tried again, whatever the checkpoint interval is.
REPORT_ELECTIONS = 2
RETRY_ELECTIONS = 5

#: A `FrameKind.WRITE_RATE`: the sender's own rate in bytes a second. What follows counts from a leader: the quorum's
#: rate, and the index that a voter at its limit must have for the quorum to need it.
_REPORT = Struct(">qqq")


def write_rate(backlog_bytes: int, limit_bytes: int) -> int:
    """In bytes a second. It falls with the square of the room, so small writes go on for long."""
    room_bytes = max(0, limit_bytes - backlog_bytes)
    return UNLIMITED if 2 * room_bytes > limit_bytes else 2 * room_bytes**2 // (limit_bytes * HALVING_S)


class Backpressure:
    """Exchanges write rates with the other members over the `bus`, and sets the pace of the `throttle`."""

    def __init__(
        self,
        node: Node,
        options: ReplicaOptions,
        *,
        throttle: Throttle,
        checkpointer: Checkpointer,
        peers: Peers,
        bus: PeerBus,
        events: EventLog,
    ) -> None:
        self._node = node
        self._limit_bytes = options.storage.backlog_limit_bytes
        self._unstored_limit_bytes = options.storage.unstored_limit_bytes
        self._max_rate = min(self._limit_bytes, 4 * self._unstored_limit_bytes)
        self._tick_s = options.heartbeat_ms / 1000
        self._election_ticks = options.core.election_ticks
        self._throttle = throttle
        self._checkpointer = checkpointer
        self._peers = peers
        self._bus = bus
        self._events = events
        self._ticks = 0
        self._own_rate = self._leader_rate = self._quorum_rate = UNLIMITED
        self._needed_from_index = EVERYTHING
        self._leader_ticks_left = 0
        self._reports: dict[int, tuple[int, int]] = {}  # by raft id: its rate, and the tick at which that lapses
        self._was_limited = self._was_refusing = self._has_told = False
        bus.on(FrameKind.WRITE_RATE, self.reported)

    @property
    def is_limited(self) -> bool:
        """Writes are slowed down, in the whole cluster."""
        return min(self._leader_rate, self._quorum_rate) < UNLIMITED

    @property
    def refuses_entries(self) -> bool:
        """Only if a checkpoint would help, and under a leader that would say so if its quorum needed this member."""
        node = self._node
        stored = node.raft.log.stored
        return (
            (
                stored.backlog_bytes >= self._limit_bytes
                or self._checkpointer.unstored_bytes >= self._unstored_limit_bytes
            )
            and node.committed_index > stored.snapshot.index
            and node.leader not in (NOBODY, node.id)
            and self._peers.level_of(node.leader) >= Level.HEALING
            and (stored.last_index < self._needed_from_index or node.id not in node.configuration.deciders)
        )

    def reported(self, raft_id: int, report: bytes) -> None:
        if len(report) < _REPORT.size:
            return
        rate, quorum_rate, needed_from_index = (max(0, each) for each in _REPORT.unpack_from(report))
        lasts_ticks = REPORT_ELECTIONS * self._election_ticks
        self._reports[raft_id] = rate, self._ticks + lasts_ticks
        if raft_id == self._node.leader:
            self._leader_rate, self._quorum_rate, self._leader_ticks_left = rate, quorum_rate, lasts_ticks
            self._needed_from_index = needed_from_index

    def tick(self, is_writable: bool) -> None:
        """On a full disk nothing leaves the throttle: it would stand in the log's queue before the reconnects."""
        node = self._node
        self._ticks += 1
        backlog_bytes, unstored_bytes = node.raft.log.stored.backlog_bytes, self._checkpointer.unstored_bytes
        self._own_rate = min(
            write_rate(backlog_bytes, self._limit_bytes), write_rate(unstored_bytes, self._unstored_limit_bytes)
        )
        self._reports = {raft_id: each for raft_id, each in self._reports.items() if each[1] > self._ticks}
        if node.leading_term:
            self._leader_rate, self._quorum_rate = self._own_rate, self._best_quorum_rate()
            self._needed_from_index = EVERYTHING if self._quorum_rate else self._best_quorum_index()
            self._leader_ticks_left = REPORT_ELECTIONS * self._election_ticks
        elif self._leader_ticks_left:
            self._leader_ticks_left -= node.leader != NOBODY  # the next leader is most likely no better off
        else:
            self._leader_rate = self._quorum_rate = UNLIMITED
            self._needed_from_index = EVERYTHING
        self._report()
        self._hasten_checkpoint()
        rate = min(self._leader_rate, self._quorum_rate, self._max_rate)
        self._throttle.tick(rate * self._tick_s if is_writable else 0, self.is_limited or self._checkpointer.is_behind)
        self._log_changes(max(backlog_bytes, unstored_bytes))

    def _best_quorum_rate(self) -> int:
        """A voter that stores nothing cannot take the place of one that is behind."""
        node = self._node
        configuration = node.configuration
        rates = {each: self._reports.get(each, (UNLIMITED,))[0] for each in configuration.deciders}
        rates[node.id] = self._own_rate
        worst = min(rates.values())
        if worst == UNLIMITED:
            return worst
        storing = self._storing_voters()
        rates = {each: rate if each in storing else worst for each, rate in rates.items()}
        return joint_committed(configuration.voters, configuration.outgoing, rates)

    def _best_quorum_index(self) -> int:
        """Who has less is not needed, and would take its whole lag on top of its limit. 0 if all are needed."""
        node = self._node
        indexes = {each: node.progress[each].match_index for each in self._storing_voters() - {node.id}}
        indexes[node.id] = EVERYTHING
        return joint_committed(node.configuration.voters, node.configuration.outgoing, indexes)

    def _storing_voters(self) -> set[int]:
        node = self._node
        others = ((each, node.progress[each]) for each in node.configuration.deciders if each != node.id)
        return {node.id} | {
            each
            for each, progress in others
            if not (progress.is_silent or progress.is_stalled) and self._peers.connected(each)
        }

    def _report(self) -> None:
        """While there is something to say, and once more."""
        has_news = self._own_rate < UNLIMITED or bool(self._node.leading_term and self.is_limited)
        if has_news or self._has_told:
            self._bus.send(
                FrameKind.WRITE_RATE, _REPORT.pack(self._own_rate, self._quorum_rate, self._needed_from_index)
            )
        self._has_told = has_news

    def _hasten_checkpoint(self) -> None:
        is_retry_due = self._ticks % (RETRY_ELECTIONS * self._election_ticks) == 0
        if self._own_rate < UNLIMITED and (is_retry_due or not self._checkpointer.is_stuck):
            self._checkpointer.begin()

    def _voters_behind(self) -> list[int]:
        node = self._node
        rates = {raft_id: rate for raft_id, (rate, _) in self._reports.items()} | {node.id: self._own_rate}
        return [each for each in node.configuration.deciders if rates.get(each, UNLIMITED) < UNLIMITED]

    def _log_changes(self, backlog_bytes: int) -> None:
        is_limited, is_refusing = self.is_limited, self.refuses_entries
        if is_limited != self._was_limited:
            self._events.backpressure(is_limited, self._voters_behind())
        if is_refusing and not self._was_refusing:
            self._events.backlog_full(backlog_bytes)
        self._was_limited, self._was_refusing = is_limited, is_refusing
