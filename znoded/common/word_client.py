"""A blocking client for four-letter words."""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:  # a container's health check must start quickly
    import ssl

MAX_ANSWER_BYTES = 1 << 26
#: Ask znoded for its `Directory`, without or with the other members. Any other server answers them as `srvr`.
ASK_IDENTITY, ASK_MEMBERS = b"srvr znoded identity\n", b"srvr znoded members\n"


def connect(address: tuple[str, int], timeout_s: float, tls: ssl.SSLContext | None, name: str) -> socket.socket:
    """A connection to a client port, whose certificate must have this name. Raises OSError."""
    plain = socket.create_connection(address, timeout_s)
    return tls.wrap_socket(plain, server_hostname=name) if tls else plain


def ask_word(address: tuple[str, int], word: bytes, timeout_s: float, tls: ssl.SSLContext | None = None) -> str:
    """A server's answer to a word. An empty word only connects. Raises OSError."""
    with connect(address, timeout_s, tls, address[0]) as stream:
        return b"".join(answer_parts(stream, word, timeout_s)).decode(errors="replace") if word else ""


def answer_parts(stream: Any, word: bytes, timeout_s: float) -> Iterator[bytes]:
    """Send a word on a connected socket, and read until the server closes it or a limit of time or size is reached."""
    deadline_s, size_bytes = time.monotonic() + timeout_s, 0
    stream.sendall(word)
    while size_bytes < MAX_ANSWER_BYTES and time.monotonic() < deadline_s and (part := stream.recv(1 << 16)):
        size_bytes += len(part)
        yield part


def mode_in(answer: str) -> str:
    """The mode in an answer to `srvr`, such as `leader`; empty if the server does not serve."""
    return found[1] if (found := re.search(r"^Mode: (\S+)", answer, re.MULTILINE)) else ""
