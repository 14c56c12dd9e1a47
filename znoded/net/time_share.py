"""How long queued work may run in one reactor iteration."""

from __future__ import annotations

import time

#: Far below an election timeout and the shortest session timeout.
SLICE_S_MOST = 0.05


class TimeShare:
    """A slice is as long as all other work took since the last one: a queue gets half of a busy process."""

    def __init__(self, least_s: float) -> None:
        self._least_s = least_s
        self._paused_s = time.monotonic()

    def pause(self) -> None:
        """Work is queued, and other work runs now."""
        self._paused_s = time.monotonic()

    @property
    def waited_s(self) -> float:
        """How long other work has run."""
        return time.monotonic() - self._paused_s

    def deadline_s(self) -> float:
        """When a slice that begins now ends, by `time.monotonic`."""
        return time.monotonic() + min(max(self.waited_s, self._least_s), SLICE_S_MOST)
