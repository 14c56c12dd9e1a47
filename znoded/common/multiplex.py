"""The frames in which many API calls share one connection. The server and the client both use this module."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from typing import NamedTuple

PATH = "/v1/multiplex"
#: The value of the Upgrade header.
PROTOCOL = "znoded-multiplex/1"

#: Kinds of frames from the client.
REQUEST, CANCEL, CREDIT = 1, 2, 3
#: Kinds of frames from the server. Any other kind is an HTTP status, and ends its call.
LINES, HEARTBEAT = 4, 5

#: A stream is paused while so many of its bytes are not confirmed by a CREDIT frame.
WINDOW_BYTES = 64 * 1024
#: The server sends a heartbeat this often while a call is open.
HEARTBEAT_S = 1.0
#: A client gives up a connection that has open calls and is silent for so long.
SILENCE_S = 6.0

_HEADER = struct.Struct(">QHI")


class Frame(NamedTuple):
    """`payload` is None if the decoder skipped it."""

    call: int
    kind: int
    size_bytes: int
    payload: bytes | None


def encode(call: int, kind: int, payload: bytes = b"") -> bytes:
    """The bytes of a frame."""
    return _HEADER.pack(call, kind, len(payload)) + payload


class Decoder:
    """Frames, from bytes in pieces of any size. A payload whose size `takes` refuses is skipped, not buffered."""

    def __init__(self, takes: Callable[[int], bool] = lambda _size_bytes: True) -> None:
        self._takes = takes
        self._buffer = bytearray()
        self._skip_bytes = 0

    @property
    def buffered_bytes(self) -> int:
        """The size of the incomplete frame."""
        return len(self._buffer)

    def feed(self, data: bytes) -> Iterator[Frame]:
        """The frames that `data` completes."""
        buffer = self._buffer
        buffer += data
        while True:
            skipped = min(self._skip_bytes, len(buffer))
            del buffer[:skipped]
            self._skip_bytes -= skipped
            if len(buffer) < _HEADER.size:
                return
            call, kind, size_bytes = _HEADER.unpack_from(buffer)
            end = _HEADER.size + size_bytes
            is_taken = self._takes(size_bytes)
            if is_taken and len(buffer) < end:
                return
            self._skip_bytes = end
            yield Frame(call, kind, size_bytes, bytes(buffer[_HEADER.size : end]) if is_taken else None)
