"""Logging of events that can come in floods: a few lines a minute, then a count of the rest."""

from __future__ import annotations

import codecs
import math
from collections.abc import Callable, Hashable
from typing import Any

from twisted.logger import Logger, LogLevel

from znoded.net.log_level import threshold
from znoded.net.reactor.interface import Reactor

PERIOD_S = 60.0
#: The limits on log lines per period.
LINES_PER_ADDRESS = 5
MAX_TOTAL_LINES = 50
LINES_PER_SUBJECT = 5

#: The length at which `printable` truncates text.
TEXT_CHARACTERS = 300
#: Load the codec now: its first use imports a module, which fails once a flood has used all file descriptors.
_ESCAPE = codecs.lookup("unicode_escape").name

log = Logger()


def printable(text: object) -> str:
    """Escape and truncate untrusted text, so that it can be logged as one line of ASCII."""
    escaped = str(text)[: TEXT_CHARACTERS + 1].encode(_ESCAPE).decode()
    return escaped if len(escaped) <= TEXT_CHARACTERS else escaped[:TEXT_CHARACTERS] + "..."


class RateLimitedLog:
    """A logger that writes at most `max_lines` lines per period, and at most `max_per_key` for one key.

    `summarize(count)` logs the number of suppressed lines. It is called at the end of the period if `call_later` is
    given, and otherwise by the first line or `end_period` call after that.
    """

    def __init__(
        self,
        log: Logger,
        seconds: Callable[[], float],
        summarize: Callable[[int], None],
        max_lines: float = math.inf,
        max_per_key: float = math.inf,
        call_later: Callable[[float, Callable[[], None]], object] | None = None,
    ) -> None:
        self._log = log
        self._seconds = seconds
        self._summarize = summarize
        self._max_lines = max_lines
        self._max_per_key = max_per_key
        self._call_later = call_later
        self._period_ends_s = -math.inf
        self._lines: dict[Hashable, int] = {}
        self._total = 0
        self._suppressed = 0

    @classmethod
    def about(cls, log: Logger, reactor: Reactor, subject: str, lines_per_minute: int) -> RateLimitedLog:
        """Create a rate-limited log whose summary reads "suppressed N more log lines about `subject`"."""

        def summarize(count: int) -> None:
            text = "suppressed {count} more log lines about {subject} in the last minute"
            log.warn(text, event="suppressed", count=count, subject=subject)

        return cls(log, reactor.seconds, summarize, lines_per_minute, call_later=reactor.callLater)

    def info(self, text: str, **fields: Any) -> None:
        """Log at info level, unless the rate limit is reached."""
        if self.admit():
            self._log.emit(LogLevel.info, text, **fields)

    def warn(self, text: str, **fields: Any) -> None:
        """Log a warning, unless the rate limit is reached."""
        if self.admit():
            self._log.emit(LogLevel.warn, text, **fields)

    def admit(self, key: Hashable = None, is_counted: bool = True) -> int:
        """Apply the rate limit to a line that the caller will log. Return 0 if the line must be suppressed.

        Otherwise return how many lines `key` has had in this period, including this one. If `is_counted` is false, a
        suppressed line is left out of the "suppressed N lines" summary.
        """
        self.end_period()
        lines = self._lines.get(key, 0)
        if lines < self._max_per_key and self._total < self._max_lines:
            self._lines[key] = lines + 1
            self._total += 1
            return lines + 1
        if is_counted:
            if self._call_later and not self._suppressed:
                self._call_later(max(0.0, self._period_ends_s - self._seconds()), self._report)
            self._suppressed += 1
        return 0

    def end_period(self) -> None:
        """If the period has elapsed, log the number of suppressed lines and start a new period."""
        now_s = self._seconds()
        if now_s >= self._period_ends_s:
            self._report()
            self._period_ends_s, self._total = now_s + PERIOD_S, 0
            self._lines.clear()

    def _report(self) -> None:
        count, self._suppressed = self._suppressed, 0
        if count:
            self._summarize(count)


class ClientLog:
    """A rate-limited log of clients that broke a rule or hit a limit."""

    def __init__(self, monotonic_ms: Callable[[], int]) -> None:
        def seconds() -> float:
            return monotonic_ms() / 1000

        self._closed = RateLimitedLog(log, seconds, _summarize_closed, MAX_TOTAL_LINES, LINES_PER_ADDRESS)
        self._subjects = RateLimitedLog(log, seconds, lambda _count: None, max_per_key=LINES_PER_SUBJECT)

    def add(self, host: str, port: int, what: str, outcome: str = "closed") -> None:
        """Log why the client at an address was closed or refused. Over the rate limit, log at debug level."""
        number = self._closed.admit(host)
        if number or threshold.is_debug:
            level = LogLevel.info if number else LogLevel.debug
            log.emit(level, outcome + " {host}:{port}: {what}", host=host, port=port, what=printable(what))
        if number == LINES_PER_ADDRESS:
            log.info("suppressing further log lines about {host} for the rest of this minute", host=host)

    def allows(self, subject: str) -> bool:
        """Count a log line about `subject`, and return whether its rate limit allows it. Use few distinct subjects."""
        return bool(self._subjects.admit(subject))

    def end_period(self) -> None:
        """If the period has elapsed, log the number of suppressed lines."""
        self._closed.end_period()


def _summarize_closed(count: int) -> None:
    log.info("closed {count} more connections in the last minute; their log lines were suppressed", count=count)
