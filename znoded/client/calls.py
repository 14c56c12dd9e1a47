"""The interface of an API call, common to plain HTTP and multiplexed connections."""

from __future__ import annotations

from typing import Protocol

CONNECT_TIMEOUT_S = 3.0
#: How long an idle connection may be reused. A member keeps it open for a minute.
MAX_IDLE_S = 30.0
#: How many of a request's attempts are remembered. A lock wait without a timeout may make any number.
MAX_ATTEMPTS_KEPT = 1000


class Call(Protocol):
    """One request and its response. The HTTP `status` is valid once `read` has returned data or `is_done` is true."""

    @property
    def status(self) -> int: ...

    @property
    def is_done(self) -> bool: ...

    def send(self, method: str, target: str, body: bytes) -> None:
        """Queue the request. Do not await anything between opening the call, `send` and the first `read`."""

    async def read(self) -> bytes:
        """Return the next chunk of the response body, which may be empty. Raises OSError, ProtocolError."""

    def close(self) -> None:
        """End the call, and cancel the request at the member if the response is incomplete. Call it exactly once."""

    async def is_withdrawn(self) -> bool:
        """For a closed `lock/acquire` call, return whether the member confirms that it left nothing in the queue.

        If the connection can tell, this waits until the member has finished with the request.
        """
