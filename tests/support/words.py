"""Sends a four-letter word to a server process."""

from __future__ import annotations

import socket


def word(port: int, text: str, host: str = "127.0.0.1") -> str:
    with socket.create_connection((host, port), timeout=60) as connection:
        connection.sendall(text.encode())
        return b"".join(iter(lambda: connection.recv(4096), b"")).decode()
