"""The worker process: a proxy whose upstream is its parent process. It logs through the parent, and exits with it."""

from __future__ import annotations

import ctypes
import itertools
import json
import os
import signal
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, maybeDeferred, succeed
from twisted.logger import FilteringLogObserver, Logger, LogLevel, LogLevelFilterPredicate, globalLogBeginner
from twisted.python.failure import Failure

from znoded.access import kerberos
from znoded.access.operator import follow_token
from znoded.access.revocation_files import follow_lists
from znoded.config import Config
from znoded.config.memory import process_count
from znoded.config.proxy_file import history_in_memory
from znoded.daemon.cells import assemble_cells
from znoded.daemon.front_end import FrontEnd, stop_all
from znoded.daemon.proxy import Proxy, assemble_proxy
from znoded.daemon.server import Hosting
from znoded.net.blocking import resolve_in_own_threads, use_threads
from znoded.net.log_level import threshold
from znoded.net.mailbox import Mailbox
from znoded.net.reactor.choice import set_up_reactor
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.process.exit import EXIT_STATUS, exit_after_output, exit_in_failure, exit_on_fatal_errors
from znoded.process.garbage_collection import GarbageCollection
from znoded.process.log_output import parent_output
from znoded.proxy.cells.router import Router
from znoded.proxy.link import Route
from znoded.proxy.upstream import Upstream
from znoded.proxy.workers.handed_ports import HandedPorts
from znoded.proxy.workers.messages import (
    CHANNEL_DESCRIPTOR,
    HEARTBEAT_S,
    MAILBOX_DESCRIPTOR,
    MEMORY_DESCRIPTOR,
    Channel,
    Heartbeat,
    Settings,
    Start,
    Stop,
    Survey,
    SurveyAnswer,
    Word,
    WordAnswer,
)
from znoded.proxy.workers.progress import ParentFeed, indexes_in
from znoded.server.listeners import Listeners
from znoded.status.four_letter_words import MAX_ARGUMENT_BYTES, Words
from znoded.status.server_status import ServerStatus
from znoded.status.slow_log import SlowLog, measured_requests
from znoded.status.survey_messages import SurveyRequest, decode

#: The prctl(2) option that signals a process when its parent dies.
PR_SET_PDEATHSIG = 1
#: The delay before exiting, in which the last replies are sent.
EXIT_DELAY_S = 0.05

log = Logger()
#: The name of a worker's upstream in log messages.
PARENT = "parent"

#: Forwards a four-letter word and its argument to the parent, and passes the response to the callback.
Relay = Callable[[bytes, bytes, Callable[[bytes], None]], None]


def run() -> None:
    """Run the worker until it is told to stop or its parent exits."""
    with suppress(AttributeError, OSError):  # Linux only. It kills even a hung worker when the parent dies
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
    levels = LogLevelFilterPredicate(LogLevel.debug)
    levels.setLogLevelForNamespace("twisted", LogLevel.warn)
    globalLogBeginner.beginLoggingTo([FilteringLogObserver(parent_output(), [levels])], redirectStandardIO=False)
    reactor = set_up_reactor()
    exit_on_fatal_errors()
    use_threads(reactor)
    resolve_in_own_threads(reactor)
    process = _Process(reactor)
    signal.signal(signal.SIGTERM, lambda *_: reactor.callFromThread(process.stop, with_drain=True))
    reactor.run(installSignalHandlers=False)


class _Process:
    """A worker process's main object: handles the parent's messages, and runs one proxy for each cluster served."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._channel = Channel(self._received, self._parent_gone)
        self._channel.adopt(reactor, CHANNEL_DESCRIPTOR, socket.AF_UNIX)
        self._mailbox = Mailbox(socket.socket(fileno=MAILBOX_DESCRIPTOR))
        self._ports = HandedPorts(reactor)
        self._garbage = GarbageCollection(reactor)
        self._newest_indexes = indexes_in(MEMORY_DESCRIPTOR)
        self._workers: list[Proxy] = []
        self._front_ends: list[FrontEnd[Upstream]] = []
        self._router: Router | None = None
        self._sasl_users: dict[str, str] = {}
        self._relayed: dict[int, Callable[[bytes], None]] = {}
        self._word_numbers = itertools.count()
        self._starting: list[Deferred[None]] = []
        self._draining: Deferred[Any] | None = None
        self._is_stopping = False
        self._cpu_s = time.process_time()

    def _parent_gone(self) -> None:
        """Exit immediately, so that clients reconnect elsewhere. A worker has no state to save."""
        os._exit(EXIT_STATUS)

    def _received(self, message: object) -> None:
        match message:
            case Start():
                maybeDeferred(self._start, message).addErrback(self._failed)
            case Settings(sasl_users, inherited, log_level):
                threshold.set(log_level)
                self._sasl_users.clear()
                self._sasl_users.update(sasl_users)
                for proxy, settings in zip(self._workers, inherited, strict=True):
                    proxy.settings.inherit(json.loads(json.dumps(settings)))
            case Stop(with_drain):
                self.stop(with_drain=with_drain)
            case Survey(cell, encoded) if isinstance(request := decode(encoded), SurveyRequest):
                worker, word = self._front_ends[cell], json.loads(request.query)
                if word in ("srst", "crst"):
                    worker.words.render(word.encode())
                clients = worker.clients
                self._channel.send(SurveyAnswer(cell, request.number, clients.report(), clients.lists_for(word)))
            case WordAnswer(number, text):
                self._relayed.pop(number)(text)

    # ---- startup

    def _start(self, start: Start) -> None:
        config = start.config
        threshold.set(start.log_level)
        assert isinstance(config.auth.sasl_users, dict)
        self._sasl_users = config.auth.sasl_users
        self._garbage.start()
        follow_lists(config, self._reactor, start.revocation_lists)
        if not config.is_proxy:
            follow_token(config.data_dir)
        if config.auth.kerberos:
            kerberos.prepare(config.auth.kerberos)
        hosting = Hosting(Listeners(self._reactor, self._ports), number=start.member_number, mark=start.mark)
        if config.proxy.cells:
            self._router, _ = assemble_cells(config, self._reactor, lambda: hosting, self._make_worker)
            self._router.start()
        else:
            self._make_worker(config, hosting)
        for worker in self._workers:
            starting = worker.start().addCallback(self._started, worker.front_end)
            self._starting.append(starting.addErrback(self._failed))
        self._mailbox.start_reading(self._reactor, self._ports.take)
        beating = Periodic(self._reactor, self._send_heartbeat)
        beating.start(HEARTBEAT_S)

    def _make_worker(self, config: Config, hosting: Hosting) -> Proxy:
        cell = len(self._workers)
        feed = ParentFeed(self._reactor, self._mailbox, cell, self._newest_indexes[cell])
        worker = assemble_worker(config, self._reactor, feed, partial(self._relay, cell), hosting)
        self._workers.append(worker)
        self._front_ends.append(worker.front_end)
        return worker

    def _started(self, _none: None, worker: FrontEnd[Upstream]) -> None:
        SlowLog(self._reactor, lambda: measured_requests(worker.stats, worker.config)).start()
        self._garbage.freeze()
        self._send_heartbeat()

    def _failed(self, failure: Failure) -> None:
        if not failure.check(CancelledError):
            if failure.type.__module__ == "builtins" and not failure.check(OSError):
                log.failure("cannot start", failure)
            exit_in_failure(self._reactor, f"the worker cannot start: {failure.getErrorMessage()}")

    # ---- running

    def _send_heartbeat(self) -> None:
        serves = [worker.words.server.has_leader and not self._is_stopping for worker in self._front_ends]
        reports = [worker.clients.report() for worker in self._front_ends]
        before_s, self._cpu_s = self._cpu_s, time.process_time()
        self._channel.send(Heartbeat(serves, reports, self._ports.taken_count, self._cpu_s - before_s))

    def _relay(self, cell: int, word: bytes, argument: bytes, then: Callable[[bytes], None]) -> None:
        number = next(self._word_numbers)
        self._relayed[number] = then
        self._channel.send(Word(cell, number, word, argument[:MAX_ARGUMENT_BYTES]))

    # ---- shutdown

    def stop(self, *, with_drain: bool) -> None:
        """Stop the worker, after a drain if `with_drain` is true.

        A second call can only cut the drain short. Under systemd, both SIGTERM and the parent's request arrive.
        """
        if not self._is_stopping:
            self._is_stopping = True
            self._mailbox.stop_reading()  # the parent reclaims any queued sockets
            self._send_heartbeat()
            self._draining = self._drain() if with_drain else succeed(None)
            self._draining.addBoth(lambda _drained: self._close())
        elif self._draining is not None and not with_drain:
            self._draining.cancel()

    def _drain(self) -> Deferred[None]:
        return self._front_ends[0].drain(others=self._front_ends[1:]) if self._front_ends else succeed(None)

    def _close(self) -> None:
        self._draining = None
        for starting in self._starting:
            starting.cancel()
        if self._router:
            self._router.stop()
        stopped = Deferred.fromCoroutine(stop_all(self._front_ends))
        stopped.addBoth(lambda _stopped: self._reactor.callLater(EXIT_DELAY_S, exit_after_output, 0))


def assemble_worker(config: Config, reactor: Reactor, feed: ParentFeed, relay: Relay, hosting: Hosting) -> Proxy:
    """Build the proxy that a worker process runs for one cluster. `config` is the parent process's configuration.

    Committed commands come from the parent through `feed`, and four-letter words go to the parent through `relay`.
    """
    hosting = replace(hosting, make_words=lambda _state, _availability, _feed, status: _RelayedWords(status, relay))
    route, shows_members = Route(feed.connect), not config.is_proxy
    return assemble_proxy(
        _as_worker(config), reactor, route=route, hosting=hosting, parent=feed, shows_members=shows_members
    )


def _as_worker(config: Config) -> Config:
    memory_bytes = (config.limits.memory_bytes or 0) // process_count(config)
    return replace(
        config,
        limits=replace(config.limits, memory_bytes=memory_bytes),
        client=replace(config.client, workers=0),
        api=replace(config.api, listen=None),
        proxy=replace(config.proxy, upstream=(PARENT,), listen=None),
        history=history_in_memory(config.history),
        migrate=None,
    )


class _RelayedWords(Words):
    """A four-letter word handler that forwards every word to the parent."""

    def __init__(self, server: ServerStatus, relay: Relay) -> None:
        super().__init__(server, ())
        self._relay = relay

    def ask(self, word: bytes, argument: bytes, then: Callable[[bytes], None]) -> None:
        self._relay(word, argument, then)
