"""The front end of a worker: a proxy that follows its parent, and that clients cannot tell from it."""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from twisted.logger import Logger

from znoded.config import Config
from znoded.config.schema import MIB
from znoded.net.balancers import Balancers
from znoded.net.listen import Listener, wrapped_factory
from znoded.net.polling import SocketPoller
from znoded.proxy.link import Route
from znoded.proxy.proxy import Proxy
from znoded.server.feed.wire import ProxyStatus, index_of
from znoded.server.front_end import FrontEnd
from znoded.server.listeners import Ports, label_of
from znoded.server.read_coalescing import Received
from znoded.status.four_letter_words import Words
from znoded.status.server_view import ServerView
from znoded.workers.progress import ParentFeed

#: What the log calls a worker's upstream.
PARENT = "parent"
#: All of it is in memory, as at any proxy.
HISTORY_BYTES = 64 * MIB

#: Asks the parent a word with its argument, and calls the third with the answer.
Relay = Callable[[bytes, bytes, Callable[[bytes], None]], None]

log = Logger()


class Worker(Proxy):
    """`config` is that of the parent's front end. All inherited keys are taken from there."""

    is_worker = True

    def __init__(self, config: Config, reactor: Any, feed: ParentFeed, relay: Relay) -> None:
        super().__init__(_as_worker(config), reactor, route=Route(feed.connect))
        if not config.is_proxy:
            self.tree.shown_config = None
        self.words = _RelayedWords(self.figures, relay)
        self._parent_feed = feed
        self.pipeline.serve_received = partial(self._serve_when_current, self.pipeline.serve)
        self.serve_received = partial(self._serve_when_current, self.serve_received)
        self.poller.stop()
        self.poller = SocketPoller(reactor, self.serve_received)

    def _serve_when_current(self, serve: Callable[[Received], None], received: Received) -> None:
        if self.upstream.reaches_leader:
            self._parent_feed.catch_up(self._applied_index)
        serve(received)

    def _applied_index(self) -> int:
        return index_of(self.tree)

    def _tick(self) -> None:
        """After a live export it still has clients. They go to the parent: a cutover counts only a member's own."""
        super()._tick()
        if self.follows:
            self.abort_clients(lambda connection: connection.live is not None)

    def _fatal(self, error: BaseException) -> None:
        """It exits even if it has other cells: a new process gets new copies."""
        FrontEnd._fatal(self, error)

    def statuses(self) -> list[ProxyStatus]:
        """It is a part of its parent, and no proxy of its own."""
        return []

    def _log_start(self) -> None:
        log.info("serving clients, with a copy of {nodes} znodes", nodes=len(self.tree.nodes))


def _as_worker(config: Config) -> Config:
    return replace(
        config,
        client=replace(config.client, workers=0),
        api=replace(config.api, listen=None),
        proxy=replace(config.proxy, upstream=(PARENT,), listen=None),
        history=replace(config.history, bytes=min(config.history.bytes, HISTORY_BYTES)),
        migrate=None,
    )


class _RelayedWords(Words):
    def __init__(self, server: ServerView, relay: Relay) -> None:
        super().__init__(server, ())
        self._relay = relay

    def ask(self, word: bytes, argument: bytes, then: Callable[[bytes], None]) -> None:
        self._relay(word, argument, then)


class HandedPorts(Ports):
    """The client ports of a worker. It listens nowhere, and serves what its parent has accepted."""

    def __init__(self, reactor: Any) -> None:
        super().__init__(reactor)
        self._entrances: dict[str, tuple[SocketPoller, Any]] = {}
        self.taken_count = 0

    async def open(
        self, kind: str, endpoints: Sequence[str], factory: Any, poller: SocketPoller, balancers: Balancers | None
    ) -> list[Listener]:
        for endpoint in endpoints:
            wrapped = wrapped_factory(self._reactor, endpoint, factory, framed=True, balancers=balancers)
            self._entrances[label_of(kind, endpoint)] = poller, wrapped
        return []

    def take(self, label: str, clients: list[socket.socket]) -> None:
        """Serve these."""
        self.taken_count += len(clients)
        poller, factory = self._entrances[label]
        poller.adopt(clients, factory)
