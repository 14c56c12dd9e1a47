"""The interfaces between the API's handlers and its transports, plain HTTP and multiplexed connections."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from contextlib import AbstractContextManager
from typing import Any, NamedTuple, Protocol

from znoded.net.http.backpressure import Unread
from znoded.net.http.channel import LimitedSite

#: The estimated memory of an open call, in addition to its request.
CALL_BYTES = 4096
SSE_TYPE = b"text/event-stream"


def call_bytes(*parts: bytes) -> int:
    """Estimate a call's memory from its request and credentials, which are stored twice: raw and decoded."""
    return CALL_BYTES + 2 * sum(map(len, parts))


class Form(NamedTuple):
    """A stream's output format: NDJSON or server-sent events, HTTP chunking, and whether values get a text copy."""

    is_sse: bool = False
    with_text: bool = False
    #: HTTP/1.0 has no chunks: the stream ends when the connection closes.
    is_chunked: bool = True

    @property
    def content_type(self) -> bytes:
        return SSE_TYPE if self.is_sse else b"application/x-ndjson"

    @property
    def end(self) -> bytes:
        """The bytes that terminate the response body."""
        return b"0\r\n\r\n" if self.is_chunked else b""


class Sink(Protocol):
    """The output through which a stream writes to its client."""

    @property
    def blocked(self) -> bool:
        """Whether the stream must pause until the client has read earlier output."""

    def send(self, data: bytes) -> None:
        """Send `data` to the client, and buffer any part that cannot be sent now."""

    def finish(self) -> None:
        """Close the stream once the client has read all output, or after a timeout."""

    def abort(self) -> None:
        """Close the stream without waiting for the client to read pending output."""


class Source(Protocol):
    """The producer of a streaming API response, such as a watch. The connection calls these methods to control it."""

    def open(self, sink: Sink) -> None:
        """Start writing the streaming response's messages to `sink`, the client's connection."""

    def resumed(self) -> None:
        """Continue writing messages, now that the client has read enough of the earlier ones."""

    def cut(self) -> int:
        """Abort this stream to free its unsent messages, along with other streams that retain them. Return how many."""


class Channel(Hashable, Protocol):
    """The connection that a call arrived on."""

    #: The total `size_bytes` of the connection's calls that are waiting for a tenant's rate limit.
    throttled_bytes: int

    @property
    def site(self) -> LimitedSite: ...

    @property
    def host(self) -> str: ...

    @property
    def is_blocked(self) -> bool: ...

    def delayed(self) -> AbstractContextManager[None]: ...

    async def drained(self) -> None: ...

    def log_refusal(self, status: int, code: str, path: bytes = b"") -> None: ...


class Call(Protocol):
    """One API request and its response, over plain HTTP or multiplexed. The names in camel case are Twisted's."""

    method: bytes
    path: bytes
    clientproto: bytes
    transport: Any
    #: The call's estimated memory, from `call_bytes`.
    size_bytes: int
    #: Whether the client has disconnected or cancelled the call.
    is_gone: bool
    #: Ends the call with the error `stopping`. Set only for long-running calls: lock waits and streams.
    interrupt: Callable[[], None] | None

    @property
    def channel(self) -> Channel: ...

    @property
    def body(self) -> bytes: ...

    @property
    def query(self) -> Mapping[bytes, list[bytes]]: ...

    @property
    def peer(self) -> tuple[str, int]: ...

    def getHeader(self, key: bytes, /) -> bytes | None: ...

    def setHeader(self, name: bytes, value: bytes) -> None: ...

    def on_gone(self, callback: Callable[[], object]) -> None:
        """Register a callback to run if the client disconnects or cancels before the response is complete."""

    def on_end(self, callback: Callable[[], object]) -> None:
        """Register a callback to run when the call ends, with a complete response or a disconnect."""

    def park(self) -> None:
        """Mark the call as idle, such as waiting for a lock, so that its connection can start other calls."""

    def reply(self, status: int, body: bytes, form: Form | None = None) -> None:
        """Send a complete response. `body` is JSON or, with `form`, messages encoded in that streaming format."""

    def begin(self, form: Form, stream: Source, unread: Unread) -> None:
        """Start a streaming response in the format `form`, and let `stream` write its body.

        `unread` is the server-wide account of output that clients have not read yet.
        """
