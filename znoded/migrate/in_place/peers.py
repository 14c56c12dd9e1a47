"""The other machines of the ensemble: their `znoded migrate run`, and the round trip to them."""

from __future__ import annotations

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from znoded.config.zoo_cfg.servers import server_line
from znoded.migrate.in_place import rendezvous
from znoded.migrate.in_place.plan import Plan
from znoded.migrate.in_place.ports import LOOPBACK, candidates


class Peers:
    """The other machines. `offers` is empty until the machines have met."""

    def __init__(self, plan: Plan, offers: dict[int, rendezvous.Offer]) -> None:
        self._plan, self.offers = plan, offers
        self.others = [server for server in plan.servers if server != plan.server]
        #: What this machine tells the others.
        self.claims_restart = False

    def ask(self, server: int) -> rendezvous.Answer | None:
        """The answer of a server's machine; None if the command does not run there."""
        plan, known = self._plan, self.offers.get(server)
        for ports in candidates(plan.first_port, plan.servers, server):
            if known is None or known.peer_port == ports.peer:
                answer = rendezvous.ask(plan.offer.host_of(server) or LOOPBACK, ports.rendezvous)
                if answer and (answer.offer.server, answer.offer.ensemble) == (server, plan.offer.ensemble):
                    return answer
        return None

    def claim_restart(self) -> list[int]:
        """The servers that also claim to restart their members. If none, no other does until the claim is dropped.

        Each claims before it looks, so of two at least one sees the other. The higher number gives way. The board
        cannot give this turn: it is gone after `finish`.
        """
        self.claims_restart = True
        rivals = [server for server in self.others if (answer := self.ask(server)) and answer.claims_restart]
        self.claims_restart = all(server > self._plan.server for server in rivals)
        return rivals


# ---- the round trip, measured before anything of znoded runs there

ATTEMPTS = 5
TIMEOUT_S = 1.0


def round_trips_s(plan: Plan) -> dict[int, float | None]:
    """The round trip by the id of each other server; None if its machine does not answer."""
    others = [server for server in plan.servers if server != plan.server]
    with ThreadPoolExecutor() as pool:
        return dict(zip(others, pool.map(partial(_round_trip_s, plan), others), strict=True))


def _round_trip_s(plan: Plan, server: int) -> float | None:
    """The quorum port is tried only if a firewall drops the other, because ZooKeeper's leader logs the connection."""
    host = (plan.offer.host_of(server) or LOOPBACK).strip("[]")
    rendezvous_port = candidates(plan.first_port, plan.servers, server)[0].rendezvous
    with suppress(OSError, UnicodeError):
        for port in (rendezvous_port, server_line(plan.offer.lines[str(server)]).port):
            for family, _, _, _, address in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM):
                with suppress(OSError):
                    return min(_connect_s(family, address) for _ in range(ATTEMPTS))
    return None


def _connect_s(family: int, address: tuple[object, ...]) -> float:
    """A refusal takes one round trip, as a connection does. Raises OSError."""
    with socket.socket(family) as connection:
        connection.settimeout(TIMEOUT_S)
        began_s = time.perf_counter()
        with suppress(ConnectionRefusedError):
            connection.connect(address)
        return time.perf_counter() - began_s
