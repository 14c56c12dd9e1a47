"""Writes the events that `logging.level` allows, as text or JSON, to a file, standard output or syslog."""

from __future__ import annotations

import sys
import syslog
from collections.abc import Callable
from typing import Any

from twisted.logger import (
    FileLogObserver,
    ILogObserver,
    LegacyLogObserverWrapper,
    LogEvent,
    LogLevel,
    formatEventAsClassicLogText,
)
from twisted.python.syslog import SyslogObserver
from zope.interface import implementer

from znoded.net.log_level import threshold
from znoded.process.journal import PRIORITIES, STDOUT, with_priority
from znoded.process.json_log import json_line
from znoded.process.log_file import LogFile


@implementer(ILogObserver)
class LogOutput:
    """A Twisted log observer that passes each event at or above the configured log level to a `write` function."""

    def __init__(self, write: Callable[[LogEvent], None]) -> None:
        self._write = write

    def __call__(self, event: LogEvent) -> None:
        if threshold.allows(event):
            self._write(event)


def file_output(file: LogFile | None, log_format: str) -> LogOutput:
    """Return an observer that logs to `file` or stdout. Each event is one write, so no thread or rotation splits it."""

    def text_of(event: LogEvent) -> str:
        text = json_line(event) + "\n" if log_format == "json" else formatEventAsClassicLogText(event) or ""
        return text if file else with_priority(text, _level_of(event), STDOUT)

    stream: Any = file or sys.stdout
    return LogOutput(FileLogObserver(stream, text_of))


def syslog_output(prefix: str, log_format: str) -> LogOutput:
    """Return an observer that logs to syslog, with the priority of each event's level."""
    opened: Any = SyslogObserver(prefix)
    send_text = LegacyLogObserverWrapper(opened.emit)

    def send(event: LogEvent) -> None:
        priority = PRIORITIES[_level_of(event)]
        if log_format == "json":
            syslog.syslog(priority, json_line(event))
        else:
            send_text({**event, "syslogPriority": priority})

    return LogOutput(send)


def _level_of(event: LogEvent) -> str:
    return str(event.get("log_level", LogLevel.info).name)
