"""A call of the API, whether it is an HTTP request or one of many on a multiplexed connection."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from contextlib import AbstractContextManager
from typing import Any, NamedTuple, Protocol

from znoded.net.http.backpressure import Unread
from znoded.net.http.channel import LimitedSite

#: What an open call counts for, in addition to its request.
CALL_BYTES = 4096
SSE_TYPE = b"text/event-stream"


def call_bytes(*parts: bytes) -> int:
    """What a call counts for, given its request and its login. They are kept both as text and decoded."""
    return CALL_BYTES + 2 * sum(map(len, parts))


class Form(NamedTuple):
    """How a stream's client wants its lines."""

    is_sse: bool = False
    with_text: bool = False
    #: HTTP/1.0 has no chunks: the stream ends when the connection closes.
    is_chunked: bool = True

    @property
    def content_type(self) -> bytes:
        """The Content-Type of the stream."""
        return SSE_TYPE if self.is_sse else b"application/x-ndjson"

    @property
    def end(self) -> bytes:
        """What follows the last line."""
        return b"0\r\n\r\n" if self.is_chunked else b""


class Sink(Protocol):
    """Where a stream's bytes go."""

    @property
    def blocked(self) -> bool:
        """Whether the client has not read what was sent before."""

    def send(self, data: bytes) -> None:
        """Write, at once if that is possible."""

    def finish(self) -> None:
        """Close when all that was sent is read, or after a while."""

    def abort(self) -> None:
        """Close, whatever was not read."""


class Source(Protocol):
    """A stream, as the `Sink` that it writes to sees it."""

    def open(self, sink: Sink) -> None:
        """Start writing to `sink`."""

    def resumed(self) -> None:
        """Called when the sink is no longer blocked."""

    def cut(self) -> int:
        """Abort the stream, and those that hold the same unread lines. Returns how many were aborted."""


class Channel(Hashable, Protocol):
    """The connection that a call arrived on."""

    #: The total `size_bytes` of its calls that wait for a tenant's rate limit.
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
    """What the dispatcher needs of a request. The names in camel case are Twisted's."""

    method: bytes
    path: bytes
    clientproto: bytes
    transport: Any
    #: See `call_bytes`.
    size_bytes: int
    #: Whether its client has left, or has cancelled it.
    is_gone: bool
    #: Ends it with the error `stopping`; set if its answer can take any time.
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

    def on_gone(self, act: Callable[[], object]) -> None:
        """Call `act` if the client leaves before the answer is finished."""

    def on_end(self, act: Callable[[], object]) -> None:
        """Call `act` when the client leaves or the answer is finished."""

    def park(self) -> None:
        """From now on it only waits."""

    def reply(self, status: int, body: bytes, form: Form | None = None) -> None:
        """Give the whole answer: JSON, or lines of this form."""

    def begin(self, form: Form, stream: Source, unread: Unread) -> None:
        """Answer with a stream."""
