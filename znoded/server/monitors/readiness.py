"""The readiness probe: checks that a member can serve clients, by making a linearizable read."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred

from znoded.net.reactor.interface import Reactor

#: The time limit of a readiness check. Below Kubernetes' default probe timeout of 1 s, so the prober gets a response.
PROBE_TIMEOUT_S = 0.75


class Readiness:
    """Answers readiness probes by making a linearizable read. Concurrent probes share one read in flight."""

    def __init__(
        self, reactor: Reactor, confirm: Callable[[Callable[[bool], None]], None], missing: Callable[[], str]
    ) -> None:
        """`confirm(callback)` makes a linearizable read. `missing()` returns the reason to report if that fails."""
        self._reactor = reactor
        self._confirm = confirm
        self._missing = missing
        self._is_in_flight = False
        self._waiting: list[tuple[Deferred[str], Any]] = []

    def check(self) -> Deferred[str]:
        """Return a Deferred that fires within `PROBE_TIMEOUT_S` with the reason for not being ready; "" if ready."""
        result: Deferred[str] = Deferred()
        self._waiting.append((result, self._reactor.callLater(PROBE_TIMEOUT_S, self._give_up, result)))
        if not self._is_in_flight:
            self._is_in_flight = True
            self._confirm(self._on_confirmation)
        return result

    def _on_confirmation(self, is_confirmed: bool) -> None:
        self._is_in_flight = False
        waiting, self._waiting = self._waiting, []
        text = "" if is_confirmed or not waiting else self._missing()
        for result, timer in waiting:
            timer.cancel()
            result.callback(text)

    def _give_up(self, result: Deferred[str]) -> None:
        """Answer a timed-out probe with "not ready". Its linearizable read stays in flight for later probes."""
        self._waiting = [each for each in self._waiting if each[0] is not result]
        result.callback(self._missing())
