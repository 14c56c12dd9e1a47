"""How clients are accepted and read: by a poller of our own, which is one readable descriptor to the reactor.

The reactor looks up methods for each readable socket and serves each by itself, which costs as much as a read does.
Here all sockets that are ready are read in one go. What is written, and how a connection is closed, stays with Twisted.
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

from znoded.net.open_files import room_for_connections
from znoded.net.polled_transport import DONE, PolledServer
from znoded.net.reactor.choice import has_epoll
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduler_of

RECEIVE_BYTES = 64 * 1024
#: Sockets read before the reactor has its turn again.
READY_LIMIT = 512
#: Connections accepted in one batch. Of a crowd of new clients, the first are let in while the last still connect.
ACCEPT_LIMIT = 16
_EPOLLIN: int = getattr(select, "EPOLLIN", 0)

log = Logger()

_LOST = Failure(ConnectionLost())


@implementer(IReadDescriptor)
class SocketPoller:
    """Accepts and reads many connections for a reactor."""

    def __init__(self, reactor: Reactor, serve: Callable[[Sequence[tuple[Any, bytes]]], None]) -> None:
        """`serve` gets all that was received at one time: a protocol and its bytes for each connection."""
        self._reactor = reactor
        self._serve = serve
        self._epoll: Any = None
        if sys.platform == "linux" and has_epoll():
            self._epoll = select.epoll()
        self._transports: dict[int, PolledServer] = {}
        self._scheduler = scheduler_of(reactor)
        self._descriptors_most = room_for_connections()

    def start(self) -> None:
        """Be polled by the reactor."""
        if self._epoll is not None:
            self._reactor.addReader(self)

    def stop(self) -> None:
        """Read nothing any more."""
        if self._epoll is not None and not self._epoll.closed:
            self._reactor.removeReader(self)
            self._epoll.close()
        self._transports.clear()

    def take_over(self, port: IListeningPort) -> None:
        """Accept and read what comes to this port, if that is TCP. What arrives goes to `serve`.

        A protocol that stands in front of the served one, such as TLS, must call `filter_input`. The ports of `unix:`
        endpoints are a kind of TCP port to Twisted.
        """
        if self._epoll is not None and type(port) is Port:
            cast(Any, port).doRead = partial(self._accept, port, port.doRead)

    def _accept(self, port: Port, accept_by_twisted: Callable[[], None]) -> None:
        """Accept one batch now, and more as queued work.

        Otherwise a busy process, whose iterations are long, would take minutes to accept the clients of a dead one.
        """
        self._scheduler.repeat(partial(self._accept_batch, port, accept_by_twisted), port)

    def _accept_batch(self, port: Port, accept_by_twisted: Callable[[], None]) -> bool:
        """Accept who waits, and serve what they sent meanwhile: most clients send their first request at once.

        Returns whether more may wait and there are descriptors for them: refused ones are closed only later.
        """
        if not port.connected or port.disconnecting:
            return False
        # Not `socket.accept`: it makes enums of family and type for each client, which adds half of the kernel's time.
        accept, family, kind = cast(Any, port.socket)._accept, port.addressFamily, port.socketType
        clients: list[tuple[socket.SocketType, Any]] = []
        while len(clients) < ACCEPT_LIMIT:
            try:
                descriptor, address = accept()
                clients.append((socket.SocketType(family, kind, 0, descriptor), address))
            except BlockingIOError:
                break
            except OSError:
                accept_by_twisted()  # which knows what to do when descriptors or memory run out
                break
        accepted: list[PolledServer] = []
        for client, address in clients:  # in a loop of its own, as in `_receive`
            try:
                accepted.append(PolledServer(self, client, address, port))
            except Exception:
                log.failure("internal error while accepting a connection; closing it")
                client.close()
        self._receive(accepted)
        return len(clients) == ACCEPT_LIMIT and descriptor < self._descriptors_most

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
        """Read this one when it is ready."""
        if self._transports.get(descriptor) is not transport:  # not one of this number that was accepted in vain
            self._epoll.register(descriptor, _EPOLLIN)
        self._transports[descriptor] = transport

    def remove(self, descriptor: int, transport: PolledServer) -> None:
        """Leave it alone, whether it was being read or not."""
        if self._transports.get(descriptor) is transport:
            del self._transports[descriptor]
            try:
                self._epoll.unregister(descriptor)
            except (OSError, ValueError):
                pass  # a closed socket has left by itself, as all have when the poller is closed

    def fileno(self) -> int:
        """The descriptor that is readable when any socket is."""
        return int(self._epoll.fileno())

    def doRead(self) -> None:
        """Read one batch of the sockets that are ready now, and more as queued work."""
        self._scheduler.repeat(self._read_batch, self)

    def _read_batch(self) -> bool:
        """Returns whether more may be ready."""
        ready = [] if self._epoll.closed else self._epoll.poll(0, READY_LIMIT)
        transports = self._transports
        self._receive([transports[descriptor] for descriptor, _ in ready])
        return len(ready) == READY_LIMIT

    def _receive(self, transports: Sequence[PolledServer]) -> None:
        """Receive from all of these, then serve all that came.

        What is done for many in one go finds the processor's caches warm, and wakes a machine full of clients once:
        their answers are sent together.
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
        """The reactor stops."""

    def logPrefix(self) -> str:
        """How the reactor names it."""
        return "clients"
