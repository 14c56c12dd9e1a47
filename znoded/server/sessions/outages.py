"""The times in which the cluster made no progress, and how much of a client's silence counts despite them.

A client may be disconnected in such a time, and unable to resume. A slow disk looks like one short outage after
another, so a little of each has to count, or a dead client would keep its locks for as long as the disk is slow.
"""

from __future__ import annotations

from collections import deque
from itertools import takewhile

#: To a session, a wait is an outage if it takes longer than its timeout divided by this.
TIMEOUT_DIVISOR = 4
#: Far more than any session's silence lasts.
MAX_OUTAGES = 256


class Outages:
    """Times are milliseconds of a monotonic clock."""

    def __init__(self, now_ms: int) -> None:
        self._progress_ms = now_ms
        #: The start and the end of each, oldest first. The last one may be going on.
        self._spans: deque[tuple[int, int]] = deque(maxlen=MAX_OUTAGES)

    def note(self, progress_ms: int, now_ms: int, least_ms: int) -> None:
        """The cluster last made progress at `progress_ms`. Waits of up to `least_ms` matter to no session."""
        start_ms = self._progress_ms
        self._progress_ms = max(progress_ms, start_ms)
        end_ms = progress_ms if progress_ms > start_ms else now_ms
        if self._spans and self._spans[-1][0] == start_ms:
            self._spans.pop()
        if end_ms - start_ms > least_ms:
            self._spans.append((start_ms, end_ms))

    def timed_out_ms(self, heard_ms: int, timeout_ms: int) -> int:
        """When a session that was last heard at `heard_ms` has been silent for its timeout.

        It has a full timeout after the first outage, even if that was noticed only when its time was up: the outage
        may have begun earlier. A later one stops its clock, from the moment at which the wait becomes an outage.
        """
        if not self._spans or self._spans[-1][1] <= heard_ms:
            return heard_ms + timeout_ms
        counted_ms = timeout_ms // TIMEOUT_DIVISOR
        since = takewhile(lambda span: span[1] > heard_ms, reversed(self._spans))
        spans = [(start_ms, end_ms) for start_ms, end_ms in since if end_ms - start_ms > counted_ms]
        timed_out_ms = (spans.pop()[1] if spans else heard_ms) + timeout_ms
        for start_ms, end_ms in reversed(spans):
            if start_ms < timed_out_ms:
                timed_out_ms += end_ms - start_ms - counted_ms
        return timed_out_ms
