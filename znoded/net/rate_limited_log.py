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
#: Of a period each.
LINES_PER_ADDRESS = 5
LINES_IN_ALL = 50
LINES_PER_SUBJECT = 5

#: Of one text in a line.
TEXT_CHARACTERS = 300
#: Its first use imports a module, which fails when a flood has taken all file descriptors.
_ESCAPE = codecs.lookup("unicode_escape").name

log = Logger()


def printable(text: object) -> str:
    """Text that a client may have chosen, as one line of ASCII of a bounded length."""
    escaped = str(text)[: TEXT_CHARACTERS + 1].encode(_ESCAPE).decode()
    return escaped if len(escaped) <= TEXT_CHARACTERS else escaped[:TEXT_CHARACTERS] + "..."


class RateLimitedLog:
    """Lets at most `max_lines` through in a period, and `max_per_key` of them for one key.

    `summarize(count)` logs how many were suppressed: at the period's end if there is a `call_later`, else with the next
    line or `end_period`.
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
        """A log whose summary names the suppressed lines by `subject`."""

        def summarize(count: int) -> None:
            text = "suppressed {count} more log lines about {subject} in the last minute"
            log.warn(text, event="suppressed", count=count, subject=subject)

        return cls(log, reactor.seconds, summarize, lines_per_minute, call_later=reactor.callLater)

    def info(self, text: str, **fields: Any) -> None:
        """Log an expected event."""
        if self.admit():
            self._log.emit(LogLevel.info, text, **fields)

    def warn(self, text: str, **fields: Any) -> None:
        """Log an event that an operator may have to look into."""
        if self.admit():
            self._log.emit(LogLevel.warn, text, **fields)

    def admit(self, key: Hashable = None, is_counted: bool = True) -> int:
        """For a caller that logs the line itself: its number among those of its key in this period; 0 if suppressed."""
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
        """If the period is over, say what was suppressed in it, and begin the next."""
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
    """The lines about clients that broke a rule or met a limit: enough to find them, never a flood."""

    def __init__(self, monotonic_ms: Callable[[], int]) -> None:
        def seconds() -> float:
            return monotonic_ms() / 1000

        self._closed = RateLimitedLog(log, seconds, _summarize_closed, LINES_IN_ALL, LINES_PER_ADDRESS)
        self._subjects = RateLimitedLog(log, seconds, lambda _count: None, max_per_key=LINES_PER_SUBJECT)

    def add(self, host: str, port: int, what: str, outcome: str = "closed") -> None:
        """Log why the client at an address was closed or refused. Lines beyond the limit have the level debug."""
        number = self._closed.admit(host)
        if number or threshold.is_debug:
            level = LogLevel.info if number else LogLevel.debug
            log.emit(level, outcome + " {host}:{port}: {what}", host=host, port=port, what=printable(what))
        if number == LINES_PER_ADDRESS:
            log.info("suppressing further log lines about {host} for the rest of this minute", host=host)

    def allows(self, subject: str) -> bool:
        """Whether another line may be logged on one of a fixed set of subjects."""
        return bool(self._subjects.admit(subject))

    def end_period(self) -> None:
        """If the period is over, say what was suppressed in it."""
        self._closed.end_period()


def _summarize_closed(count: int) -> None:
    log.info("closed {count} more connections in the last minute; their log lines were suppressed", count=count)
