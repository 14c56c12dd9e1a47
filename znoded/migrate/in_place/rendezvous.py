"""Peer discovery: lets `znoded migrate run` find its counterparts on the other machines before there is a cluster.

Each machine listens on a predictable port, and responds to every connection with one line of JSON. The response is not
authenticated, and names the hosts and ports that members dial. Members authenticate each other as ZooKeeper's servers
do.
"""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass

import msgspec

from znoded.config.zoo_cfg.servers import WILDCARDS, server_line
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.ports import listen_at

TIMEOUT_S = 5.0
MAX_LINE_BYTES = 1 << 16


@dataclass(frozen=True, slots=True)
class Offer:
    """The server id and addresses that a machine announces to the other machines."""

    server: int
    peer_port: int
    #: The `server.N` lines of the machine's ZooKeeper, by N.
    lines: dict[str, str]
    #: The (interface, port) of ZooKeeper's plain and TLS client listeners. An empty interface means all.
    plain: tuple[str, int] | None
    secure: tuple[str, int] | None

    def __post_init__(self) -> None:
        for line in self.lines.values():
            server_line(line)  # raises ValueError

    def host_of(self, server: int) -> str:
        """Return the host in the `server.N` line for `server`; empty if it is a wildcard."""
        host = server_line(self.lines[str(server)]).host
        return "" if host in WILDCARDS else host

    @property
    def ensemble(self) -> dict[str, int]:
        """The quorum port of each ZooKeeper server, by id. It identifies the ensemble even if host names differ."""
        return {number: server_line(line).port for number, line in self.lines.items()}


@dataclass(frozen=True, slots=True)
class Status:
    """What `znoded migrate run` tells its counterparts on the other machines: its addresses and its progress."""

    offer: Offer
    #: The current `srvr` mode of the machine's ZooKeeper; empty if that is down.
    mode: str
    #: Whether the machine has finished its checks. Until then the other members must stay up, whatever their results.
    has_verified: bool
    #: Whether the machine is restarting its member, or is about to.
    claims_restart: bool


@contextmanager
def serve_status(interface: str, port: int, get_status: Callable[[], Status]) -> Iterator[None]:
    """Serve this machine's status to the other machines from a thread, within the block. Raises MigrationError."""
    try:
        listener = listen_at(interface, port)
    except OSError as error:
        raise MigrationError(f"cannot listen for the other machines on port {port}: {error.strerror}") from error
    has_ended = threading.Event()

    def serve() -> None:
        while not has_ended.is_set():
            with suppress(OSError), listener.accept()[0] as connection:
                connection.settimeout(TIMEOUT_S)
                connection.sendall(json.dumps(asdict(get_status())).encode() + b"\n")

    with listener:
        listener.settimeout(0.2)
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        try:
            yield
        finally:
            has_ended.set()
            thread.join()


def query(host: str, port: int) -> Status | None:
    """Fetch the status of `znoded migrate run` on another machine. Return None if there is no valid response."""
    with (
        suppress(OSError, ValueError, msgspec.ValidationError, RecursionError),
        socket.create_connection((host.strip("[]"), port), TIMEOUT_S) as connection,
        connection.makefile("rb") as stream,
    ):
        return msgspec.convert(json.loads(stream.readline(MAX_LINE_BYTES)), Status)
    return None
