"""Raises, lists and clears the replicated alarms that report a process whose state differs from the cluster's."""

from __future__ import annotations

from typing import Any

from znoded.common.feature_level import Level
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.server.backend import Backend
from znoded.tree import alarms
from znoded.tree.alarms import ALARMS_LIMIT, SUBJECT_BYTES_LIMIT, Alarm
from znoded.tree.tree import Tree

RETRY_S = 1.0


class Alarms:
    """Raises, lists and clears the alarms that report a process whose tree differs from the cluster's.

    A new alarm is kept in local memory until it is replicated, which needs feature level 4.
    """

    def __init__(self, reactor: Reactor, backend: Backend, tree: Tree) -> None:
        self._reactor = reactor
        self._backend = backend
        self._tree = tree
        self._unstored: dict[bytes, Alarm] = {}
        self._retry: Any = None

    @property
    def raised(self) -> list[Alarm]:
        return sorted({**self._unstored, **self._tree.alarms}.values())

    def report_divergence(self, subject: str, log_index: int) -> None:
        """Raise an alarm that the state of the process `subject` differed from the cluster's at `log_index`."""
        key = subject.encode(errors="replace")[:SUBJECT_BYTES_LIMIT]
        if key not in self._unstored and len(self._unstored) < ALARMS_LIMIT and alarms.is_new(self._tree, key):
            self._unstored[key] = Alarm(key, log_index, wall_ms())
            self._store()

    def clear(self, seen: list[Alarm]) -> bool:
        """Propose to clear these alarms; return False if the log takes no writes. They stay raised until applied."""
        if self._tree.alarms and not self._backend.propose([alarms.clear_command(wall_ms(), seen)]):
            return False
        for alarm in seen:
            self._unstored.pop(alarm.subject, None)
        return True

    def forget_stored(self) -> None:
        """Drop this process' local copy of each alarm that is now replicated, or that `ALARMS_LIMIT` has no room for.

        Call this before applying commands. If one of them cleared an alarm that still had a local copy, the retry
        would raise that alarm again.
        """
        self._unstored = {key: alarm for key, alarm in self._unstored.items() if alarms.is_new(self._tree, key)}

    def stop(self) -> None:
        if self._retry is not None and self._retry.active():
            self._retry.cancel()

    def _store(self) -> None:
        """Propose the alarms that only this process knows of. Repeat until they are applied: proposals get lost."""
        self.stop()
        self.forget_stored()
        if not self._unstored:
            return
        self._retry = self._reactor.callLater(RETRY_S, self._store)
        if self._tree.level >= Level.SAFETY and self._backend.reaches_leader:
            self._backend.propose(list(map(alarms.raise_command, self._unstored.values())))
