"""The level below which this process logs nothing: `logging.level`."""

from __future__ import annotations

from twisted.logger import LogEvent, LogLevel


class Threshold:
    """Callers test `is_debug` before they make a debug line, because Twisted builds an event before any filter."""

    def __init__(self) -> None:
        self.set("info")

    def set(self, name: str) -> None:
        """Change the level to debug, info, warn or error."""
        self.name = name
        self.is_debug = name == "debug"
        self._level = LogLevel.levelWithName(name)

    def allows(self, event: LogEvent) -> bool:
        """Whether to write an event. No level hides the audit log, or that the level has changed."""
        is_exempt = event.get("log_namespace") == "audit" or event.get("event") == "log_level_changed"
        return is_exempt or bool(event.get("log_level", LogLevel.info) >= self._level)


threshold = Threshold()
