"""A call: one request and its answer, on a connection of its own or on a shared one."""

from __future__ import annotations

from typing import Protocol

CONNECT_TIMEOUT_S = 3.0
#: A connection is used again for so long: a member keeps it open for a minute.
IDLE_MOST_S = 30.0


class Call(Protocol):
    """`status` is known when `read` has returned something, or the answer `is_done`."""

    @property
    def status(self) -> int: ...

    @property
    def is_done(self) -> bool: ...

    def send(self, method: str, target: str, body: bytes) -> None:
        """Queue the request, without waiting between opening the call, this and the first `read`."""

    async def read(self) -> bytes:
        """More of the answer's body, possibly nothing. Raises OSError, ProtocolError."""

    def close(self) -> None:
        """Must be called once. If the answer is not done, it tells the member that nobody waits any more."""

    async def is_withdrawn(self) -> bool:
        """After `close`: whether the member confirms that the request has left no contender in a queue.

        Where it is possible, this waits until the member is done with the request.
        """
