"""Fetches current reports from the workers before a four-letter word is answered."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor
from znoded.proxy.workers.child import Child
from znoded.proxy.workers.messages import Survey, SurveyAnswer
from znoded.status.clients import Clients
from znoded.status.worker_report import CONNECTION_WORDS, PATH_WORDS, SURVEYED_WORDS, Lists

#: How long a worker may take for its counts, and for long lists. After that its last counts are used, without lists.
COUNTS_TIMEOUT_S = 0.5
LISTS_TIMEOUT_S = 2.0

log = Logger()


class Surveys:
    """Of one cell. One survey is under way and the next one collects, so a flood of words costs the workers little."""

    def __init__(self, reactor: Reactor, cell: int, clients: Clients, children: Callable[[], Iterable[Child]]) -> None:
        """`children()` are the workers to ask."""
        self._reactor = reactor
        self._cell = cell
        self._clients = clients
        self._children = children
        self._number = 0
        self._collected: list[tuple[bytes, Callable[[], None]]] = []
        self._waiting: list[tuple[bytes, Callable[[], None]]] = []
        self._missing: set[Child] = set()
        self._lists: list[Lists] = []
        self._timer: IDelayedCall | None = None

    def refresh(self, word: bytes, then: Callable[[], None]) -> None:
        """Call `then` while the server has what this word needs."""
        if word not in SURVEYED_WORDS:
            then()
            return
        self._collected.append((word, then))
        self._begin()

    def answered(self, child: Child, answer: SurveyAnswer) -> None:
        self._clients.reported(child.number, answer.report)
        if answer.number == self._number and child in self._missing:
            self._lists += filter(None, [answer.report.lists])
            self.forget(child)

    def forget(self, child: Child) -> None:
        """Do not wait for this worker any longer."""
        if child in self._missing:
            self._missing.remove(child)
            if not self._missing and self._timer is not None:
                self._timer.cancel()
                self._end()

    def _begin(self) -> None:
        if self._waiting or not self._collected:
            return
        self._waiting, self._collected = self._collected, []
        self._number += 1
        self._missing = set(self._children())
        if not self._missing:
            self._end()
            return
        words = frozenset(word for word, _ in self._waiting)
        for child in self._missing:
            child.send(Survey(self._cell, self._number, words))
        timeout_s = LISTS_TIMEOUT_S if words & (CONNECTION_WORDS | PATH_WORDS) else COUNTS_TIMEOUT_S
        self._timer = self._reactor.callLater(timeout_s, self._end)

    def _end(self) -> None:
        for child in self._missing:
            child.is_stalled = True
        self._missing = set()
        self._clients.lists, self._lists = self._lists, []
        for _, then in self._waiting:
            with log.failuresHandled("internal error while answering a four-letter word"):
                then()
        self._clients.lists, self._waiting = [], []
        self._begin()
