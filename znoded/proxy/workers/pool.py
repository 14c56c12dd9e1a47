"""Starts, monitors, restarts and stops a server's worker processes, and connects them to its stream of commits."""

from __future__ import annotations

import math
import os
import socket
from collections.abc import Callable, Iterator, MutableSequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from znoded.common.backoff import Backoff
from znoded.common.metrics.metric import PARENT, Metric, counter, gauge
from znoded.common.word_traits import LIST_QUERIES
from znoded.config import Config
from znoded.config.inherited import settings_of
from znoded.net.log_level import threshold
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.net.tls.shared_lists import revocations_of
from znoded.proxy.feed.feed import Feed
from znoded.proxy.feed.listener import proxy_acceptor
from znoded.proxy.feed.wire import WORKER
from znoded.proxy.workers.child import Child
from znoded.proxy.workers.dispatcher import Dispatcher
from znoded.proxy.workers.messages import (
    HEARTBEAT_S,
    Heartbeat,
    Settings,
    Start,
    Stop,
    Survey,
    SurveyAnswer,
    Word,
    WordAnswer,
)
from znoded.proxy.workers.progress import indexes_in, new_memory
from znoded.server.availability import Availability
from znoded.server.handshake import new_mark, sibling_mark
from znoded.server.listeners import Listeners
from znoded.server.state import ServerState
from znoded.status.cluster_survey import ClusterSurvey, Neighbour, Place, Reply
from znoded.status.four_letter_words import Words
from znoded.status.server_status import ServerStatus
from znoded.status.survey_messages import Row
from znoded.status.worker_report import QUERIES
from znoded.zab_raft.replica.waiters import Waiters

#: A worker without a heartbeat for this long is killed. A starting worker gets longer, to load a large snapshot.
HUNG_S = 10
HUNG_WHILE_STARTING_S = 60
#: The restart delay doubles with each consecutive exit, and is reset once a worker has run for `STABLE_S`.
MIN_RESTART_S = 0.1
MAX_RESTART_S = 30.0
STABLE_S = 60.0
#: How long the parent waits for the worker processes to launch, and to exit.
LAUNCH_S = 10.0
STOP_S = 5.0
#: The longest time that new connections are held back at startup, until the workers serve.
MAX_HOLD_S = 2.0
#: The timeouts for a worker's counters and for its long lists. On a timeout its last counters are used, without lists.
COUNTS_TIMEOUT_MS = 500
LISTS_TIMEOUT_MS = 2_000

log = Logger()


@dataclass(slots=True)
class _Slot:
    """The state of one worker that persists across restarts of its process."""

    number: int
    child: Child | None = None
    restart_count: int = 0
    backoff: Backoff = field(default_factory=lambda: Backoff(MIN_RESTART_S, MAX_RESTART_S))
    timer: IDelayedCall | None = None
    #: True until the worker's first process starts serving or exits.
    is_new: bool = True


class _Cell(NamedTuple):
    """What the worker pool needs of one cluster that this process serves: its state, commit stream and statistics."""

    state: ServerState
    availability: Availability
    feed: Feed
    words: Words
    #: Queries over the control channels, which unlike the feed need no quorum, have no size limit, and keep reports and
    #: heartbeats in order.
    survey: ClusterSurvey


class Pool:
    """Starts, monitors and restarts the worker processes. Call `add_cell` for each cluster served, then `start`."""

    def __init__(self, reactor: Reactor, config: Config) -> None:
        self._reactor = reactor
        self._config = config
        self._cells: list[_Cell] = []
        self._newest_indexes: list[MutableSequence[int]] = []
        self._slots = [_Slot(number) for number in range(1, config.client.workers + 1)]
        self._waiters = Waiters(reactor)
        self._check_timer = Periodic(reactor, self._check)
        self._is_stopping = False
        self._spawn_count = 0
        self._memory = -1
        self._settings: Settings
        self._awaited_since_s: float | None = None
        self.ports = Dispatcher(reactor, self._ready_workers, self._may_accept)
        self.listeners = Listeners(reactor, self.ports)
        self.mark = new_mark()
        self.cpu_s = 0.0

    def next_publisher(self) -> Callable[[int], None]:
        """Return a function that writes a cluster's newest log index to the memory shared with the worker processes.

        A proxy may serve several clusters. The function is for the one that the next `add_cell` call registers.
        """
        cell = len(self._cells)

        def publish(index: int) -> None:
            self._newest_indexes[cell][0] = index

        return publish

    def add_cell(self, state: ServerState, availability: Availability, feed: Feed, status: ServerStatus) -> Words:
        """Register a cluster for the workers to serve, in `proxy.cells` order. Return its four-letter word handler."""
        cell = len(self._cells)
        survey = ClusterSurvey(self._reactor, lambda: "parent", None, partial(self._neighbours, cell))
        survey.on("words", lambda _query: None, is_paced=False)
        words = Words(status, state.config.words.allow, partial(self._refresh, cell))
        status.register(partial(self._metrics, cell))
        self._cells.append(_Cell(state, availability, feed, words, survey))
        return words

    @property
    def _servers(self) -> list[ServerStatus]:
        return [cell.words.server for cell in self._cells]

    @property
    def _children(self) -> list[Child]:
        return [slot.child for slot in self._slots if slot.child is not None]

    # ---- lifecycle

    def start(self) -> Deferred[None]:
        """Spawn the workers. Fires when they run, which may be before they have loaded the tree. Raises OSError."""
        self._memory = new_memory(len(self._cells))
        self._newest_indexes = indexes_in(self._memory)
        self._settings = self._current_settings()
        for slot in self._slots:
            self._spawn(slot)
        self._check_timer.start(HEARTBEAT_S, now=False)
        return self._waiters.until(lambda: all(child.serves for child in self._children), LAUNCH_S)

    def drain(self) -> Deferred[None]:
        """Tell the workers to drain and exit. Fires when they have, after `client.drain_ms`, or when cancelled."""
        self._request_stop(with_drain=True)
        ended = self._waiters.until(lambda: not self._children, self._config.client.drain_ms / 1000)
        return ended.addErrback(lambda _cancelled: None)

    async def stop(self) -> None:
        """Stop all workers. The front ends must serve until this returns, so that writes in flight are answered."""
        self._request_stop(with_drain=False)
        await self._waiters.until(lambda: not self._children, STOP_S)
        for child in self._children:
            log.warn("worker {worker} did not stop within {s:g} s; killing it", worker=child.number, s=STOP_S)
            child.kill()
        await self._waiters.until(lambda: not self._children, STOP_S)
        if self._check_timer.running:
            self._check_timer.stop()
            os.close(self._memory)

    def _request_stop(self, *, with_drain: bool) -> None:
        self._is_stopping = True
        self.listeners.close()
        for slot in self._slots:
            if slot.timer is not None and slot.timer.active():
                slot.timer.cancel()
        for child in self._children:
            if child.serves:
                child.send(Stop(with_drain))
            else:
                child.kill()  # it has no clients yet

    def _spawn(self, slot: _Slot) -> None:
        marks = {self.mark, *(child.mark for child in self._children)}
        while (mark := sibling_mark(self.mark, self._spawn_count)) in marks:
            self._spawn_count += 1
        self._spawn_count += 1
        try:
            slot.child = child = Child(self._reactor, slot.number, mark, self._memory, self)
        except OSError as error:
            self._restart_later(slot, f"cannot be started: {error}")
            return
        log.info("started worker {worker} as process {pid}", worker=slot.number, pid=child.pid)
        child.mailbox.start_reading(self._reactor, partial(self._connect_to_feed, child))
        config = replace(self._config, auth=replace(self._config.auth, sasl_users=self._settings.sasl_users))
        lists = revocations_of(self._reactor).by_file()
        child.send(Start(config, self._cells[0].state.number, mark, self._settings.log_level, lists))

    def _restart_later(self, slot: _Slot, what: str) -> None:
        slot.is_new = False
        slot.restart_count += 1
        delay_s = slot.backoff.next()
        log.error("worker {worker} {what}; restarting it in {s:g} s", worker=slot.number, what=what, s=delay_s)
        slot.timer = self._reactor.callLater(delay_s, self._spawn, slot)

    def _check(self) -> None:
        """Recount this process's connections, kill hung workers, and send the workers any changed settings.

        A worker's silence is measured in calls of this method, not seconds, so a pause of the parent kills no worker.
        """
        self.ports.own_load = sum(len(cell.state.admission) for cell in self._cells)
        self.ports.resume()
        for child in self._children:
            child.silent_checks += 1
            limit_s = HUNG_S if any(child.serves) and self._serves_all(child) else HUNG_WHILE_STARTING_S
            if child.silent_checks >= limit_s / HEARTBEAT_S and not child.is_killed:
                log.error("worker {worker} has not responded for {s} s; killing it", worker=child.number, s=limit_s)
                child.kill()
        if (settings := self._current_settings()) != self._settings:
            self._settings = settings
            for child in self._children:
                child.send(settings)

    def _current_settings(self) -> Settings:
        inherited = [settings_of(each.state.config) for each in self._cells]
        return Settings(dict(self._config.auth.sasl_users.items()), inherited, threshold.name)

    # ---- events from the workers

    def _connect_to_feed(self, child: Child, label: str, ends: list[socket.socket]) -> None:
        """Stream commits to a worker over the sockets `ends`, without secret or TLS. `label` is the cluster's index."""
        acceptor = proxy_acceptor(self._reactor, Config, self._cells[int(label)].feed)
        for end in ends:
            with end:
                connection = self._reactor.adoptStreamConnection(end.fileno(), end.family, acceptor).protocol
            connection.host = connection.where = f"{WORKER}{child.number}"

    def received(self, child: Child, message: object) -> None:
        match message:
            case Heartbeat(serves, reports):
                self.cpu_s += message.cpu_s
                for server, report in zip(self._servers, reports, strict=True):
                    server.clients.store_report(child.number, report)
                if any(serves) and self._serves_all(child):
                    self._slots[child.number - 1].is_new = False
                    self.ports.resume()
                self._waiters.poke()
            case SurveyAnswer(cell, number, report, lists):
                self._servers[cell].clients.store_report(child.number, report)
                self._cells[cell].survey.add_rows(child, number, [Row("", None, "", "", decoded=lists)])
            case Word(cell, number, word, argument):
                self._cells[cell].words.ask(word, argument, lambda text: child.send(WordAnswer(number, text)))

    def ended(self, child: Child, how: str) -> None:
        slot = self._slots[child.number - 1]
        slot.child = None
        child.take_back(self.ports.dispatch)
        for cell in self._cells:
            cell.words.server.clients.worker_ended(child.number)
            cell.survey.drop_neighbour(child)
        if not self._is_stopping:
            if self._reactor.seconds() - child.started_s >= STABLE_S:
                slot.backoff.reset()
            self._restart_later(slot, how)
        self._waiters.poke()

    # ---- connection dispatch

    def _responsive(self) -> list[Child]:
        return [child for child in self._children if child.is_responsive]

    def _serves_all(self, child: Child) -> bool:
        """Return whether the worker process is serving every cluster that its parent is serving."""
        return all(serves or not own.has_leader for serves, own in zip(child.serves, self._servers, strict=True))

    @property
    def _may_dispatch(self) -> bool:
        """Whether connections may be passed to workers.

        False during a live migration from ZooKeeper, whose cutover needs each member to know all its sessions.
        """
        if self._is_stopping or any(cell.availability.follows for cell in self._cells):
            return False
        return any(server.has_leader for server in self._servers)

    def _ready_workers(self) -> list[Child]:
        return list(filter(self._serves_all, self._responsive())) if self._may_dispatch else []

    def _startup_wait_s(self) -> float:
        """Return for how long this process has been waiting for its workers to come up; infinity if it is not."""
        if not (any(slot.is_new for slot in self._slots) and self._may_dispatch):
            return math.inf
        now_s: float = self._reactor.seconds()
        if self._awaited_since_s is None:
            self._awaited_since_s = now_s
        return now_s - self._awaited_since_s

    def _may_accept(self) -> bool:
        """Return whether to accept connections, which is briefly False while the workers first start.

        After a restart all clients reconnect at once, and would otherwise all end up at the parent.
        """
        return self._startup_wait_s() >= min(self._cells[0].state.config.session_timeout_min_ms / 2000, MAX_HOLD_S)

    # ---- status for operators

    def _neighbours(self, cell: int) -> list[Neighbour]:
        def send(child: Child, message: bytes) -> None:
            child.send(Survey(cell, message))

        return [
            Neighbour(each, Place.WORKER, f"{WORKER}{each.number}", partial(send, each), on_timeout=each.mark_stalled)
            for each in self._responsive()
        ]

    def _refresh(self, cell: int, word: bytes, then: Callable[[], None]) -> None:
        """Fetch the workers' client statistics for a four-letter word, and call `then`. `cell` indexes the cluster."""

        def answer(replies: list[Reply]) -> None:
            clients = self._servers[cell].clients
            clients.lists = [each.answer for each in replies if each.answer]
            with log.failuresHandled("internal error while answering a four-letter word"):
                then()
            clients.lists = []

        if query := QUERIES.get(word):
            timeout_ms = LISTS_TIMEOUT_MS if query in LIST_QUERIES else COUNTS_TIMEOUT_MS
            Deferred.fromCoroutine(self._cells[cell].survey.ask("words", query, timeout_ms)).addCallback(answer)
        else:
            then()

    @property
    def fault(self) -> str:
        """A reason to report the server as not ready while its workers first start or are stopping; otherwise empty."""
        if self._is_stopping:
            return "the workers are stopping"
        return "the workers are starting" if self._startup_wait_s() < HUNG_WHILE_STARTING_S else ""

    def _metrics(self, cell: int) -> Iterator[Metric]:
        yield gauge("workers", len(self._slots), "workers", "Workers that are configured", PARENT)
        serving = [child for child in self._responsive() if child.serves[cell]]
        yield gauge("workers_serving", len(serving), "workers", "Workers that serve clients", PARENT)
        for slot in self._slots:
            label = {"worker": str(slot.number)}
            report = self._servers[cell].clients.reports.get(slot.number)
            connections, packets = (report.connection_count, report.stats.packets_received) if report else (0, 0)
            yield gauge("worker_connections", connections, "connections", "Open at a worker", PARENT, **label)
            yield counter("worker_packets_received", packets, "requests", "Received by a worker", PARENT, **label)
            yield counter("worker_restarts", slot.restart_count, "restarts", "Unplanned exits", PARENT, **label)
