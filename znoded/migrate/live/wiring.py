"""Assembles a member's live migration components, with real sockets and threads."""

from __future__ import annotations

import socket
from functools import lru_cache, partial
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.threads import deferToThread
from twisted.protocols.tls import TLSMemoryBIOFactory

from znoded.common.addresses import Address, is_ip_address
from znoded.config.old_ensemble import read_ensemble
from znoded.migrate.checks.probe import Prober
from znoded.migrate.checks.settings import trust_comparison
from znoded.migrate.live.control import Control
from znoded.migrate.live.follower import Follower
from znoded.migrate.live.listener import MigrationListener
from znoded.migrate.live.quorum_tls import QuorumContexts
from znoded.net.blocking import BlockingCall, wait_at_start
from znoded.net.reactor.interface import Reactor
from znoded.server.availability import Availability
from znoded.server.state import ServerState
from znoded.zab_raft.peers.dialler import endpoint_to
from znoded.zab_raft.peers.host_names import MAX_NAMES
from znoded.zab_raft.replica.replica import Replica


def make_control(
    state: ServerState, availability: Availability, replica: Replica, listener: MigrationListener, reactor: Reactor
) -> Control:
    """Build the object that runs migration steps. With `[migrate]`, it can observe ZooKeeper. Raises EnsembleError."""
    follower = None
    if state.config.migrate is not None:
        zoo_cfg = state.config.migrate.zoo_cfg
        ensemble = wait_at_start(zoo_cfg, partial(read_ensemble, zoo_cfg))
        if comparison := trust_comparison(state.config, ensemble.service):
            comparison.start()  # so that the first `verify` has a result, even if a trust store is slow to read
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
    return succeed([host]) if is_ip_address(host) else _lookup_of(host).deferred()


@lru_cache(MAX_NAMES)
def _lookup_of(host: str) -> BlockingCall[list[str]]:
    def look_up() -> list[str]:
        ips = (str(each[4][0]) for each in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM))
        return list(dict.fromkeys(ips))

    return BlockingCall(f"the address of {host}", look_up)


class _InstanceFactory(Factory):
    """A factory that returns an existing protocol. It does not set `protocol.factory`, as TLS has set that already."""

    noisy = False

    def __init__(self, protocol: Protocol) -> None:
        self._protocol = protocol

    def buildProtocol(self, addr: Any) -> Protocol:
        return self._protocol


def connect(reactor: Reactor, tls: QuorumContexts | None, address: str, protocol: Protocol) -> Deferred[Any]:
    """Connect `protocol` to HOST:PORT, with TLS if given. Bind the first two arguments to get a `follower.Connect`."""

    async def begin() -> None:
        host, port = Address.parse(address)
        factory: Any = _InstanceFactory(protocol)
        if tls is not None:
            factory = TLSMemoryBIOFactory(await tls.creator_for(host), True, factory, reactor)
            factory.noisy = False
        await endpoint_to(reactor, host, port).connect(factory)
        _no_delay(protocol.transport)

    return Deferred.fromCoroutine(begin())


def _no_delay(transport: Any) -> None:
    if transport is not None:
        transport.setTcpNoDelay(True)
