"""Recognizes a protocol by the first bytes of a connection, so that every port can name a misdirected client."""

from __future__ import annotations

import re
from enum import StrEnum

#: The number of bytes needed to distinguish all the protocols.
FIRST_BYTES = 16


class Spoken(StrEnum):
    """A protocol that a peer may speak. The value is its name in log messages."""

    TLS = "TLS"
    HTTP = "HTTP"
    CLIENT = "the ZooKeeper client protocol"
    WORD = "four-letter words"
    PEER = "znoded's peer protocol"
    ELECTION = "ZooKeeper's election protocol"
    PROXY = "the PROXY protocol"


_BEGINNINGS = {
    Spoken.TLS: re.compile(rb"[\x15\x16]\x03"),
    Spoken.HTTP: re.compile(rb"GET |PUT |POST|HEAD|DELE|OPTI|PATC|CONN|TRAC|PRI |HTTP"),
    Spoken.CLIENT: re.compile(rb"\0\0\0[\x1c-\xff]\0\0\0\0"),  # a frame's length, and protocol version 0
    Spoken.WORD: re.compile(rb"[a-z]{4}\s*\Z|srvr "),
    Spoken.PEER: re.compile(rb"\0\0..znoded peer\n", re.DOTALL),
    Spoken.ELECTION: re.compile(rb"\xff{6}\0"),
    Spoken.PROXY: re.compile(rb"PROX|\r\n\r\n\0"),
}
_ADVICE = {
    (Spoken.PEER, Spoken.CLIENT): "it is a proxy or a member that was given this client port as a peer address",
    (Spoken.WORD, Spoken.CLIENT): "this word is unknown",
}


def with_first_bytes(earlier: bytes, data: bytes) -> bytes:
    """Append `data` to a connection's `earlier` bytes, up to `FIRST_BYTES` in total."""
    return earlier + data[: FIRST_BYTES - len(earlier)]


def wrong_protocol(first_bytes: bytes, expected: Spoken, balancers_key: str = "") -> str:
    """Return a message that names the peer's protocol, or an empty string if that is `expected` or unknown.

    The message quotes none of the input. `balancers_key` is the setting that would allow a PROXY header.
    """
    spoken = next((each for each, beginning in _BEGINNINGS.items() if beginning.match(first_bytes)), expected)
    if spoken is expected:
        return ""
    if spoken is Spoken.PROXY and balancers_key:
        return f"sent a PROXY header, but its address is not in {balancers_key}"
    if spoken is Spoken.PROXY:
        return "sent a PROXY header, but this port takes none"
    advice = _ADVICE.get((spoken, expected))
    return f"seems to speak {spoken} instead of {expected}" + (f": {advice}" if advice else "")
