"""Assembles the front end of a worker: a proxy that follows its parent, and that clients cannot tell from it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from znoded.config import Config
from znoded.config.memory import process_count
from znoded.config.proxy_file import HISTORY_BYTES
from znoded.daemon.proxy import Proxy, assemble_proxy
from znoded.daemon.server import Hosting
from znoded.net.reactor.interface import Reactor
from znoded.proxy.link import Route
from znoded.proxy.workers.progress import ParentFeed
from znoded.status.four_letter_words import Words
from znoded.status.server_status import ServerStatus

#: What the log calls a worker's upstream.
PARENT = "parent"

#: Asks the parent a word with its argument, and calls the third with the answer.
Relay = Callable[[bytes, bytes, Callable[[bytes], None]], None]


def assemble_worker(config: Config, reactor: Reactor, feed: ParentFeed, relay: Relay, hosting: Hosting) -> Proxy:
    """`config` is that of the parent's front end. All inherited keys are taken from there."""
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
        history=replace(config.history, bytes=min(config.history.bytes, HISTORY_BYTES)),
        migrate=None,
    )


class _RelayedWords(Words):
    def __init__(self, server: ServerStatus, relay: Relay) -> None:
        super().__init__(server, ())
        self._relay = relay

    def ask(self, word: bytes, argument: bytes, then: Callable[[bytes], None]) -> None:
        self._relay(word, argument, then)
