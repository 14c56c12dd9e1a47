"""The edit that takes the client ports out of ZooKeeper's files. All other bytes stay as they are. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection

import javaproperties

LOOPBACK = "127.0.0.1"
CLIENT_PORT_KEYS = ("clientPort", "clientPortAddress", "secureClientPort", "secureClientPortAddress")
DISABLED = "# znoded migrate run: "
_LINE = re.compile(r"[^\r\n]+")


def without_client_ports(content: bytes, server: int, keys: Collection[str] = CLIENT_PORT_KEYS) -> bytes:
    """A zoo.cfg or a dynamic file with `keys` commented out, and without the client address in the line of `server`."""
    text = content.decode("latin-1")
    pieces = []
    for entry in javaproperties.parse(text):
        if isinstance(entry, javaproperties.KeyValue):
            key = entry.key.strip()
            if key in keys:
                pieces.append(_disabled(entry.source))
                continue
            if re.fullmatch(rf"server\.\+?0*{server}", key) and ";" in entry.value:
                # A dynamic file takes comments too. Escapes are not needed in a server line.
                line = f"{key}={entry.value.partition(';')[0].strip()}"
                pieces.append(_ended(_disabled(entry.source), _newline(text)) + line + _newline(text))
                continue
        pieces.append(entry.source)
    return "".join(pieces).encode("latin-1")


def with_private_port(content: bytes, port: int) -> bytes:
    """A zoo.cfg with a client port that only this machine reaches. 3.4 needs one, and it shows the server's state."""
    text = content.decode("latin-1")
    newline = _newline(text)
    if text.rstrip("\r\n").endswith("\\"):  # it would join the next line
        text = _ended(text, newline) + newline
    added = f"clientPortAddress={LOOPBACK}{newline}clientPort={port}{newline}"
    return (_ended(text, newline) + added).encode("latin-1")


def _disabled(source: str) -> str:
    return _LINE.sub(lambda line: DISABLED + line[0], source)


def _newline(text: str) -> str:
    return found[0] if (found := re.search(r"\r\n?|\n", text)) else "\n"


def _ended(text: str, newline: str) -> str:
    return text if text.endswith(("\r", "\n")) else text + newline
