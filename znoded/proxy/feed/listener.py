"""The `proxy.listen` port, on which a server without a peer port (standalone, or a proxy) accepts proxies."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any

from znoded.access.peer_credentials import peer_tls, proxy_access
from znoded.config import Config
from znoded.net.listen import Listener, listen
from znoded.net.reactor.interface import Reactor
from znoded.net.tls.transport import TlsFactory
from znoded.zab_raft.peers.acceptor import Acceptor, Incoming
from znoded.zab_raft.peers.gate import Gate
from znoded.zab_raft.peers.handshake import Hello, Purpose
from znoded.zab_raft.peers.holders import Holders
from znoded.zab_raft.peers.identity import NOBODY
from znoded.zab_raft.peers.pinning import Pinning
from znoded.zab_raft.peers.proxies import Proxies
from znoded.zab_raft.peers.refusal_log import RefusalLog


class _OnlyProxies:
    """A handler for incoming peer connections that accepts proxies, to stream commands to them, and rejects members."""

    def __init__(self, feed: Proxies) -> None:
        self._feed = feed

    def accepted(self, connection: Incoming, hello: Hello) -> None:
        if hello.purpose is Purpose.PROXY:
            self._feed.accepted(connection)
        else:
            connection.refuse("a member dialled the port for proxies (proxy.listen): check the peer addresses")

    def gone(self, connection: Incoming, by_other: bool) -> None:
        self._feed.gone(connection)

    def admit(self, raft_id: int, incarnation: bytes) -> bool:
        return False

    has = admit


def proxy_acceptor(reactor: Reactor, current: Callable[[], Config], feed: Proxies) -> Acceptor:
    """Return a protocol factory that authenticates proxies as a peer port does, and passes them to `feed`."""
    config, guests = current(), _OnlyProxies(feed)
    pinning = None
    if tls := config.cluster.tls:
        hosts = {number: member.peer for number, member in config.cluster.members.items()}
        pinning = Pinning(hosts, tls.verify_hosts, tls.verify_incoming_hosts)
    gate = Gate(
        NOBODY,
        "",
        b"",
        incarnations=guests,
        holders=Holders(reactor.seconds),
        pinning=pinning,
        proxy_access=proxy_access(current, feed),
    )
    return Acceptor(reactor, gate, RefusalLog(reactor.seconds), guests, os.urandom)


async def listen_for_proxies(reactor: Reactor, current: Callable[[], Config], feed: Proxies) -> Listener | None:
    """Open `proxy.listen`, if it is set. Raises CannotListenError or TlsFilesError."""
    endpoint, cell = current().proxy.listen, current().cluster
    if not endpoint:
        return None
    factory: Any = proxy_acceptor(reactor, current, feed)
    if cell.tls:
        context = peer_tls(cell.tls).server
        factory = TlsFactory(context, factory, reactor, peers=True, accepts_plain=cell.tls.port_unification)
    return await listen(reactor, endpoint, factory)
