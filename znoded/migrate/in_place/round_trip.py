"""Measures the round trip to the other machines of an ensemble, before anything of znoded runs there."""

from __future__ import annotations

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

from znoded.config.zoo_cfg.servers import server_line
from znoded.migrate.in_place.edits import LOOPBACK
from znoded.migrate.in_place.plan import Plan
from znoded.migrate.in_place.ports import candidates

ATTEMPTS = 5
TIMEOUT_S = 1.0


def round_trips_s(plan: Plan) -> dict[int, float | None]:
    """By the id of each other server; None if its machine does not answer."""
    others = [server for server in plan.servers if server != plan.server]
    with ThreadPoolExecutor() as pool:
        return dict(zip(others, pool.map(partial(_round_trip_s, plan), others), strict=True))


def _round_trip_s(plan: Plan, server: int) -> float | None:
    """The quorum port is tried only if a firewall drops the other, because ZooKeeper's leader logs the connection."""
    host = (plan.offer.host_of(server) or LOOPBACK).strip("[]")
    rendezvous = candidates(plan.first_port, plan.servers, server)[0].rendezvous
    with suppress(OSError, UnicodeError):
        for port in (rendezvous, server_line(plan.offer.lines[str(server)]).port):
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
