"""Where writes wait before they are proposed, at the member that took them. Sessions share the way out equally.

Under backpressure all writes wait for their share of a rate. Heavy ones also wait while a window of them is under way,
because every read and every session report waits until all that is committed is applied.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence

from znoded.fair_queue import FairQueue
from znoded.zab_raft.core.messages import ENTRY_OVERHEAD_BYTES
from znoded.zab_raft.replica.loop.own_proposals import ChangeRequest, OwnProposals, Proposal
from znoded.zab_raft.replica.machine import Flow

#: Parts of the backlog's limit: what session commands may add once writes have stopped, and what may be under way.
RESERVE_PARTS = 4
WINDOW_PARTS = 8
#: The weight of the commands that may be under way from one member.
WINDOW_WEIGHT = 4 << 20


class Throttle:
    """Passes proposals on to `own`, those of one flow in order.

    While `waiting_limit_bytes` wait, session commands wait too: each new connection could add another write.
    """

    def __init__(
        self,
        own: OwnProposals,
        flow_of: Callable[[bytes], Flow | None],
        weight_of: Callable[[Sequence[bytes]], int],
        limit_bytes: int,
        waiting_limit_bytes: int,
    ) -> None:
        #: What waits.
        self.count = self.size_bytes = 0
        self._own = own
        self._flow_of = flow_of
        self._weight_of = weight_of
        self._waiting_limit_bytes = waiting_limit_bytes
        self._window_bytes = limit_bytes // WINDOW_PARTS
        self._full_reserve_bytes = self._reserve_bytes = limit_bytes // RESERVE_PARTS
        self._passed = self._weight = 0
        self._heavy: deque[tuple[int, int]] = deque()  # under way: `_passed` behind them, and their weight
        self._is_paced = False
        self._credit_bytes = 0.0
        self._queue: FairQueue[tuple[Proposal, int]] = FairQueue()  # each with its weight

    def add(self, commands: Sequence[bytes]) -> None:
        if not self._is_paced and not self.count:
            weight = self._weight_of(commands)
            if not weight or self._weight_under_way() + weight <= WINDOW_WEIGHT:
                self._pass(commands, weight)
                return
        for command in commands:
            self._admit(command, command)
        self.release()

    def add_change(self, change: ChangeRequest) -> None:
        self._admit(change, change.command)
        self.release()

    def tick(self, allowed_bytes: float, is_limited: bool) -> None:
        """So much may be written until the next tick. After backpressure, what waits still leaves at that pace."""
        self._is_paced |= is_limited
        if allowed_bytes:
            self._reserve_bytes = self._full_reserve_bytes
            next_bytes = _cost_bytes(self._queue.first[0]) if self.count else 0
            self._credit_bytes = min(self._credit_bytes, next_bytes) + allowed_bytes
            self.release()
        else:
            self._credit_bytes = 0
        self._is_paced = is_limited or (self._is_paced and self.count > 0)

    def release(self) -> bool:
        """Pass on what there is room for, as after something was applied. True if there was any."""
        count = self.count
        while self.count and not (self._is_paced and self._own.size_bytes >= self._window_bytes):
            proposal, weight = self._queue.first
            cost_bytes = _cost_bytes(proposal) if self._is_paced else 0
            if cost_bytes > self._credit_bytes or (weight and self._weight_under_way() >= WINDOW_WEIGHT):
                break
            self._queue.pop()
            self._credit_bytes -= cost_bytes
            self.count -= 1
            self.size_bytes -= len(proposal)
            self._pass([proposal], weight)
        return self.count < count

    def _admit(self, proposal: Proposal, command: bytes) -> None:
        flow, weight = self._flow_of(command), self._weight_of([command])
        if flow is not None and (weight or self._queue.has_flow(flow.key) or self._waits_for_rate(flow)):
            self._queue.add(flow.key, (proposal, weight), max(weight, _cost_bytes(proposal)))
            self.count += 1
            self.size_bytes += len(proposal)
            return
        if flow is not None and self._is_paced:
            self._reserve_bytes -= _cost_bytes(proposal)
        self._pass([proposal], weight)

    def _waits_for_rate(self, flow: Flow) -> bool:
        has_reserve = self._reserve_bytes > 0 and self.size_bytes < self._waiting_limit_bytes
        return self._is_paced and (flow.is_write or not has_reserve)

    def _pass(self, proposals: Sequence[Proposal], weight: int) -> None:
        self._own.add(proposals)
        self._passed += len(proposals)
        if weight:
            self._heavy.append((self._passed, weight))
            self._weight += weight

    def _weight_under_way(self) -> int:
        while self._heavy and self._heavy[0][0] <= self._passed - len(self._own):
            self._weight -= self._heavy.popleft()[1]
        return self._weight


def _cost_bytes(proposal: Proposal) -> int:
    return len(proposal) + ENTRY_OVERHEAD_BYTES
