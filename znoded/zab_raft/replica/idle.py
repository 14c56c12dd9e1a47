"""Tells when a replica is idle, so that its tick can skip the jobs whose inputs have not changed.

Raft itself is ticked all the same. The skipped jobs still run with each health report, once a second.
"""

from __future__ import annotations

from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.progress import Mode
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.replica.fitness.fitness import Fitness
from znoded.zab_raft.replica.fitness.meter import Meter
from znoded.zab_raft.replica.leadership.handover import Handover
from znoded.zab_raft.replica.loop.backpressure import Backpressure
from znoded.zab_raft.replica.loop.log_writer import LogWriter
from znoded.zab_raft.replica.loop.throttle import Throttle
from znoded.zab_raft.storage.checkpointer import Checkpointer


class IdleDetector:
    """Finds a replica idle once nothing has changed for a measurement window, and no job waits or counts ticks.

    A job that must react within a tick needs its input in `_read_inputs`. One that counts ticks needs its condition in
    `_is_settled`.
    """

    def __init__(
        self,
        node: Node,
        *,
        peers: Peers,
        log: LogWriter,
        checkpointer: Checkpointer,
        throttle: Throttle,
        backpressure: Backpressure,
        meter: Meter,
        fitness: Fitness,
        handover: Handover,
    ) -> None:
        self._node = node
        self._peers = peers
        self._log = log
        self._checkpointer = checkpointer
        self._throttle = throttle
        self._backpressure = backpressure
        self._meter = meter
        self._fitness = fitness
        self._handover = handover
        self._inputs: tuple[int, ...] = ()
        self._unchanged_ticks = 0
        self._was_settled = False

    def tick(self) -> bool:
        """Return whether the replica is idle at this tick."""
        before, self._inputs = self._inputs, self._read_inputs()
        self._unchanged_ticks = self._unchanged_ticks + 1 if self._inputs == before else 0
        return (
            self._was_settled
            and self._unchanged_ticks > self._fitness.window_ticks
            and not self._fitness.is_alert
            and self._checkpointer.steps is None
        )

    def jobs_ran(self) -> None:
        """Note whether the jobs of this tick have left anything for the next."""
        self._was_settled = self._is_settled()

    def _read_inputs(self) -> tuple[int, ...]:
        node, raft, meter = self._node, self._node.raft, self._meter
        return (
            raft.term,
            raft.leader,
            raft.log.last_index,
            raft.log.applied,
            raft.confirmed_index,
            node.checkpoint_wanted,
            self._fitness.leaders_commit,
            self._throttle.count,
            self._log.has_space,
            self._checkpointer.has_failed,
            meter.eventful_samples,
            meter.lacks_memory,
            meter.has_lost_files,
        )

    def _is_settled(self) -> bool:
        """Return whether all members are present and healthy, and have stored and applied the whole log."""
        node, fitness = self._node, self._fitness
        last_index = max(node.last_index, node.raft.confirmed_index, fitness.leaders_commit)
        others = node.configuration.members - {node.id}
        return (
            node.durably_applied_index == last_index
            and node.leader in fitness.reports
            and all(each in fitness.reports and self._peers.is_alive(each) for each in others)
            and all(
                each.match_index == last_index and each.mode is not Mode.SNAPSHOT for each in node.progress.values()
            )
            and not any(each.is_sick for each in fitness.ranks.values())
            and not (self._throttle.count or self._backpressure.is_limited or self._handover.is_pending)
        )
