"""Writes the events that `logging.level` allows, as text or JSON, to a file, standard output or syslog.

An event is formatted by the thread that logs it, and written by the thread of an `OutputQueue`.
"""

from __future__ import annotations

import sys
import syslog
from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.logger import (
    FileLogObserver,
    ILogObserver,
    LegacyLogObserverWrapper,
    LogEvent,
    Logger,
    LogLevel,
    formatEvent,
    formatEventAsClassicLogText,
)
from twisted.python.syslog import SyslogObserver
from zope.interface import implementer

from znoded.net.log_level import threshold
from znoded.process.journal import PRIORITIES, STDOUT, is_journal, prefixed
from znoded.process.json_log import json_line
from znoded.process.log_file import LogFile
from znoded.process.output_queue import SERVER_LOG, OutputQueue, Work, Write, write_to_stream

#: An estimate of the memory that a queued event takes, besides its text.
EVENT_BYTES = 1024


@implementer(ILogObserver)
class LogOutput:
    """A Twisted log observer that queues each event for its destination. Call `queue.start` after any fork.

    `render` returns the work that writes an event, and the memory that the work holds if it is a call. An event with
    `log_more_follows` is handed over together with the next one.
    """

    def __init__(self, render: Callable[[LogEvent], tuple[Work, int]], write: Write | None = None) -> None:
        self._render = render
        #: The setting `audit.when_slow`, for the audit lines among the events.
        self.audit_when_slow = "drop"
        self.queue = OutputQueue(SERVER_LOG, write, lambda count: render(_dropped_event(count))[0])

    def __call__(self, event: LogEvent) -> None:
        if threshold.allows(event):
            when_slow = self.audit_when_slow if event.get("log_namespace") == "audit" else "drop"
            self.queue.put(*self._render(event), waits=when_slow != "drop")
            if not event.get("log_more_follows"):
                self.queue.hand_over(waits=when_slow == "wait")


def file_output(file: LogFile | None, log_format: str) -> LogOutput:
    """Return an observer that logs to `file` or stdout. No thread or rotation splits an event."""
    has_priorities = file is None and is_journal(STDOUT)

    def render(event: LogEvent) -> tuple[Work, int]:
        text = json_line(event) + "\n" if log_format == "json" else formatEventAsClassicLogText(event) or ""
        return prefixed(text, _level_of(event)) if has_priorities and text else text, 0

    return LogOutput(render, file.write if file else partial(write_to_stream, sys.stdout))


def syslog_output(prefix: str, log_format: str) -> LogOutput:
    """Return an observer that logs to syslog, with the priority of each event's level."""
    opened: Any = SyslogObserver(prefix)
    send_text = LegacyLogObserverWrapper(opened.emit)

    def render(event: LogEvent) -> tuple[Work, int]:
        priority = PRIORITIES[_level_of(event)]
        if log_format == "json":
            line = json_line(event)
            return partial(syslog.syslog, priority, line), EVENT_BYTES + len(line)
        message = formatEvent(event)  # now, since its values may change
        formatted = {**event, "log_format": "{log_message}", "log_message": message, "syslogPriority": priority}
        return partial(send_text, formatted), EVENT_BYTES + len(message)

    return LogOutput(render)


def parent_output() -> ILogObserver:
    """Return a worker's observer, which writes JSON lines to the pipe that its parent reads.

    It needs no queue. The parent never blocks on its own log, and a full pipe slows a worker instead of losing lines.
    """
    return FileLogObserver(sys.stdout, lambda event: json_line(event) + "\n" if threshold.allows(event) else None)


def _dropped_event(count: int) -> LogEvent:
    """Return the event that marks a gap in the log. It is not published, since it belongs at the gap."""
    events: list[LogEvent] = []
    observer: Any = events.append
    text = "dropped {count} log lines here: the log's reader or disk was too slow, or the write failed"
    Logger(__name__, observer=observer).error(text, event="log_lines_dropped", count=count)
    return events[0]


def _level_of(event: LogEvent) -> str:
    return str(event.get("log_level", LogLevel.info).name)
