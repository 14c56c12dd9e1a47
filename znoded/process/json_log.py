"""Log events as JSON, one object a line, for a file, standard output or syslog."""

from __future__ import annotations

import json
import math
from datetime import UTC, datetime

from twisted.logger import LogEvent, LogLevel, formatEvent


def json_line(event: LogEvent) -> str:
    """Format a log event as one line of ASCII JSON, even if it contains untrusted text.

    The event's other keys are output as `fields` only if it has an `event` name. Unnamed events may carry whole objects
    that are not meant to be logged.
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
