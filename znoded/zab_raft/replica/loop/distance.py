"""Tells whether a leader is far from its quorum, by comparing what a batch costs with how long its commit takes.

The cost is the time from the proposal until the leader has handled the end of its own fsync. It includes the work of
sending the batch, and any wait for the disk, the reactor or a CPU. So a leader that is short of those keeps batching.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from math import inf

from znoded.zab_raft.core.node import Node

#: A leader is far if a commit takes more than this many times as long as the batch costs.
FAR_RATIO = 4
#: The majority of this many timed batches decides, so that one stall changes nothing.
SAMPLES = 5


class Distance:
    """Times one batch at a time, as TCP times one segment, and sets `is_far` from the last few."""

    def __init__(self, node: Node, seconds: Callable[[], float]) -> None:
        self.is_far = False
        #: The last log index of the batch that is being timed, or 0.
        self.timed_index = 0
        self._node = node
        self._seconds = seconds
        self._term = 0
        self._proposed_s = 0.0
        self._cost_s = inf
        self._samples: deque[bool] = deque(maxlen=SAMPLES)

    def start(self) -> None:
        """Start timing the batch that was just proposed."""
        self.timed_index, self._term = self._node.last_index, self._node.term
        self._proposed_s, self._cost_s = self._seconds(), inf

    def update(self) -> None:
        """Note whether the timed batch is stored or committed. Call this in every loop iteration while there is one."""
        log = self._node.raft.log
        if self._node.term != self._term:
            self.timed_index = 0
            return
        if self._cost_s == inf and log.stable_index >= self.timed_index:
            self._cost_s = self._seconds() - self._proposed_s
        if log.committed >= self.timed_index:
            self.timed_index = 0
            self._samples.append(self._seconds() - self._proposed_s > FAR_RATIO * self._cost_s)
            self.is_far = 2 * sum(self._samples) > len(self._samples)
