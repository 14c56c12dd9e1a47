"""Assembles a member's live migration components, with real sockets and threads."""

from __future__ import annotations

import socket
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.threads import deferToThread
from twisted.protocols.tls import TLSMemoryBIOFactory

from znoded.common.addresses import Address, is_ip_address
from znoded.config.old_ensemble import read_ensemble
from znoded.migrate.checks.probe import Prober
from znoded.migrate.live.control import Control
from znoded.migrate.live.follower import Follower
from znoded.migrate.live.listener import MigrationListener
from znoded.migrate.live.quorum_tls import QuorumContexts
from znoded.net.reactor.interface import Reactor
from znoded.server.availability import Availability
from znoded.server.state import ServerState
from znoded.zab_raft.peers.dialler import endpoint_to
from znoded.zab_raft.replica.replica import Replica


def make_control(
    state: ServerState, availability: Availability, replica: Replica, listener: MigrationListener, reactor: Reactor
) -> Control:
    """Build the object that runs migration steps. With `[migrate]`, it can observe ZooKeeper. Raises EnsembleError."""
    follower = None
    if state.config.migrate is not None:
        ensemble = read_ensemble(state.config.migrate.zoo_cfg)
        tls = QuorumContexts(ensemble.tls) if ensemble.tls else None
        follower = Follower(
            state,
            availability,
            replica,
            listener=listener,
            reactor=reactor,
            ensemble=ensemble,
            connect=partial(connect, reactor, tls),
            offload=deferToThread,
        )
    plain = partial(connect, reactor, None)
    prober = Prober(reactor, plain, lambda: replica.cluster_id, resolve)
    return Control(
        state,
        availability,
        replica,
        notes=listener.notes,
        reactor=reactor,
        follower=follower,
        connect=plain,
        offload=deferToThread,
        prober=prober,
    )


def resolve(host: str) -> Deferred[list[str]]:
    """Resolve a host name to its IP addresses, in a thread. Implements `probe.Resolve`."""

    def look_up() -> list[str]:
        ips = (str(each[4][0]) for each in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM))
        return list(dict.fromkeys(ips))

    return succeed([host]) if is_ip_address(host) else deferToThread(look_up)


class _InstanceFactory(Factory):
    """A factory that returns an existing protocol. It does not set `protocol.factory`, as TLS has set that already."""

    noisy = False

    def __init__(self, protocol: Protocol) -> None:
        self._protocol = protocol

    def buildProtocol(self, addr: Any) -> Protocol:
        return self._protocol


def connect(reactor: Reactor, tls: QuorumContexts | None, address: str, protocol: Protocol) -> Deferred[Any]:
    """Connect `protocol` to HOST:PORT, with TLS if given. Bind the first two arguments to get a `follower.Connect`."""

    def begin() -> Deferred[Any]:
        host, port = Address.parse(address)
        factory: Any = _InstanceFactory(protocol)
        if tls is not None:
            factory = TLSMemoryBIOFactory(tls.creator_for(host), True, factory, reactor)
            factory.noisy = False
        connecting: Deferred[Any] = endpoint_to(reactor, host, port).connect(factory)
        return connecting

    return maybeDeferred(begin).addCallback(lambda _protocol: _no_delay(protocol.transport))


def _no_delay(transport: Any) -> None:
    if transport is not None:
        transport.setTcpNoDelay(True)
