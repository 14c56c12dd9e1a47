"""Sends the replies to a connection's requests in the order of those requests."""

from __future__ import annotations

from collections.abc import Callable

from znoded.server import debug_log
from znoded.server.connection import ClientConnection
from znoded.server.replies import REPLY

#: A function that sends the reply to a request, given the connection, the xid and the request's record.
Send = Callable[[ClientConnection, int, bytes], None]


def reply_in_order(connection: ClientConnection, xid: int, send: Send, record: bytes) -> None:
    """Call `send` to reply now, or queue the reply after the session's pending requests."""
    if connection.pending:
        connection.pending.append((xid, send, record))
        connection.waiting_bytes += len(record)
    else:
        send(connection, xid, record)


def send_frame(connection: ClientConnection, xid: int, frame: bytes) -> None:
    """Buffer a reply frame that was built in advance. `xid` is unused, but is part of the `Send` signature."""
    connection.put(frame)


def send_last(connection: ClientConnection, xid: int, frame: bytes) -> None:
    """Send a reply frame that was built in advance, and then close the connection."""
    if error := REPLY.unpack_from(frame)[3]:
        debug_log.refused(connection, xid, error)
    connection.put(frame)
    connection.finish()


def hang_up(connection: ClientConnection, xid: int, record: bytes) -> None:
    """Close the connection without an answer."""
    connection.finish()
