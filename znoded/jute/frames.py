"""Framing (docs/internals/protocol.md, 1.2): each packet is the payload's length in 4 bytes, then the payload."""

from __future__ import annotations

from znoded.jute.primitives import INT, JuteError

_unpack_int = INT.unpack_from


class FrameTooLong(JuteError):
    """A frame's length is negative or above the limit; `payloads` are the whole frames that came before it."""

    def __init__(self, frame_bytes: int, frame_bytes_limit: int, payloads: list[bytes]) -> None:
        super().__init__(f"a frame of {frame_bytes} bytes; 0 to {frame_bytes_limit} are allowed")
        self.frame_bytes = frame_bytes
        self.payloads = payloads


class FrameSplitter:
    """Cuts a stream of bytes, fed in pieces of any size, into frame payloads.

    Holds at most one incomplete frame: its length and up to `frame_bytes_limit` bytes (1048575 in ZooKeeper).
    """

    def __init__(self, frame_bytes_limit: int) -> None:
        self._frame_bytes_limit = frame_bytes_limit
        self._buffer = bytearray()
        self._needed_bytes = 0  # the buffer size that completes the pending length or frame

    def feed(self, data: bytes) -> list[bytes]:
        """Consume `data` and return the payloads of the frames that it completes, in order.

        Raises FrameTooLong as soon as a bad length is seen, and on every later call: the stream cannot recover.
        """
        if self._buffer:
            self._buffer += data
            if len(self._buffer) < self._needed_bytes:
                return []
            data = bytes(self._buffer)
            self._buffer.clear()
        payloads: list[bytes] = []
        start, size_bytes = 0, len(data)
        self._needed_bytes = 4
        while size_bytes - start >= 4:
            (frame_bytes,) = _unpack_int(data, start)
            if not 0 <= frame_bytes <= self._frame_bytes_limit:
                self._buffer += data[start : start + 4]
                raise FrameTooLong(frame_bytes, self._frame_bytes_limit, payloads)
            end = start + 4 + frame_bytes
            if end > size_bytes:
                self._needed_bytes += frame_bytes
                break
            payloads.append(data[start + 4 : end])
            start = end
        if start < size_bytes:
            self._buffer += data[start:]
        return payloads


def frame(payload: bytes) -> bytes:
    """Prefix a payload with its length."""
    return INT.pack(len(payload)) + payload
