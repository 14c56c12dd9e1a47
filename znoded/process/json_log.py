"""Log events as JSON, one object a line, for a file, standard output or syslog."""

from __future__ import annotations

import json
import math
import syslog
from datetime import UTC, datetime
from typing import Any

from twisted.logger import FileLogObserver, ILogObserver, LogEvent, LogLevel, formatEvent
from zope.interface import implementer

_PRIORITIES = {
    LogLevel.debug: syslog.LOG_DEBUG,
    LogLevel.info: syslog.LOG_INFO,
    LogLevel.warn: syslog.LOG_WARNING,
    LogLevel.error: syslog.LOG_ERR,
    LogLevel.critical: syslog.LOG_CRIT,
}


def json_line(event: LogEvent) -> str:
    """An event as ASCII without a line break, whatever text a client got into it.

    Only an event with a name has `fields`. Other lines may carry whole objects, of which their text shows a part.
    """
    record = {
        "time": datetime.fromtimestamp(event["log_time"], UTC).isoformat(timespec="milliseconds"),
        "level": event.get("log_level", LogLevel.info).name,
        "logger": event.get("log_namespace", ""),
        "message": formatEvent(event),
    }
    if isinstance(event.get("event"), str):
        fields = {name: _plain(value) for name, value in event.items() if not name.startswith("log_")}
        record |= {"event": fields.pop("event"), "fields": fields}
    if (failure := event.get("log_failure")) is not None:
        record["traceback"] = failure.getTraceback()
    return json.dumps(record)


def _plain(value: object) -> object:
    is_json = value is None or isinstance(value, str | int) or (isinstance(value, float) and math.isfinite(value))
    return value if is_json else str(value)


def json_file_observer(file: Any) -> FileLogObserver:
    """Writes each event with one call, so that neither threads nor a rotation split a line."""
    return FileLogObserver(file, lambda event: json_line(event) + "\n")


@implementer(ILogObserver)
class JsonSyslogObserver:
    """Sends each event as one syslog message, with the priority of its level."""

    def __init__(self, prefix: str) -> None:
        syslog.openlog(prefix, 0, syslog.LOG_USER)

    def __call__(self, event: LogEvent) -> None:
        """Send one event."""
        syslog.syslog(_PRIORITIES[event.get("log_level", LogLevel.info)], json_line(event))
