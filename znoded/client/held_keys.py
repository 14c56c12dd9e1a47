"""Tracks the znodes (keys) by which a session holds locks. Keep-alives check them in turn, to detect a deleted one."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import islice

KEYS_PER_KEEP_ALIVE = 250


class HeldKeys:
    """The paths of the znodes by which a session holds locks, each with a callback for changes of the lock's state."""

    def __init__(self) -> None:
        self._reports: OrderedDict[str, Callable[[], None]] = OrderedDict()
        #: The keys that have not been confirmed since the session was last in jeopardy.
        self.unconfirmed: set[str] = set()

    def __contains__(self, key: str) -> bool:
        return key in self._reports

    def __iter__(self) -> Iterator[str]:
        return iter(self._reports)

    def add(self, key: str, report: Callable[[], None]) -> None:
        self._reports[key] = report

    def remove(self, key: str) -> None:
        """Forget the znode path of a lock that is released or lost, and run its callback."""
        self.unconfirmed.discard(key)
        if report := self._reports.pop(key, None):
            report()

    def due(self) -> list[str]:
        """Return the lock znodes whose existence the next keep-alive should check: the least recently checked ones."""
        return list(islice(self._reports, KEYS_PER_KEEP_ALIVE))

    def mark_unconfirmed(self) -> None:
        """Mark every held lock as in doubt until a keep-alive finds its znode, and run each lock's callback."""
        self.unconfirmed = set(self._reports)
        for report in list(self._reports.values()):
            report()

    def confirm(self, keys: Iterable[str], missing: Collection[str]) -> None:
        """Handle a keep-alive's response: remove the `missing` keys, and mark the rest of `keys` as confirmed."""
        for key in keys:
            if key in missing:
                self.remove(key)
            elif key in self._reports:
                self.unconfirmed.discard(key)
                self._reports.move_to_end(key)
                self._reports[key]()
