"""A call of the API, whether it is an HTTP request or one of many on a multiplexed connection."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Protocol

from znoded.api.watches.lines import Form
from znoded.api.watches.streams import Stream
from znoded.net.http.backpressure import Unread

if TYPE_CHECKING:
    from znoded.api.transport.connections import ApiChannel

#: What an open call counts for, in addition to its request.
CALL_BYTES = 4096


def call_bytes(*parts: bytes) -> int:
    """What a call counts for, given its request and its login. They are kept both as text and decoded."""
    return CALL_BYTES + 2 * sum(map(len, parts))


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
    def channel(self) -> ApiChannel: ...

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

    def begin(self, form: Form, stream: Stream, unread: Unread) -> None:
        """Answer with a stream."""
