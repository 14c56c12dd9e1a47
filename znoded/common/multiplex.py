"""The frame format that multiplexes many HTTP API calls over one connection, shared by the server and the client."""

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

#: The flow control window: a stream pauses once this many bytes are not yet acknowledged by a CREDIT frame.
WINDOW_BYTES = 64 * 1024
#: The server sends a heartbeat this often while a call is open.
HEARTBEAT_S = 1.0
#: A client drops a connection with open calls after receiving nothing for this long.
SILENCE_S = 6.0

_HEADER = struct.Struct(">QHI")


class Frame(NamedTuple):
    """A decoded frame. `call` is the id of its call; `payload` is None if the decoder skipped it for its size."""

    call: int
    kind: int
    size_bytes: int
    payload: bytes | None


def encode(call: int, kind: int, payload: bytes = b"") -> bytes:
    """Encode one frame for the call with the id `call`."""
    return _HEADER.pack(call, kind, len(payload)) + payload


class Decoder:
    """An incremental frame decoder. A payload that `accepts_size` rejects is skipped, not buffered."""

    def __init__(self, accepts_size: Callable[[int], bool] = lambda _size_bytes: True) -> None:
        self._accepts_size = accepts_size
        self._buffer = bytearray()
        self._skip_bytes = 0

    @property
    def buffered_bytes(self) -> int:
        """The number of bytes buffered for an incomplete frame."""
        return len(self._buffer)

    def feed(self, data: bytes) -> Iterator[Frame]:
        """Add received bytes, and yield each complete frame."""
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
            is_accepted = self._accepts_size(size_bytes)
            if is_accepted and len(buffer) < end:
                return
            self._skip_bytes = end
            yield Frame(call, kind, size_bytes, bytes(buffer[_HEADER.size : end]) if is_accepted else None)
