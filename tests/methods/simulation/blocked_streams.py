"""Silent network faults that affect only one direction or one connection. Neither end gets an error at the time.

Between members: a one-way link, a path that loses large frames (as with a wrong MTU), or a stalled connection. Between
a client and its server: one direction stalls. `proxies.py` injects the same faults for proxies.
"""

from __future__ import annotations

import random
from functools import partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.methods.simulation.client import Client
    from tests.methods.simulation.network import Link
    from tests.methods.simulation.simulation import Simulation

#: The share of runs with such faults.
ODDS = 0.5
LASTS_S = (0.3, 1.5, 3.0, 7.0)
#: Heartbeats and votes are smaller than both; entries are larger than the first, and batches than the second.
MAX_FRAME_BYTES = (64, 200)
#: The share of runs that end with a lock holder that the leader does not hear.
UNHEARD_ODDS = 0.2
#: What keeps it from being heard.
OBSTACLES = ("its server's uplink", "its own uplink", "its server's pause")
#: From the end of a timeout to the expiry, at most, in a calm cluster.
EXPIRY_S = 1.0


def last_obstacle(seed: int) -> str:
    """Return the fault that silences a lock holder at the end of this seed's run, or "" if there is none."""
    chance = random.Random(f"{seed} last obstacle")
    return chance.choice((OBSTACLES[0], *OBSTACLES)) if chance.random() < UNHEARD_ODDS else ""


class BlockedStreams:
    """Injects the silent network faults at random times. Some runs end by cutting a lock holder off from the leader.

    A fault ends after a random time, or when all faults end. The exception is a stalled connection between members: it
    never recovers, so the members must replace it.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} blocked streams")
        self._is_on = self._chance.random() < ODDS
        self._pause_s = self._chance.choice((0.7, 2.0))

    def start(self) -> None:
        if self._is_on:
            self._simulation.world.at(self._chance.expovariate(1 / self._pause_s), "blocks", self._strike)

    def _strike(self) -> None:
        if not self._simulation.is_calm:
            kinds = (self._one_way, self._one_way, self._lose_large_frames, self._stall_link, self._stall_client)
            self._chance.choice(kinds)(self._chance.choice(LASTS_S))
            self.start()

    def _one_way(self, lasts_s: float) -> None:
        self.block(self._some_ways(), 0, lasts_s)

    def _lose_large_frames(self, lasts_s: float) -> None:
        self.block(self._some_ways(), self._chance.choice(MAX_FRAME_BYTES), lasts_s)

    def _some_ways(self) -> list[tuple[int, int]]:
        """From one member to all others, from them to it, or between it and the leader."""
        numbers = list(self._simulation.machines)
        one, leader = self._chance.choice(numbers), self._simulation.leader()
        others = [leader.number] if leader and leader.number != one and self._chance.random() < 0.4 else numbers
        is_outbound = self._chance.random() < 0.7
        return [(one, other) if is_outbound else (other, one) for other in others if other != one]

    def block(self, ways: list[tuple[int, int]], max_bytes: int, lasts_s: float) -> None:
        """On the connections that the first member of each pair dials, no frame above this size arrives."""
        simulation = self._simulation
        simulation.world.note(f"no frame above {max_bytes} bytes passes {ways}")
        simulation.reached["large frames lost" if max_bytes else "one-way link"] += bool(ways)
        simulation.network.block(ways, max_bytes)
        simulation.world.at(lasts_s, "unblocks", partial(self._unblock, ways, simulation.is_calm))

    def _unblock(self, ways: list[tuple[int, int]], was_calm: bool) -> None:
        """Lift a block, unless the end of the random faults already has: its timer must not lift a later block."""
        if was_calm == self._simulation.is_calm:
            self._simulation.network.unblock(ways)

    def _stall_link(self, lasts_s: float) -> None:
        """One connection; or, in place of the longest faults, all that lead to one member."""
        simulation = self._simulation
        if links := simulation.network.links():
            link = self._chance.choice(links)
            simulation.world.note(f"{link.name} stalls")
            simulation.reached["stalled peer connection"] += 1
            self._chance.choice(link.connections).stall()
            if lasts_s == LASTS_S[-1]:
                self.stall([each for each in links if each.other is link.other])

    def stall(self, links: list[Link]) -> None:
        for link in links:
            self._simulation.world.note(f"all of {link.name} stalls")
            for connection in link.connections:
                connection.stall()

    def _stall_client(self, lasts_s: float) -> None:
        simulation = self._simulation
        clients = (*simulation.clients, *simulation.features.idle_holders)
        if lines := [client.line for client in clients if client.line is not None]:
            line, until_s = self._chance.choice(lines), simulation.world.now_s + lasts_s
            simulation.reached["stalled client connection"] += 1
            if self._chance.random() < 0.5:
                line.stalled_until_s = until_s
            else:
                line.replies_stalled_until_s = until_s

    def end_trouble(self) -> None:
        network = self._simulation.network
        network.unblock(list(network.blocks))

    def finish(self) -> None:
        self.await_new_connections()
        if obstacle := last_obstacle(self._simulation.seed):
            holder = min(self._simulation.features.idle_holders, key=lambda each: each.timeout_ms)
            self.silence(holder, obstacle)

    def await_new_connections(self) -> None:
        """The members replace each stalled connection, also an idle one that only the next election would need."""
        simulation = self._simulation

        def are_replaced() -> bool:
            simulation._tidy()
            return not any(link.is_stalled for link in simulation.network.links())

        if any(link.is_stalled for link in simulation.network.links()):
            simulation._await("new connection in place of a stalled one", are_replaced)
            simulation._await("leader after the stalled connection", simulation._has_leader)

    def silence(self, client: Client, obstacle: str) -> None:
        """For longer than its timeout, nothing of this client reaches the leader, unless it finds another server."""
        simulation = self._simulation
        simulation._await("idle holder", lambda: client.is_idle)
        assert client.line is not None
        number, lasts_s = client.line.machine_number, client.timeout_ms / 1000 * simulation.trouble.skew + EXPIRY_S
        server, host = simulation.proxies.server(number), simulation.proxies.hosts.get(number)
        simulation.world.note(f"client {client.number} is silenced by {obstacle}")
        simulation.reached[f"holder silenced by {obstacle}"] += 1
        if obstacle == "its own uplink":
            client.line.stalled_until_s = simulation.world.now_s + lasts_s
        elif obstacle == "its server's pause":
            server.pause()
        elif host is not None:
            host.note("cannot send")
            host.up.cuts.update(host.upstreams)
        else:
            self.block([(number, other) for other in simulation.machines if other != number], 0, lasts_s)
        simulation.let_pass(lasts_s)
        if server.process is not None and server.process.is_paused:
            server.resume()
        if host is not None:
            host.heal()
