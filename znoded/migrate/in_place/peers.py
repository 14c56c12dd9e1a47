"""Queries `znoded migrate run` on the ensemble's other machines, and measures the round-trip time to them."""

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
    """Queries `znoded migrate run` on the other machines. `offers` has their addresses once they are discovered."""

    def __init__(self, plan: Plan, offers: dict[int, rendezvous.Offer]) -> None:
        self._plan, self.offers = plan, offers
        self.others = [server for server in plan.servers if server != plan.server]
        #: Whether this machine claims the right to restart its member. Reported to the other machines.
        self.claims_restart = False

    def query(self, server: int) -> rendezvous.Status | None:
        """Return the status of the machine with this server id, or None if the command is not running there."""
        plan, known = self._plan, self.offers.get(server)
        for ports in candidates(plan.first_port, plan.servers, server):
            if known is None or known.peer_port == ports.peer:
                status = rendezvous.query(plan.offer.host_of(server) or LOOPBACK, ports.rendezvous)
                if status and (status.offer.server, status.offer.ensemble) == (server, plan.offer.ensemble):
                    return status
        return None

    def claim_restart(self) -> list[int]:
        """Try to claim the exclusive right to restart a member. Return [] on success, else the competing servers.

        The right lasts until `claims_restart` is cleared. Each machine claims before it queries the others, so of two
        rivals at least one sees the other. The higher server id withdraws its claim. The claim cannot be stored in the
        replicated migration state, which is deleted when the migration ends.
        """
        self.claims_restart = True
        rivals = [server for server in self.others if (status := self.query(server)) and status.claims_restart]
        self.claims_restart = all(server > self._plan.server for server in rivals)
        return rivals


# ---- round-trip times, measured before znoded runs on the other machines

ATTEMPTS = 5
TIMEOUT_S = 1.0


def round_trips_s(plan: Plan) -> dict[int, float | None]:
    """Measure the round-trip time to each other server, by server id. None means that its machine does not respond."""
    others = [server for server in plan.servers if server != plan.server]
    with ThreadPoolExecutor() as pool:
        return dict(zip(others, pool.map(partial(_round_trip_s, plan), others), strict=True))


def _round_trip_s(plan: Plan, server: int) -> float | None:
    """Return the fastest of several TCP connect times to a server's machine, or None if it is unreachable.

    Connect to the port of `znoded migrate run`. Use ZooKeeper's quorum port only if a firewall blocks that one, because
    ZooKeeper's leader logs each connection to its quorum port.
    """
    host = (plan.offer.host_of(server) or LOOPBACK).strip("[]")
    rendezvous_port = candidates(plan.first_port, plan.servers, server)[0].rendezvous
    with suppress(OSError, UnicodeError):
        for port in (rendezvous_port, server_line(plan.offer.lines[str(server)]).port):
            for family, _, _, _, address in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM):
                with suppress(OSError):
                    return min(_connect_s(family, address) for _ in range(ATTEMPTS))
    return None


def _connect_s(family: int, address: tuple[object, ...]) -> float:
    """Return the seconds that one TCP connect takes, even if it is refused: both take a round trip. Raises OSError."""
    with socket.socket(family) as connection:
        connection.settimeout(TIMEOUT_S)
        began_s = time.perf_counter()
        with suppress(ConnectionRefusedError):
            connection.connect(address)
        return time.perf_counter() - began_s
