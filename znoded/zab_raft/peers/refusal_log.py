"""Rate-limited logging of rejected peer connections."""

from __future__ import annotations

from collections.abc import Callable

from twisted.logger import Logger, LogLevel

from znoded.net.rate_limited_log import RateLimitedLog, printable
from znoded.zab_raft.causes import Cause, cause_of

#: The maximum number of lines per minute.
LINES_LIMIT = 50

log = Logger()


class RefusalLog:
    """Logs rejected connections, once a minute per host and reason and up to a total limit. Counts the rest."""

    def __init__(self, seconds: Callable[[], float]) -> None:
        self._limit = RateLimitedLog(log, seconds, _summarize, LINES_LIMIT, max_per_key=1)

    def add(self, host: str, where: str, reason: str) -> None:
        """Log that a peer connection was refused by either end. `where` names the peer; `host` keys the rate limit."""
        # These rejections are a normal part of every bootstrap and join.
        is_expected = cause_of(reason) in (Cause.NOT_JOINED_YET, Cause.NOT_RECORDED_YET)
        if self._limit.admit((host, reason), is_counted=not is_expected):
            level, outcome = (LogLevel.info, "postponed") if is_expected else (LogLevel.warn, "refused")
            text = "peer connection with {where} {outcome}: {reason}"
            log.emit(level, text, where=where, outcome=outcome, reason=printable(reason))


def _summarize(count: int) -> None:
    log.warn("{count} more peer connections were refused in the last minute", count=count)
