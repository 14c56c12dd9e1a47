"""Each port of a real server names a client with another protocol, and no health check."""

from __future__ import annotations

import re
import socket
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.codec import Session, connect_request
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from znoded.jute.frames import frame
from znoded.net.wrong_protocol import Spoken, with_first_bytes, wrong_protocol
from znoded.testing import Server
from znoded.testing.certificates import make_certificates
from znoded.zab_raft.peers.handshake import verdict

GREETINGS = {
    Spoken.TLS: b"\x16\x03\x01\x02\0\1",
    Spoken.HTTP: b"GET / HTTP/1.1\r\n\r\n",
    Spoken.CLIENT: connect_request(10_000, Session()),
    Spoken.WORD: b"abcd",
    Spoken.PEER: frame(verdict("x" * 30)),
    Spoken.ELECTION: (-65536).to_bytes(8, signed=True),
    Spoken.PROXY: b"PROXY UNKNOWN\r\n",
}


@pytest.mark.parametrize("spoken", Spoken)
def test_no_part_of_a_greeting_is_taken_for_another_protocol(spoken: Spoken) -> None:
    first_bytes = b""
    for byte in GREETINGS[spoken]:
        first_bytes = with_first_bytes(first_bytes, bytes([byte]))
        assert not wrong_protocol(first_bytes, spoken)
    assert all(wrong_protocol(first_bytes, other) for other in Spoken if other is not spoken)


def visit(port: int, greeting: bytes) -> str:
    """Send a greeting and wait for the close. Returns the client's address."""
    with socket.create_connection(("127.0.0.1", port), 60) as stream:
        address = "{}:{}".format(*stream.getsockname())
        stream.sendall(greeting)
        if not greeting:
            stream.shutdown(socket.SHUT_WR)
        with suppress(ConnectionError):
            while stream.recv(1024):
                pass
    return address


def test_every_port_names_every_other_protocol(tmp_path: Path) -> None:
    tls, feed, metrics, files = free_port(), free_port(), free_port(), make_certificates(tmp_path)
    keys = {"certificate": str(files.server_certificate), "private_key": str(files.server_key)}
    config = {
        "logging": {"level": "debug"},  # shows the lines beyond the rate limit
        "client": {"tls": {"listen": [f"127.0.0.1:{tls}"], **keys}},
        "proxy": {"listen": f"127.0.0.1:{feed}"},
        "metrics": {"listen": f"127.0.0.1:{metrics}"},
    }
    with Server(config) as server:
        ports = {server.port: Spoken.CLIENT, tls: Spoken.TLS, feed: Spoken.PEER}
        ports |= dict.fromkeys((server.admin_port, server.api_port, metrics), Spoken.HTTP)
        for port, expected in ports.items():
            start = len(server.log())
            health_check = visit(port, b"")
            for spoken in set(Spoken) - {expected}:
                what = "sent a PROXY header" if spoken is Spoken.PROXY else f"speak {spoken} instead of {expected}"
                line = f"{visit(port, GREETINGS[spoken])}.*{what}"
                wait_until(lambda line=line: re.search(line, server.log()))
            assert not re.search(rf"{health_check}\b(?!.*(speak|PROXY))", server.log()[start:])
