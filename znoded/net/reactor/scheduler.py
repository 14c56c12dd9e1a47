"""Limits the time for client work in each reactor iteration, so that peers, the disk and timers are not starved.

New work runs immediately while the iteration's budget lasts. The rest waits in lanes: one FIFO queue per kind of work.
Lanes get equal time, so a probe or a small read does not wait for a thousand large lists.
Coroutines also resume through the scheduler, so that those waiting for the same event do not all run at once.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any, TypeVar, cast

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor, call_soon_of

T = TypeVar("T")


def scheduled(reactor: Reactor, event: Deferred[T], lane: Hashable) -> Deferred[T]:
    """Return a Deferred that fires with the result of `event`, once the reactor has time for more client work.

    Until then the result waits in the scheduler's queue named `lane`. Cancelling the Deferred cancels `event`.
    """
    resumed: Deferred[T] = Deferred(lambda _resumed: event.cancel())

    def queue(result: Any) -> None:
        scheduler_of(reactor).run(lambda: None if resumed.called else resumed.callback(result), lane)

    event.addBoth(queue)
    return resumed


#: The time budget for new work in one reactor iteration.
BUDGET_S = 0.02
#: The time budget of one queued call. After that, the call should requeue its remaining work.
QUANTUM_S = 0.005
#: The maximum time for queued work per iteration, far below an election timeout and the shortest session timeout.
#: Queued work gets as much time as the rest of the iteration took (half of a busy process), and at least one quantum.
MAX_SLICE_S = 0.05

log = Logger()


def scheduler_of(reactor: Reactor) -> Scheduler:
    """Return the process-wide scheduler, creating it on first use."""
    if not hasattr(reactor, "client_scheduler"):
        cast(Any, reactor).client_scheduler = Scheduler(reactor)
    return cast(Scheduler, cast(Any, reactor).client_scheduler)


class Scheduler:
    """Runs client work within a time budget, and shares the time fairly between lanes.

    A lane is a FIFO queue for one kind of work, keyed by any value such as a port or an op. There must be few lanes.
    """

    def __init__(self, reactor: Reactor) -> None:
        self.clock: Callable[[], float] = reactor.seconds
        #: The time left of the iteration's budget, or of the running queued call's quantum. May be negative.
        self.left_s = BUDGET_S
        self._call_soon = call_soon_of(reactor)
        self._lanes: dict[Hashable, deque[Callable[[], object]]] = {}
        self._used_s: dict[Hashable, float] = {}
        #: The used time with which a new lane starts, so that a lane earns no credit while it is empty.
        self._level_s = 0.0
        self._is_scheduled = False
        self._scheduled_s = 0.0

    def run(self, call: Callable[[], object], lane: Hashable = "") -> None:
        """Run `call` now, or queue it in `lane` if that queue has calls or this reactor iteration's time is used up."""
        if self.left_s <= 0 or lane in self._lanes:
            self.defer(call, lane)
            return
        ends_s = self.clock() + self.left_s
        try:
            call()
        finally:
            self.spent(ends_s)

    def defer(self, call: Callable[[], object], lane: Hashable = "") -> None:
        """Append `call` to the queue `lane`, to run later in this reactor iteration or in a later one."""
        if lane not in self._lanes:
            self._lanes[lane] = deque()
            self._used_s[lane] = max(self._used_s.get(lane, 0.0), self._level_s)
        self._lanes[lane].append(call)
        self._schedule()

    def repeat(self, step: Callable[[], bool], lane: Hashable) -> None:
        """Run `step` now, however busy the reactor is. While it returns True, queue it in `lane` to run again.

        No other work may use `lane`.
        """
        if step() and lane not in self._lanes:
            self.defer(partial(self.repeat, step, lane), lane)

    def is_waiting(self, lane: Hashable) -> bool:
        """Return whether any call is waiting in the queue named `lane`."""
        return lane in self._lanes

    def spent(self, ends_s: float) -> None:
        """Charge work that the caller ran itself to the time that this reactor iteration allows for client work.

        Before the work, the caller computes `ends_s = clock() + left_s`. The time left is what remains until `ends_s`.
        """
        self.left_s = ends_s - self.clock()
        # Resetting the budget costs an extra iteration, so a small charge is carried over to the next one instead.
        if self.left_s < 0.75 * BUDGET_S:
            self._schedule()

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._scheduled_s = self.clock()
            self._call_soon(self._run_queued)

    def _run_queued(self) -> None:
        now_s = self.clock()
        ends_s = now_s + min(max(now_s - self._scheduled_s, QUANTUM_S), MAX_SLICE_S)
        while self._lanes:
            now_s = self._run_next(now_s)
            if now_s >= ends_s:
                break
        self.left_s = BUDGET_S
        self._is_scheduled = False
        if self._lanes:
            self._schedule()
        else:
            self._used_s.clear()

    def _run_next(self, began_s: float) -> float:
        """Run the next call from the queue that has used the least time. `began_s` is now; return the end time."""
        lane = min(self._lanes, key=self._used_s.__getitem__)
        queue = self._lanes.pop(lane)  # reinserted last, so that ties are served round-robin
        call = queue.popleft()
        self._level_s = self._used_s[lane]
        if queue:
            self._lanes[lane] = queue
        self.left_s = QUANTUM_S
        try:
            call()
        except Exception:
            log.failure("internal error in queued client work")
        now_s = self.clock()
        self._used_s[lane] += now_s - began_s
        return now_s
