"""Throttles writes before they are proposed, at the member that received them. Sessions get equal shares.

There are two limits. While checkpoints lag (backpressure), the rate of all writes is limited. At all times, only so
many costly writes may be in flight, because reads and session keep-alives wait until all committed entries are applied.
Both limits, and the sessions' shares, count a command's cost in bytes as the application estimates it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from math import inf

from znoded.common.fair_queue import FairQueue
from znoded.common.write_window import WriteWindow
from znoded.zab_raft.core.messages import ENTRY_OVERHEAD_BYTES
from znoded.zab_raft.replica.loop.own_proposals import ChangeRequest, OwnProposals, Proposal
from znoded.zab_raft.replica.machine import Costs, Flow

#: Divisors of the backlog limit: for the session commands' reserve once writes have stopped, and for bytes in flight.
RESERVE_PARTS = 4
WINDOW_PARTS = 8
#: The bounds of the window, which limits the cost of one member's commands in flight and adapts to the throughput.
MIN_WINDOW_COST_BYTES = 128 << 10
WINDOW_COST_BYTES = 4 << 20
#: Heavy commands bypass the fair queue while it is empty and less than this share of the window is in use.
UNQUEUED_SHARE = 1 / 4


class Throttle:
    """Holds back writes that exceed the rate or in-flight limit, then queues them in `own` for the leader.

    Each session's writes stay in order. Commands that open, resume or close a session skip the rate limit until
    `waiting_limit_bytes` are held back, or they have used up their reserve. Then they wait too, or new connections
    could add writes without bound.
    """

    def __init__(
        self,
        own: OwnProposals,
        flow_of: Callable[[bytes], Flow | None],
        costs: Costs,
        *,
        limit_bytes: int,
        waiting_limit_bytes: int,
        clock_s: Callable[[], float],
        read_delay_s: Callable[[], float] = lambda: 0,
    ) -> None:
        #: The number and total size of the queued proposals.
        self.count = self.size_bytes = 0
        self._own = own
        self._flow_of = flow_of
        self._costs = costs
        self._waiting_limit_bytes = waiting_limit_bytes
        self._window_bytes = limit_bytes // WINDOW_PARTS
        self._full_reserve_bytes = self._reserve_bytes = limit_bytes // RESERVE_PARTS
        self._passed = self._paced_until = self._heavy_bytes = 0
        self._heavy: deque[tuple[int, int]] = deque()  # heavy commands in flight: (sequence by `_passed`, cost)
        self._heavy_window = WriteWindow(MIN_WINDOW_COST_BYTES, clock_s, read_delay_s)
        self._applied_heavy_bytes = self._max_heavy_bytes = 0
        self._is_paced = False
        self._credit_bytes = 0.0
        self._max_charge_bytes = inf  # without backpressure, no command waits for more than one tick's credit
        self._queue: FairQueue[Proposal] = FairQueue(self._cost_of, costs.is_abandoned)

    def add(self, commands: Sequence[bytes]) -> None:
        if not self._is_paced and not self.count and self._costs.are_light(commands):
            self._pass(commands)
            return
        self._update_window()
        for command in commands:
            self._admit(command, command)
        self.release()

    def add_change(self, change: ChangeRequest) -> None:
        self._admit(change, change.command)
        self.release()

    def pace(self) -> None:
        """Start limiting the write rate now rather than at the next tick, because checkpoints have begun to lag."""
        self._is_paced, self._max_charge_bytes = True, inf

    def tick(self, allowed_bytes: float, is_limited: bool) -> None:
        """Allow `allowed_bytes` of writes until the next tick. `is_limited` turns the enforcement of this limit on.

        Once it is false again, the limit is still enforced until the writes that were held back have all been passed
        on.
        """
        self._is_paced |= is_limited
        self._max_charge_bytes = allowed_bytes if allowed_bytes and not is_limited else inf
        if allowed_bytes:
            self._reserve_bytes = self._full_reserve_bytes
            next_bytes = self._queue.next_cost() if self.count else 0
            self._credit_bytes = min(self._credit_bytes, next_bytes) + allowed_bytes
            self.release()
        else:
            self._credit_bytes = 0
        self._paced_until = self._passed + self.count if is_limited else self._paced_until
        self._is_paced = is_limited or self._passed < self._paced_until

    def update_window(self, fsync_ms: int) -> None:
        """Adapt the in-flight limit to the throughput and to the cluster's fsync time. Call this at each tick."""
        self._heavy_window.fsync_ms = fsync_ms
        self._update_window()

    def release(self) -> bool:
        """Pass on as many queued proposals as the rate and in-flight limits allow. Return whether any were passed."""
        if count := self.count:
            self._update_window()
        while self.count and self._has_window():
            cost_bytes = self._queue.next_cost()
            if self._is_paced:
                if min(cost_bytes, self._max_charge_bytes) > self._credit_bytes:
                    break
                self._credit_bytes = max(0, self._credit_bytes - cost_bytes)
            proposal = self._queue.pop()
            self.count -= 1
            self.size_bytes -= len(proposal)
            self._pass_heavy(proposal, cost_bytes)
        return self.count < count

    def _admit(self, proposal: Proposal, command: bytes) -> None:
        is_light = self._costs.are_light([command])
        if (
            not (is_light or self._is_paced or self.count)
            and self._heavy_bytes < UNQUEUED_SHARE * self._max_heavy_bytes
        ):
            self._pass_heavy(proposal, self._cost_of(proposal))
            return
        flow = self._flow_of(command)
        if flow is not None and (self._queue.has_flow(flow.key) or self._waits_for_rate(flow) or not is_light):
            self._queue.add(flow.key, proposal, self._costs.assumed(command))
            self.count += 1
            self.size_bytes += len(proposal)
            return
        if flow is not None and self._is_paced:
            self._reserve_bytes -= len(proposal) + ENTRY_OVERHEAD_BYTES
        self._pass([proposal])

    def _waits_for_rate(self, flow: Flow) -> bool:
        has_reserve = self._reserve_bytes > 0 and self.size_bytes < self._waiting_limit_bytes
        return self._is_paced and (flow.is_write or not has_reserve)

    def _pass(self, proposals: Sequence[Proposal]) -> None:
        self._own.add(proposals)
        self._passed += len(proposals)

    def _pass_heavy(self, proposal: Proposal, cost_bytes: int) -> None:
        self._pass([proposal])
        self._heavy.append((self._passed, cost_bytes))
        self._heavy_bytes += cost_bytes

    def _update_window(self) -> None:
        applied = self._passed - len(self._own)
        while self._heavy and self._heavy[0][0] <= applied:
            _, cost_bytes = self._heavy.popleft()
            self._heavy_bytes -= cost_bytes
            self._applied_heavy_bytes += cost_bytes
        window_bytes = self._heavy_window.update(self._applied_heavy_bytes, self._heavy_bytes)
        self._max_heavy_bytes = min(window_bytes, WINDOW_COST_BYTES)

    def _has_window(self) -> bool:
        is_log_behind = self._is_paced and self._own.size_bytes >= self._window_bytes
        return self._heavy_bytes < self._max_heavy_bytes and not is_log_behind

    def _cost_of(self, proposal: Proposal) -> int:
        return self._costs.of(proposal if isinstance(proposal, bytes) else proposal.command) + ENTRY_OVERHEAD_BYTES
