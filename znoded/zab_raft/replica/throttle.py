"""Where writes wait under backpressure: at the member that took them, before they are proposed.

The rate is shared equally between the flows (self-clocked fair queueing), so a client that writes little waits little.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from heapq import heappop, heappush

from znoded.zab_raft.core.messages import ENTRY_OVERHEAD_BYTES
from znoded.zab_raft.replica.machine import Flow
from znoded.zab_raft.replica.own_proposals import OwnProposals, Proposal

#: While so much waits, session commands wait too: each new connection could add another write.
WAITING_BYTES_LIMIT = 256 << 20
#: Parts of the backlog's limit: what session commands may add once writes have stopped, and what may be under way.
RESERVE_PARTS = 4
WINDOW_PARTS = 8


class Throttle:
    """Passes proposals on to `own`, those of one flow in order. Without backpressure it passes on all at once."""

    def __init__(self, own: OwnProposals, flow_of: Callable[[bytes], Flow | None], limit_bytes: int) -> None:
        #: What waits.
        self.count = self.size_bytes = 0
        self._own = own
        self._flow_of = flow_of
        self._window_bytes = limit_bytes // WINDOW_PARTS
        self._full_reserve_bytes = self._reserve_bytes = limit_bytes // RESERVE_PARTS
        self._is_on = False
        self._credit_bytes = 0.0
        self._queues: dict[bytes, deque[Proposal]] = {}
        self._turns: list[tuple[int, bytes]] = []  # a heap: when the first proposal of each queue is due
        self._clock = 0

    def add(self, proposals: Sequence[Proposal]) -> None:
        if not self._is_on:
            self._own.add(proposals)
            return
        for proposal in proposals:
            flow = self._flow_of(proposal if isinstance(proposal, bytes) else proposal.command)
            if flow is None:
                self._own.add([proposal])
            elif flow.is_write or flow.key in self._queues or not self._has_reserve:
                self._hold(flow.key, proposal)
            else:
                self._reserve_bytes -= _cost_bytes(proposal)
                self._own.add([proposal])
        self._release()

    def tick(self, allowed_bytes: float, is_limited: bool) -> None:
        """So much may be written until the next tick. After backpressure, what waits still leaves at that pace."""
        if allowed_bytes:
            self._reserve_bytes = self._full_reserve_bytes
            next_bytes = _cost_bytes(self._queues[self._turns[0][1]][0]) if self._turns else 0
            self._credit_bytes = min(self._credit_bytes, next_bytes) + allowed_bytes
            self._release()
        else:
            self._credit_bytes = 0
        self._is_on = is_limited or self.count > 0

    @property
    def _has_reserve(self) -> bool:
        return self._reserve_bytes > 0 and self.size_bytes < WAITING_BYTES_LIMIT

    def _hold(self, key: bytes, proposal: Proposal) -> None:
        if key not in self._queues:
            self._queues[key] = deque()
            heappush(self._turns, (self._clock + _cost_bytes(proposal), key))
        self._queues[key].append(proposal)
        self.count += 1
        self.size_bytes += len(proposal)

    def _release(self) -> None:
        while self._turns and self._own.size_bytes < self._window_bytes:
            queue = self._queues[self._turns[0][1]]
            if _cost_bytes(queue[0]) > self._credit_bytes:
                return
            self._clock, key = heappop(self._turns)
            proposal = queue.popleft()
            self._credit_bytes -= _cost_bytes(proposal)
            self.count -= 1
            self.size_bytes -= len(proposal)
            self._own.add([proposal])
            if queue:
                heappush(self._turns, (self._clock + _cost_bytes(queue[0]), key))
            else:
                del self._queues[key]


def _cost_bytes(proposal: Proposal) -> int:
    return len(proposal) + ENTRY_OVERHEAD_BYTES
