"""Loopback sockets for tests: a connection to a member in memory, and a marker for tests that need IPv6."""

from __future__ import annotations

import socket
from types import SimpleNamespace
from typing import Any, cast

import pytest
from twisted.internet.tcp import Port

from tests.server.harness import ServerHarness
from znoded.net.polled_transport import PolledServer
from znoded.server.connection import ClientConnection


def port_of(server: ServerHarness, listener: socket.socket, factory: object) -> Any:
    port = Port(0, factory, reactor=server.clock)
    port.socket, port.addressFamily, port.connected = listener, listener.family, True
    return port


def connected(server: ServerHarness) -> tuple[socket.socket, PolledServer]:
    """A client, and the transport of its connection."""
    client = socket.socket()
    made: list[ClientConnection] = []

    def make(_address: None) -> ClientConnection:
        made.append(ClientConnection(server.member.connections))
        return made[0]

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        port = port_of(server, listener, SimpleNamespace(buildProtocol=make))
        client.connect(listener.getsockname())
        server.member.poller._accept(port, lambda: None)
    return client, cast(PolledServer, made.pop().transport)


def has_ipv6() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


needs_ipv6 = pytest.mark.skipif(not has_ipv6(), reason="this machine has no IPv6 loopback")
