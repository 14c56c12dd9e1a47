"""How the commands on the machines of an ensemble find each other, before there is a cluster.

Each listens on a port that the others can guess, and answers every connection with one line of JSON. The answer
is not authenticated, and names the hosts and ports that members dial. Members authenticate each other as ZooKeeper's
servers do.
"""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass

from znoded.config.zoo_cfg.servers import WILDCARDS, server_line
from znoded.migrate.errors import MigrationError
from znoded.migrate.in_place.ports import listen_at

TIMEOUT_S = 5.0
MAX_LINE_BYTES = 1 << 16


@dataclass(frozen=True, slots=True)
class Offer:
    """What a machine tells of itself."""

    server: int
    peer_port: int
    #: Its `server.N` lines, by N.
    lines: dict[str, str]
    #: Interface (empty: all) and port of its ZooKeeper's listeners for clients.
    plain: tuple[str, int] | None
    secure: tuple[str, int] | None

    def host_of(self, server: int) -> str:
        """Empty if the line has a wildcard."""
        host = server_line(self.lines[str(server)]).host
        return "" if host in WILDCARDS else host

    @property
    def ensemble(self) -> dict[str, int]:
        """What is equal on all machines, however they call each other."""
        return {number: server_line(line).port for number, line in self.lines.items()}


@dataclass(frozen=True, slots=True)
class Answer:
    offer: Offer
    #: That of its ZooKeeper at this moment; empty if it is down.
    mode: str
    #: Until then it needs the other members, whatever their own verdicts are.
    has_verified: bool
    #: It is restarting its member, or about to.
    claims_restart: bool


def offer_of(fields: object) -> Offer:
    """The opposite of `asdict`. Raises ValueError."""
    match fields:
        case {"server": int(server), "peer_port": int(port), "lines": dict(lines), "plain": plain, "secure": secure}:
            for line in lines.values():
                server_line(str(line))
            return Offer(server, port, {str(n): str(line) for n, line in lines.items()}, _place(plain), _place(secure))
    raise ValueError("not an offer")


def _place(value: object) -> tuple[str, int] | None:
    match value:
        case None:
            return None
        case [str(interface), int(port)]:
            return interface, port
    raise ValueError("not an interface and a port")


@contextmanager
def answering(interface: str, port: int, answer: Callable[[], Answer]) -> Iterator[None]:
    """Within the block, a thread answers the other machines. Raises MigrationError."""
    try:
        listener = listen_at(interface, port)
    except OSError as error:
        raise MigrationError(f"cannot listen for the other machines on port {port}: {error.strerror}") from error
    has_ended = threading.Event()

    def serve() -> None:
        while not has_ended.is_set():
            with suppress(OSError), listener.accept()[0] as connection:
                connection.settimeout(TIMEOUT_S)
                connection.sendall(json.dumps(asdict(answer())).encode() + b"\n")

    with listener:
        listener.settimeout(0.2)
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        try:
            yield
        finally:
            has_ended.set()
            thread.join()


def ask(host: str, port: int) -> Answer | None:
    """None if no command answers there."""
    with (
        suppress(OSError, ValueError, KeyError, TypeError, RecursionError),
        socket.create_connection((host.strip("[]"), port), TIMEOUT_S) as connection,
        connection.makefile("rb") as stream,
    ):
        answer = json.loads(stream.readline(MAX_LINE_BYTES))
        claims_restart = "claims_restart" in answer and bool(answer["claims_restart"])  # version 0.4 never does
        return Answer(offer_of(answer["offer"]), str(answer["mode"]), bool(answer["has_verified"]), claims_restart)
    return None
