"""Bounds the memory of the calls that stay open: lock waits and streams."""

from __future__ import annotations

from collections import Counter
from functools import partial

from znoded.api import errors
from znoded.api.calls import Call

MIB = 1024 * 1024
#: The caps for all open calls together and for those from one address, regardless of the available memory.
RESERVED_BYTES, RESERVED_BYTES_PER_ADDRESS = 512 * MIB, 128 * MIB


class Reservations:
    """A memory budget for open lock waits and watches. One client IP gets at most 3/4 of `capacity_bytes`."""

    def __init__(self, capacity_bytes: int) -> None:
        self._left_bytes = min(RESERVED_BYTES, capacity_bytes)
        self._host_limit_bytes = min(RESERVED_BYTES_PER_ADDRESS, capacity_bytes * 3 // 4)
        self._by_host: Counter[str] = Counter()

    def take(self, call: Call) -> None:
        """Reserve memory for a call until it ends. Raises busy if the total or its address's budget is used up."""
        host, size_bytes = call.channel.host, call.size_bytes
        if size_bytes > self._left_bytes or self._by_host[host] + size_bytes > self._host_limit_bytes:
            raise errors.busy()
        self._add(host, size_bytes)
        call.on_end(partial(self._add, host, -size_bytes))

    def _add(self, host: str, size_bytes: int) -> None:
        self._left_bytes -= size_bytes
        self._by_host[host] += size_bytes
        if not self._by_host[host]:
            del self._by_host[host]
