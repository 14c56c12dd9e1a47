"""A call of the API, whether it is an HTTP request or one of many on a multiplexed connection."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from znoded.api.backpressure import Unread
from znoded.api.lines import Form
from znoded.api.streams import Stream
from znoded.net.http.channel import LimitedChannel


class Call(Protocol):
    """What the dispatcher needs of a request. The names in camel case are Twisted's."""

    method: bytes
    path: bytes
    clientproto: bytes
    transport: Any
    #: Whether its client has left, or has cancelled it.
    is_gone: bool
    #: Ends it with the error `stopping`; set if its answer can take any time.
    interrupt: Callable[[], None] | None

    @property
    def channel(self) -> LimitedChannel: ...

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

    def reserve(self) -> None:
        """It may stay open for long. Raises busy."""

    def park(self) -> None:
        """From now on it only waits."""

    def reply(self, status: int, body: bytes, form: Form | None = None) -> None:
        """Give the whole answer: JSON, or lines of this form."""

    def begin(self, form: Form, stream: Stream, unread: Unread) -> None:
        """Answer with a stream."""
