"""A blocking client for four-letter words."""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:  # a container's health check must start quickly
    import ssl

MAX_RESPONSE_BYTES = 1 << 26
#: Discovery requests, which ask znoded to describe itself, or also the other members. Other servers see only `srvr`.
IDENTITY_REQUEST, MEMBERS_REQUEST = b"srvr znoded identity\n", b"srvr znoded members\n"


def connect(address: tuple[str, int], timeout_s: float, tls: ssl.SSLContext | None, name: str) -> socket.socket:
    """Connect to a server's client port. With `tls`, its certificate must be valid for `name`. Raises OSError."""
    plain = socket.create_connection(address, timeout_s)
    return tls.wrap_socket(plain, server_hostname=name) if tls else plain


def send_word(address: tuple[str, int], word: bytes, timeout_s: float, tls: ssl.SSLContext | None = None) -> str:
    """Send a four-letter word and return the response. An empty word only tests the connection. Raises OSError."""
    with connect(address, timeout_s, tls, address[0]) as stream:
        return b"".join(response_chunks(stream, word, timeout_s)).decode(errors="replace") if word else ""


def response_chunks(stream: Any, word: bytes, timeout_s: float) -> Iterator[bytes]:
    """Send a four-letter word on a socket, and yield response chunks until EOF, the timeout or the size limit."""
    deadline_s, size_bytes = time.monotonic() + timeout_s, 0
    stream.sendall(word)
    while size_bytes < MAX_RESPONSE_BYTES and time.monotonic() < deadline_s and (part := stream.recv(1 << 16)):
        size_bytes += len(part)
        yield part


def parse_mode(response: str) -> str:
    """Return the mode in a `srvr` response, such as `leader`; empty if the server is not serving."""
    return found[1] if (found := re.search(r"^Mode: (\S+)", response, re.MULTILINE)) else ""
