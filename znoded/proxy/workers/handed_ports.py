"""Lets a worker process serve the client connections that its parent process accepts and hands to it."""

from __future__ import annotations

import socket
from collections.abc import Sequence
from typing import Any

from znoded.net.balancers import Balancers
from znoded.net.listen import Listener, wrapped_factory
from znoded.net.polling import SocketPoller
from znoded.net.reactor.interface import Reactor
from znoded.server.listeners import Ports, label_of


class HandedPorts(Ports):
    """The client ports of a worker, which do not listen, but adopt the sockets that the parent has accepted."""

    def __init__(self, reactor: Reactor) -> None:
        super().__init__(reactor)
        self._handlers: dict[str, tuple[SocketPoller, Any]] = {}
        self.taken_count = 0

    async def open(
        self, kind: str, endpoints: Sequence[str], factory: Any, poller: SocketPoller, balancers: Balancers | None
    ) -> list[Listener]:
        for endpoint in endpoints:
            wrapped = wrapped_factory(self._reactor, endpoint, factory, framed=True, balancers=balancers)
            self._handlers[label_of(kind, endpoint)] = poller, wrapped
        return []

    def take(self, label: str, clients: list[socket.socket]) -> None:
        """Start serving client sockets that the parent accepted on the port `label`."""
        self.taken_count += len(clients)
        poller, factory = self._handlers[label]
        poller.adopt(clients, factory)
