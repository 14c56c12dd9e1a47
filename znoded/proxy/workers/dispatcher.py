"""Accepts all connections in the parent, and passes each to the process with the fewest, the parent included.

With SO_REUSEPORT the kernel would spread them instead. But it also queues them for a process that hangs, lets any
other server of the same user share the port, and does not work for Unix sockets or those from systemd.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from twisted.internet.tcp import Port

from znoded.net.backlog import backlog_of
from znoded.net.listen import Listener, is_plain_socket
from znoded.net.mailbox import MAX_SOCKETS
from znoded.net.open_files import connection_capacity
from znoded.net.polling import SocketPoller
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduler_of
from znoded.proxy.workers.child import Child
from znoded.server.listeners import Ports

#: A connection that a worker has not picked up in this time is reassigned, and the worker is marked as stalled.
PICKUP_TIMEOUT_S = 0.25


class Dispatcher(Ports):
    """The client ports of a process with workers. Balances new connections over that process and its workers."""

    def __init__(self, reactor: Reactor, workers: Callable[[], list[Child]], may_accept: Callable[[], bool]) -> None:
        """`workers()` lists the workers that can take clients. If `may_accept()` is False, pause until `resume`."""
        super().__init__(reactor)
        self._ready_workers = workers
        self._may_accept = may_accept
        self._handlers: dict[str, tuple[SocketPoller, Any]] = {}
        self._paused: list[Port] = []
        self._watched: set[Child] = set()
        self._max_descriptors = connection_capacity()
        #: The parent's `Child.load`. If it were fresher than the workers', the parent would get all short connections.
        self.own_load = 0

    def opened(self, label: str, listener: Listener, poller: SocketPoller) -> None:
        super().opened(label, listener, poller)
        for port in listener.ports:
            if isinstance(port, Port) and is_plain_socket(listener.endpoint):
                self._handlers[label] = poller, port.factory
                port.doRead = partial(self._accept, label, port, port.doRead)  # type: ignore[method-assign]

    def resume(self) -> None:
        """Resume accepting on the paused ports, if `may_accept()` now allows it."""
        if self._paused and self._may_accept():
            paused, self._paused = self._paused, []
            for port in paused:
                if port.connected and not port.disconnecting:
                    port.startReading()

    def _accept(self, label: str, port: Port, accept_here: Callable[[], None]) -> None:
        """Accept one batch of connections now, and schedule further batches."""
        scheduler_of(self._reactor).repeat(partial(self._accept_batch, label, port, accept_here), (self, port))

    def _accept_batch(self, label: str, port: Port, accept_here: Callable[[], None]) -> bool:
        """Accept a batch of connections and spread them over the processes. Return whether to accept another batch.

        It stops when file descriptors run low, since connections over the connection limit are not closed at once.
        """
        if not port.connected or port.disconnecting:
            return False
        if not self._may_accept():
            port.stopReading()
            self._paused.append(port)
            return False
        if not self._ready_workers():
            accept_here()
            return False
        clients: list[socket.socket] = []
        while len(clients) < MAX_SOCKETS:
            try:
                clients.append(port.socket.accept()[0])
            except BlockingIOError:
                break
            except OSError:
                accept_here()  # Twisted's own accept handles running out of descriptors or memory
                break
        backlog_of(self._reactor).note(port, len(clients) == MAX_SOCKETS)
        has_more = len(clients) == MAX_SOCKETS and clients[-1].fileno() < self._max_descriptors
        self.dispatch(label, clients)
        return has_more

    def dispatch(self, label: str, clients: Sequence[socket.socket]) -> None:
        """Assign each client socket to the least loaded process. `label` identifies the port that accepted them."""
        workers = self._ready_workers()
        shares: dict[Child, list[socket.socket]] = {}
        own = []
        for client in clients:
            child = min(workers, key=lambda each: each.load, default=None)
            if child is None or child.load > self.own_load:
                own.append(client)
                self.own_load += 1
            else:
                shares.setdefault(child, []).append(client)
                child.load += 1
        for child, share in shares.items():
            if not child.hand_over(label, share):
                own += share
            elif child not in self._watched:
                self._watched.add(child)
                self._reactor.callLater(PICKUP_TIMEOUT_S, self._check, child)
        poller, factory = self._handlers[label]
        poller.adopt(own, factory)

    def _check(self, child: Child) -> None:
        """Reassign the sockets in a worker's inbox if the oldest has timed out."""
        age_s = child.inbox.oldest_age_s()
        if age_s is not None and age_s < PICKUP_TIMEOUT_S:
            self._reactor.callLater(PICKUP_TIMEOUT_S - age_s, self._check, child)
            return
        self._watched.remove(child)
        if age_s is not None:
            child.take_back(self.dispatch)
