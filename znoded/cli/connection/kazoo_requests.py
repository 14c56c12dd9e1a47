"""Requests that Kazoo lacks: whoAmI, and a multi with null values, containers and TTL znodes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kazoo.exceptions import EXCEPTIONS

from znoded.cli.connection.zk_client import Connection
from znoded.jute.fields import Record
from znoded.jute.multi import MultiItems, MultiReply, MultiRequest
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.jute.records import ErrorReply, WhoAmIReply
from znoded.recipes.connection import send_request


def _ask(connection: Connection, client: Any, op: Op, body: bytes, decode: Callable[[Reader], object]) -> Any:
    return connection.result(send_request(client, op, body, lambda reply, at: decode(Reader(reply, at))))


def who_am_i(connection: Connection, client: Any) -> list[tuple[bytes, bytes]]:
    """The scheme and the id of each identity of the connection. A digest identity has only its user."""
    reply = _ask(connection, client, Op.WHO_AM_I, b"", WhoAmIReply.decode)
    return [(each.scheme or b"", each.user or b"") for each in reply.client_infos or ()]


def multi(connection: Connection, client: Any, operations: MultiItems) -> list[Record | Exception]:
    """The result of each operation; paths have the chroot in front. After a failure, it ends with Kazoo's error."""
    body, results = MultiRequest(operations).encode(), list[Record | Exception]()
    for _, result in _ask(connection, client, Op.MULTI, body, lambda reader: MultiReply.decode(reader).results):
        if isinstance(result, ErrorReply) and result.err:
            return [*results, EXCEPTIONS[result.err]()]
        results.append(result)
    return results
