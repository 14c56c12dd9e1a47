"""The level below which this process logs nothing: `logging.level`."""

from __future__ import annotations

from twisted.logger import LogEvent, LogLevel


class Threshold:
    """The current log level. Check `is_debug` before a debug call: Twisted builds each event before filtering it."""

    def __init__(self) -> None:
        self.set("info")

    def set(self, name: str) -> None:
        """Change the level to debug, info, warn or error."""
        self.name = name
        self.is_debug = name == "debug"
        self._level = LogLevel.levelWithName(name)

    def allows(self, event: LogEvent) -> bool:
        """Return whether to log an event. Audit events and log level changes are always logged."""
        is_exempt = event.get("log_namespace") == "audit" or event.get("event") == "log_level_changed"
        return is_exempt or bool(event.get("log_level", LogLevel.info) >= self._level)


threshold = Threshold()
