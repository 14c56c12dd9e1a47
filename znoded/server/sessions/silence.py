"""Disconnects a client that was silent for nearly all of its session timeout, before the leader may expire its session.

Its packets may be lost while watch events still reach it. Clients take any frame for a sign that their session lives,
and this process may apply the expiry later than another one gives the lock away.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from znoded.net.reactor.types import Reactor
from znoded.server.sessions.live import LiveSession

#: Sessions that fall silent within so long share a timer.
SLOT_MS = 50


def silent_at_ms(live: LiveSession) -> int:
    """When its client is disconnected, unless it is heard. The last sixteenth is for late timers and slow clocks."""
    return live.heard_ms + live.timeout_ms - live.timeout_ms // 16


class SilenceTimer:
    """A session is looked at once per timeout, and a request costs nothing here."""

    def __init__(self, reactor: Reactor, clock_ms: Callable[[], int]) -> None:
        self._reactor = reactor
        self._clock_ms = clock_ms
        self._slots: dict[int, tuple[list[LiveSession], Any]] = {}

    def watch(self, live: LiveSession) -> None:
        """The session has a connection here."""
        slot_ms = silent_at_ms(live) // SLOT_MS * SLOT_MS + SLOT_MS
        if slot_ms == live.silence_slot_ms and slot_ms in self._slots:
            return
        live.silence_slot_ms = slot_ms
        if slot_ms not in self._slots:
            delay_s = max(slot_ms - self._clock_ms(), 0) / 1000
            self._slots[slot_ms] = [], self._reactor.callLater(delay_s, self._look, slot_ms)
        self._slots[slot_ms][0].append(live)

    def stop(self) -> None:
        """Watch none any more."""
        slots, self._slots = self._slots, {}
        for _, timer in slots.values():
            timer.cancel()

    def _look(self, slot_ms: int) -> None:
        now_ms = self._clock_ms()
        for live in self._slots.pop(slot_ms)[0]:
            if live.silence_slot_ms != slot_ms:
                continue
            connections = [each for each in (live.connection, live.former) if each and not each.has_ended]
            if now_ms >= silent_at_ms(live):
                for connection in connections:
                    connection.abort()
            elif connections:
                self.watch(live)
