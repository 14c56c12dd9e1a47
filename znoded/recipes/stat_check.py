"""Finds out which of many znodes have changed, with hundreds of them in one multiRead request."""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from typing import Any, NamedTuple

from kazoo.exceptions import KazooException, NoAuthError
from kazoo.protocol.paths import _prefix_root
from kazoo.protocol.serialization import GetData, multiheader_struct, stat_struct

from znoded.common.kazoo_types import KazooLike
from znoded.common.word_client import response_chunks
from znoded.recipes.connection import send_request
from znoded.recipes.session import connect_again

#: Fewer znodes are not worth the connection that asks for the server's version.
MIN_BATCHED = 8
#: A multiRead has no `exists` and returns the values too, so a znode with a larger one gets its own request.
MAX_BATCHED_VALUE_BYTES = 4096
#: The size of a multiRead request, and that after one has failed, which is below any `limits.frame_bytes`.
REQUEST_BYTES, SMALL_REQUEST_BYTES = 16 << 10, 1000
VERSION_TIMEOUT_S = 5.0

_MULTI_READ, _MULTI_READ_SINCE = 22, (3, 6)
_GET_DATA, _END = multiheader_struct.pack(GetData.type, False, -1), multiheader_struct.pack(-1, True, -1)
#: The start of a result in a multiRead: its op, and the length of the value or else an error code.
_RESULT_START = struct.Struct(">i5xi")


class Seen(NamedTuple):
    """A znode as it was read. `stat` and `operation`, its part of a multiRead or else empty, are in the wire format."""

    path: str
    stat: bytes
    operation: bytes


class StatCheck:
    """Compares the Stats of znodes with the server's. `result` waits for a Kazoo async result."""

    def __init__(self, client: KazooLike, result: Callable[[Any], Any]) -> None:
        self._client = client
        self._result = result
        self._has_multi_read: bool | None = None
        self._request_bytes = REQUEST_BYTES

    def forget_server(self) -> None:
        """Ask for the server's version again. Call this after a reconnect."""
        self._has_multi_read = None

    def note(self, path: str, stat: Any) -> Seen:
        """Return what `changed` needs to know of a znode that had Kazoo's `stat`."""
        operation = _GET_DATA + GetData(_prefix_root(self._client.chroot, path), None).serialize()
        is_batched = stat.dataLength <= MAX_BATCHED_VALUE_BYTES and len(operation) < SMALL_REQUEST_BYTES
        return Seen(path, stat_struct.pack(*stat), operation if is_batched else b"")

    def changed(self, znodes: Sequence[Seen]) -> list[str]:
        """Return the paths of the znodes that have another Stat, are gone or are unreadable. Raises KazooException."""
        batched, single = [each for each in znodes if each.operation], [each for each in znodes if not each.operation]
        if len(batched) < MIN_BATCHED or not self._can_batch():
            return self._check_each(znodes)
        changed: list[str] = []
        for batch, request in [(batch, self._send(batch)) for batch in self._batches(batched)]:
            try:
                changed += _differing(batch, self._result(request))
            except KazooException:  # too large, or it spans cells; a far too large request drops the connection
                self._request_bytes = SMALL_REQUEST_BYTES
                if not self._client.connected:
                    raise
                single += batch
        return changed + self._check_each(single)

    def _can_batch(self) -> bool:
        if self._has_multi_read is None:
            self._has_multi_read = _server_version(self._client) >= _MULTI_READ_SINCE
        return self._has_multi_read

    def _batches(self, znodes: list[Seen]) -> Iterator[list[Seen]]:
        first = size_bytes = 0
        for number, znode in enumerate(znodes):
            size_bytes += len(znode.operation)
            if size_bytes > self._request_bytes:
                yield znodes[first:number]
                first, size_bytes = number, len(znode.operation)
        yield znodes[first:]

    def _send(self, batch: list[Seen]) -> Any:
        body = b"".join([each.operation for each in batch]) + _END
        return send_request(self._client, _MULTI_READ, body, lambda reply, at: reply[at:])

    def _check_each(self, znodes: Sequence[Seen]) -> list[str]:
        requests = [self._client.exists_async(each.path) for each in znodes]
        return [each.path for each, request in zip(znodes, requests, strict=True) if self._stat(request) != each.stat]

    def _stat(self, request: Any) -> bytes | None:
        with suppress(NoAuthError):
            if stat := self._result(request):
                return bytes(stat_struct.pack(*stat))
        return None


def _differing(batch: list[Seen], reply: bytes) -> Iterator[str]:
    """Yield the paths whose result in the multiRead's reply is an error or has another Stat."""
    at, unpack, start_bytes, stat_bytes = 0, _RESULT_START.unpack_from, _RESULT_START.size, stat_struct.size
    for path, stat, _ in batch:
        op, value_bytes = unpack(reply, at)
        at += start_bytes
        if op != GetData.type:
            yield path
            continue
        at += stat_bytes + (value_bytes if value_bytes > 0 else 0)
        if reply[at - stat_bytes : at] != stat:
            yield path


def _server_version(client: KazooLike) -> tuple[int, ...]:
    """Return the connected server's major and minor version by `srvr`, or an empty tuple if it does not tell.

    Trying a multiRead instead would make an older server drop the connection, which the application's locks may share.
    """
    with suppress(Exception):  # any error counts as no answer
        with closing(connect_again(client, VERSION_TIMEOUT_S)) as stream:
            response = b"".join(response_chunks(stream, b"srvr", VERSION_TIMEOUT_S))
        if found := re.match(rb"Zookeeper version: (\d+)\.(\d+)", response):
            return int(found[1]), int(found[2])
    return ()
