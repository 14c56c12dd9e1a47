"""Sends many requests of a Kazoo session in one write, and reads their replies in bulk.

Kazoo spends several system calls and thread switches on each request. Here a whole burst is one entry in its queue.
The server sees ordinary pipelined requests, so this works with every ZooKeeper.
"""

from __future__ import annotations

import math
import ssl
import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any

from kazoo.exceptions import ConnectionDropped
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.serialization import ReplyHeader

from znoded.common.kazoo_types import KazooLike

#: An op and its encoded record.
Request = tuple[int, bytes]
#: An error code, or 0 and the encoded record.
Reply = tuple[int, bytes]

#: Stands for a reply that was discarded to save memory. No server sends this code.
DISCARDED: Reply = (1 << 31, b"")

RECEIVE_BYTES = 256 * 1024
MAX_XID = (1 << 31) - 1
_REQUEST = struct.Struct(">iii")  # frame length, xid, op
_REPLY = struct.Struct(">iiqi")  # frame length, xid, zxid, error code


class Burst:
    """Requests that are on their way. Iterating waits for their replies, and yields them in order.

    If the connection fails, the iteration raises Kazoo's error after the replies that did arrive. Kazoo does not read
    while it writes, so either the requests or the replies must fit into the buffers of the sockets.
    """

    type = None

    def __init__(
        self, client: KazooLike, requests: Sequence[Request], timeout_s: float, max_bytes: float = math.inf
    ) -> None:
        """Send one or more requests. The timeout is for each reply, since a tenant's rate limit can space them out.

        Once the replies have `max_bytes`, the later ones are DISCARDED. Leaving them in the socket would block pings.
        """
        self.max_bytes = max_bytes
        #: The size of the replies so far, including the discarded ones.
        self.reply_bytes = 0
        self.requests = requests
        self.replies: list[Reply] = []
        self.first_xid = 0
        #: The start of a frame that has not fully arrived.
        self.partial = bytearray()
        self._timeout_s = timeout_s
        self._result: Any = client.handler.async_result()
        if "_read_socket" not in vars(client._connection):
            _Transport(client)
        client._call(self, self._result)

    def __iter__(self) -> Iterator[Reply]:
        try:
            self._wait()
        except Exception:
            yield from (replies := self.replies.copy())
            if len(replies) < len(self.requests):
                raise
        else:
            yield from self.replies

    def _wait(self) -> None:
        while True:
            count = len(self.replies)
            try:
                self._result.get(timeout=self._timeout_s)
                return
            except KazooTimeoutError:
                if len(self.replies) == count or self._result.ready():
                    raise


class _Transport:
    """Teaches a client's connection to write and read bursts. Its methods run on Kazoo's connection thread."""

    def __init__(self, client: KazooLike) -> None:
        connection: Any = client._connection
        self._client: Any = client
        self._connection = connection
        self._submit_one: Callable[..., None] = connection._submit
        self._read_one: Callable[[float], object] = connection._read_socket
        self._receive_frame: Callable[[float], object] = connection._read_header
        #: Frames that came with a burst's replies but are not among them: events, pings and later replies.
        self._others: list[bytes] = []
        connection._read_header, connection._read_socket = self._next_frame, self._read
        connection._submit = self._submit

    def _submit(self, request: object, timeout_s: float, xid: int | None = None) -> None:
        if not isinstance(request, Burst):
            self._submit_one(request, timeout_s, xid)
            return
        count, pack = len(request.requests), _REQUEST.pack
        first = request.first_xid = xid if xid and xid + count <= MAX_XID else 1
        self._connection._xid = first + count - 1
        frames = [pack(8 + len(record), each, op) + record for each, (op, record) in enumerate(request.requests, first)]
        self._connection._write(b"".join(frames), timeout_s)

    def _next_frame(self, timeout_s: float) -> object:
        if not self._others:
            return self._receive_frame(timeout_s)
        frame = self._others.pop()
        header, offset = ReplyHeader.deserialize(frame, 0)
        return header, frame, offset

    def _awaited(self) -> Burst | None:
        pending = self._client._pending
        return pending[0][0] if pending and isinstance(pending[0][0], Burst) else None

    def _read(self, timeout_s: float) -> object:
        """Handle what has arrived. Within a burst this never waits, so that Kazoo keeps sending its pings."""
        if (burst := self._awaited()) is None:
            return self._read_one(timeout_s)
        with suppress(BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
            if not (received := self._connection._socket.recv(RECEIVE_BYTES)):
                raise ConnectionDropped("socket connection broken")
            burst.partial += received
        if len(burst.partial) < 4 + int.from_bytes(burst.partial[:4]):
            return None
        data, at, outcome = bytes(burst.partial), 0, None
        burst.partial.clear()
        while at < len(data):
            if burst := self._awaited():
                start, at = at, self._take_replies(burst, data, at)
                if at > start:
                    continue
                if len(data) - at < 4 + int.from_bytes(data[at : at + 4]):
                    burst.partial += data[at:]
                    break
            data += self._connection._read(at + 4 - len(data), timeout_s)  # after the last burst, wait as Kazoo does
            end = at + 4 + int.from_bytes(data[at : at + 4])
            data += self._connection._read(end - len(data), timeout_s)
            self._others.append(data[at + 4 : end])
            at, outcome = end, self._read_one(timeout_s)
        return outcome

    def _take_replies(self, burst: Burst, data: bytes, at: int) -> int:
        """Append the burst's replies that `data` has from `at` on, and return the position after them."""
        replies, unpack, size, last_zxid = burst.replies, _REPLY.unpack_from, len(data), 0
        start, count = at, len(replies)
        for expected in range(burst.first_xid + len(replies), burst.first_xid + len(burst.requests)):
            if size - at < _REPLY.size:
                break
            length, xid, zxid, error = unpack(data, at)
            if xid != expected or not _REPLY.size <= 4 + length <= size - at:
                break
            replies.append((error, data[at + _REPLY.size : (at := at + 4 + length)]))
            if zxid > 0:
                last_zxid = zxid
        if burst.reply_bytes >= burst.max_bytes:
            replies[count:] = [DISCARDED] * (len(replies) - count)
        burst.reply_bytes += at - start
        self._client.last_zxid = last_zxid or self._client.last_zxid
        if len(replies) == len(burst.requests):
            self._client._pending.popleft()[1].set(None)
        return at
