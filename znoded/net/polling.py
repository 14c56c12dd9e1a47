"""Accepts and reads client connections with a separate epoll, which the reactor sees as one readable descriptor.

The reactor dispatches each readable socket separately, which costs as much as the read itself. This poller reads all
ready sockets in one batch. Writing and closing are left to Twisted.
Without epoll the poller takes over no port, and the reactor reads each connection.
"""

from __future__ import annotations

import select
import socket
import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, cast

from twisted.internet.error import ConnectionLost
from twisted.internet.interfaces import IListeningPort, IReadDescriptor
from twisted.internet.tcp import Port
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from znoded.net.backlog import backlog_of
from znoded.net.open_files import connection_capacity
from znoded.net.polled_transport import DONE, PolledServer
from znoded.net.reactor.choice import has_epoll
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduler_of

RECEIVE_BYTES = 64 * 1024
#: The maximum number of sockets read in one batch.
READY_LIMIT = 512
#: Connections accepted in one batch. In a burst, the first clients are served while the last are still connecting.
ACCEPT_LIMIT = 16
_EPOLLIN: int = getattr(select, "EPOLLIN", 0)

log = Logger()

_LOST = Failure(ConnectionLost())


@implementer(IReadDescriptor)
class SocketPoller:
    """Accepts and reads client connections in batches with its own epoll, which is faster than Twisted's reactor."""

    def __init__(self, reactor: Reactor, serve: Callable[[Sequence[tuple[Any, bytes]]], None]) -> None:
        """Create a poller that calls `serve` with each batch of input, as one (protocol, data) pair per connection."""
        self._reactor = reactor
        self._serve = serve
        self._epoll: Any = None
        if sys.platform == "linux" and has_epoll():
            self._epoll = select.epoll()
        self._transports: dict[int, PolledServer] = {}
        self._scheduler = scheduler_of(reactor)
        self._backlog = backlog_of(reactor)
        self._max_descriptors = connection_capacity()

    def start(self) -> None:
        """Register the poller with the reactor."""
        if self._epoll is not None:
            self._reactor.addReader(self)

    def stop(self) -> None:
        """Unregister from the reactor, and stop reading all connections."""
        if self._epoll is not None and not self._epoll.closed:
            self._reactor.removeReader(self)
            self._epoll.close()
        self._transports.clear()

    def take_over(self, port: IListeningPort) -> None:
        """Accept and read a TCP port's connections with this poller instead of the reactor.

        A wrapping protocol, such as TLS, must call `filter_input`. Other ports are left alone, including `unix:` ports,
        which subclass the TCP port in Twisted.
        """
        if self._epoll is not None and type(port) is Port:
            cast(Any, port).doRead = partial(self._accept, port, port.doRead)

    def _accept(self, port: Port, accept_by_twisted: Callable[[], None]) -> None:
        """Accept one batch of connections now, and queue further batches with the scheduler.

        With only one batch per reactor iteration, a busy process would take minutes to accept all the clients that
        reconnect after another server fails.
        """
        self._scheduler.repeat(partial(self._accept_batch, port, accept_by_twisted), port)

    def _accept_batch(self, port: Port, accept_by_twisted: Callable[[], None]) -> bool:
        """Accept a batch of connections and read them immediately, since most clients send a request right away.

        Return whether to accept another batch: this one was full, and file descriptors are left. They can run out
        despite the connection limit, because a rejected connection stays open until the reactor closes it.
        """
        if not port.connected or port.disconnecting:
            return False
        # Avoid `socket.accept`: it builds family and type enums for each client, which adds 50 % to the kernel's time.
        accept, family, kind = cast(Any, port.socket)._accept, port.addressFamily, port.socketType
        clients: list[tuple[socket.SocketType, Any]] = []
        while len(clients) < ACCEPT_LIMIT:
            try:
                descriptor, address = accept()
                clients.append((socket.SocketType(family, kind, 0, descriptor), address))
            except BlockingIOError:
                break
            except OSError:
                accept_by_twisted()  # Twisted handles running out of descriptors or memory
                break
        accepted: list[PolledServer] = []
        for client, address in clients:  # a separate loop keeps the CPU caches warm, as in `_receive`
            try:
                accepted.append(PolledServer(self, client, address, port))
            except Exception:
                log.failure("internal error while accepting a connection; closing it")
                client.close()
        self._backlog.note(port, len(clients) == ACCEPT_LIMIT)
        self._receive(accepted)
        return len(clients) == ACCEPT_LIMIT and descriptor < self._max_descriptors

    def adopt(self, clients: Sequence[socket.socket], factory: Any) -> None:
        """Serve connections that were accepted elsewhere, as if they had come to a port of `factory`."""
        port = Port(0, factory, reactor=self._reactor)
        can_poll = self._epoll is not None and not self._epoll.closed
        polled: list[PolledServer] = []
        for client in clients:
            try:
                if can_poll and client.family != socket.AF_UNIX:
                    address = client.getpeername()
                    lean = socket.SocketType(client.family, client.type, 0, client.detach())
                    polled.append(PolledServer(self, lean, address, port))
                else:
                    self._reactor.adoptStreamConnection(client.fileno(), client.family, factory)
            except OSError:
                pass  # the client has left already
            except Exception:
                log.failure("internal error while accepting a connection; closing it")
            client.close()
        self._receive(polled)

    def add(self, descriptor: int, transport: PolledServer) -> None:
        """Start polling a connection for input."""
        if self._transports.get(descriptor) is not transport:  # a failed accept may have left a stale entry
            self._epoll.register(descriptor, _EPOLLIN)
        self._transports[descriptor] = transport

    def remove(self, descriptor: int, transport: PolledServer) -> None:
        """Stop polling a connection. Do nothing if it is not registered."""
        if self._transports.get(descriptor) is transport:
            del self._transports[descriptor]
            try:
                self._epoll.unregister(descriptor)
            except (OSError, ValueError):
                pass  # closing the socket or the poller has already unregistered it

    def fileno(self) -> int:
        """The descriptor that is readable when any socket is."""
        return int(self._epoll.fileno())

    def doRead(self) -> None:
        """Read one batch of ready sockets now, and queue further batches with the scheduler."""
        self._scheduler.repeat(self._read_batch, self)

    def _read_batch(self) -> bool:
        """Read one batch of ready sockets. Return whether more may be ready."""
        ready = [] if self._epoll.closed else self._epoll.poll(0, READY_LIMIT)
        transports = self._transports
        self._receive([transports[descriptor] for descriptor, _ in ready])
        return len(ready) == READY_LIMIT

    def _receive(self, transports: Sequence[PolledServer]) -> None:
        """Read from all the transports, then pass the data to `serve` in one batch.

        Batching keeps the CPU caches warm. The responses are also sent together, so a machine that runs many clients
        wakes up only once.
        """
        received: list[tuple[Any, bytes]] = []
        ended: list[tuple[PolledServer, Failure]] = []
        for transport in transports:
            try:
                data = transport.receive(RECEIVE_BYTES)
            except BlockingIOError:
                continue
            except OSError:
                ended.append((transport, _LOST))
                continue
            if data:
                received.append((transport.served, data))
            else:
                ended.append((transport, DONE))
        if received:
            self._serve(received)
        for transport, reason in ended:
            if not transport.disconnected:
                transport.connectionLost(reason)

    def connectionLost(self, reason: Failure) -> None:
        """Do nothing. The reactor calls this when it shuts down."""

    def logPrefix(self) -> str:
        return "clients"
