"""One time budget for all client work in a reactor turn, so that peers, the disk and timers are served in between.

Work that arrives runs at once while the turn's budget lasts. The rest is queued in lanes, one for each kind of work.
Lanes get equal time, so a probe or a small read does not wait behind a thousand large lists.

Coroutines resume through it too, so that those which wait for one event do not all run at once.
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
    """Fires with the result of `event` when the turn's budget has room. Cancelling it cancels `event`."""
    resumed: Deferred[T] = Deferred(lambda _resumed: event.cancel())

    def queue(result: Any) -> None:
        scheduler_of(reactor).run(lambda: None if resumed.called else resumed.callback(result), lane)

    event.addBoth(queue)
    return resumed


#: For the work that arrives in one turn.
BUDGET_S = 0.02
#: For one queued call, which should queue its rest again after that.
QUANTUM_S = 0.005
#: Queued work runs for as long as the rest of the turn took, from one quantum up to this: half of a busy process.
#: Far below an election timeout and the shortest session timeout.
MAX_SLICE_S = 0.05

log = Logger()


def scheduler_of(reactor: Reactor) -> Scheduler:
    """The one that all ports and cells of a process share."""
    if not hasattr(reactor, "client_scheduler"):
        cast(Any, reactor).client_scheduler = Scheduler(reactor)
    return cast(Scheduler, cast(Any, reactor).client_scheduler)


class Scheduler:
    """A lane is any name for a kind of work, such as a port or an op. There must be few. Each keeps its order."""

    def __init__(self, reactor: Reactor) -> None:
        self.clock: Callable[[], float] = reactor.seconds
        #: What is left of the turn's budget, or of the quantum of the queued call that runs. May be negative.
        self.left_s = BUDGET_S
        self._call_soon = call_soon_of(reactor)
        self._lanes: dict[Hashable, deque[Callable[[], object]]] = {}
        self._used_s: dict[Hashable, float] = {}
        #: Where a new lane begins: it gains nothing by having been empty.
        self._level_s = 0.0
        self._is_scheduled = False
        self._scheduled_s = 0.0

    def run(self, call: Callable[[], object], lane: Hashable = "") -> None:
        """Call it now if there is time left and its lane is empty, and otherwise in a later turn."""
        if self.left_s <= 0 or lane in self._lanes:
            self.defer(call, lane)
            return
        ends_s = self.clock() + self.left_s
        try:
            call()
        finally:
            self.spent(ends_s)

    def defer(self, call: Callable[[], object], lane: Hashable = "") -> None:
        """Call it in a later turn, or later in this turn's queued work."""
        if lane not in self._lanes:
            self._lanes[lane] = deque()
            self._used_s[lane] = max(self._used_s.get(lane, 0.0), self._level_s)
        self._lanes[lane].append(call)
        self._schedule()

    def repeat(self, step: Callable[[], bool], lane: Hashable) -> None:
        """Take a step now, whatever is left, and queue the next while it returns True. The lane is the step's own."""
        if step() and lane not in self._lanes:
            self.defer(partial(self.repeat, step, lane), lane)

    def is_waiting(self, lane: Hashable) -> bool:
        """Whether anything is queued in this lane."""
        return lane in self._lanes

    def spent(self, ends_s: float) -> None:
        """For work that watches the clock itself: it is done, and `ends_s` was `clock() + left_s` when it began."""
        self.left_s = ends_s - self.clock()
        # To learn of a turn's end costs a turn. So little work is carried into the next one instead.
        if self.left_s < 0.75 * BUDGET_S:
            self._schedule()

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._scheduled_s = self.clock()
            self._call_soon(self._next_turn)

    def _next_turn(self) -> None:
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
        """Run the first call of the lane that has had the least time. Returns the time afterwards."""
        lane = min(self._lanes, key=self._used_s.__getitem__)
        queue = self._lanes.pop(lane)  # of lanes that have had equal time, it is now the last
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
