"""Simulates the time that TLS handshakes take. They wait in the real `HandshakeQueue`; a server does one at a time."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from tests.methods.simulation.line import Line
from tests.methods.simulation.world import Process
from znoded.net.backlog import backlog_of
from znoded.net.tls.handshake_queue import HandshakeQueue

if TYPE_CHECKING:
    from tests.methods.simulation.proxies import Server
    from tests.methods.simulation.simulation import Simulation

#: The share of runs in which every handshake has a cost, and that cost.
ODDS = 0.2
COST_S = 0.01


class Port:
    """One server process's `HandshakeQueue`. It is also the queue's scheduler, which waits while a handshake runs."""

    def __init__(self, handshakes: Handshakes, process: Process, reactor: object) -> None:
        self._handshakes = handshakes
        self._process = process
        self._busy_until_s = 0.0
        self.clock = process.monotonic_s
        self.queue = HandshakeQueue(self, backlog_of(reactor))

    def defer(self, call: Callable[[], None], _lane: object) -> None:
        self._process.at(max(self._busy_until_s - self.clock(), 0), call, "next handshake")

    run = defer

    def add(self, client: object, done: Callable[[], None]) -> None:
        def shake_hands() -> None:
            self._busy_until_s = self.clock() + self._handshakes.cost_s
            self._process.at(self._handshakes.cost_s, done, "handshake")

        self.queue.add(client, shake_hands)


class Handshakes:
    """Makes each new client connection wait for a handshake of `cost_s` seconds, unless that is 0.

    The server reads nothing from the connection until its handshake is done.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._ports: dict[Process, Port] = {}
        self.cost_s = 0.0
        #: Finished handshakes, by whether the client had given up.
        self.wasted: Counter[bool] = Counter()

    def start(self) -> None:
        if random.Random(f"{self._simulation.seed} handshakes").random() < ODDS:
            self.cost_s = COST_S

    def connected(self, server: Server, line: Line) -> None:
        if self.cost_s:
            port = self._port(server)
            line.is_in_handshake = True
            line.lost = partial(port.queue.abandon, line)
            line.process.run(partial(port.add, line, partial(self._done, line)))

    def _done(self, line: Line) -> None:
        self._simulation.reached["handshake"] += 1
        self.wasted[line.is_given_up] += 1
        line.end_handshake()

    def stranger(self, server: Server, patience_s: float) -> None:
        """Queue a handshake for a client without a session, which gives up after `patience_s`."""
        if server.runs:
            port, client = self._port(server), object()
            server.process.run(partial(port.add, client, lambda: None))
            server.process.at(patience_s, partial(port.queue.abandon, client), "stranger gives up")

    def _port(self, server: Server) -> Port:
        if server.process not in self._ports:
            self._ports[server.process] = Port(self, server.process, server.member.reactor)
        return self._ports[server.process]
