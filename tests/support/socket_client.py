"""A blocking client: `Wire` is its connection, and `RawClient` a session on one."""

from __future__ import annotations

import select
import socket
from contextlib import suppress
from typing import Self

from tests.jute.factory import request
from tests.support.codec import (
    CREATE,
    EXISTS,
    GET_CHILDREN,
    GET_DATA,
    NO_NODE,
    NOTIFICATION_XID,
    PERSISTENT,
    Reply,
    Session,
    connect_request,
    connect_response_of,
    create_body,
    data_of,
    names_of,
    path_body,
    reply_of,
    stat_of,
)

#: How long an answer may take; a busy machine is no failure, a server that stands still is.
ANSWER_TIMEOUT_S = 60.0


class Wire:
    """One connection, which sends any bytes. `timeout_s` is for each answer."""

    def __init__(self, port: int, timeout_s: float = ANSWER_TIMEOUT_S) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout_s)
        self._timeout_s = timeout_s
        self._received = b""

    def shake(self, timeout_ms: int = 10_000, session: Session = Session()) -> bytes:
        """Open or resume a session: the connect response, empty if the server closed instead."""
        self.send(connect_request(timeout_ms, session))
        return self.receive()

    def send(self, data: bytes) -> None:
        """Send all of it. Raises OSError."""
        self.socket.sendall(data)

    def receive_exactly(self, size_bytes: int) -> bytes:
        """So many bytes, whatever frames they are. Raises OSError."""
        while len(self._received) < size_bytes:
            data = self.socket.recv(1 << 20)
            if not data:
                raise ConnectionError("the server closed the connection")
            self._received += data
        data, self._received = self._received[:size_bytes], self._received[size_bytes:]
        return data

    def receive(self) -> bytes:
        """The next frame; empty if the server closed the connection."""
        try:
            return self.receive_exactly(int.from_bytes(self.receive_exactly(4)))
        except ConnectionError:
            return b""

    def ask(self, data: bytes) -> tuple[int, int]:
        """Send a request: the xid and the error of the answer, (0, 0) if the server closed the connection."""
        self.send(data)
        payload = self.receive()
        if not payload:
            return 0, 0
        reply = reply_of(payload)
        return reply.xid, reply.error

    @property
    def is_closed(self) -> bool:
        """Whether the server closed the connection; what it sent before is thrown away."""
        self.socket.setblocking(False)
        try:
            while self.socket.recv(1 << 20):
                pass
        except BlockingIOError:
            return False
        except OSError:
            return True
        finally:
            self.socket.settimeout(self._timeout_s)
        return True

    def wait_until_closed(self) -> None:
        """Throw away what comes until the server closes. Raises TimeoutError."""
        with suppress(ConnectionResetError, BrokenPipeError):
            while self.socket.recv(1 << 20):
                pass

    def wait_until_cut_off(self) -> None:
        """Wait, without taking what came, until the server aborts the connection. Raises TimeoutError."""
        poll = select.poll()
        poll.register(self.socket, 0)  # an end is told in any case
        if not poll.poll(self._timeout_s * 1000):
            raise TimeoutError("the server did not cut the connection off")

    def close(self) -> None:
        """Break off."""
        self.socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class RawClient:
    """One connection and its session. Raises `OSError` when the connection breaks."""

    def __init__(self, port: int, timeout_ms: int, session: Session = Session()) -> None:
        self._wire = Wire(port)
        self._wire.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.zxid = session.last_zxid
        self._xid = 0
        self._wire.send(connect_request(timeout_ms, session))
        self.timeout_ms, self.id, self.password = connect_response_of(self._payload())

    @property
    def session(self) -> Session:
        return Session(self.id, self.password, self.zxid)

    def send(self, op: int, body: bytes) -> None:
        self._xid += 1
        self._wire.send(request(self._xid, op, body))

    def receive(self) -> Reply:
        reply = reply_of(self._payload())
        if reply.xid != NOTIFICATION_XID:
            self.zxid = max(self.zxid, reply.zxid)
        return reply

    def call(self, op: int, body: bytes) -> Reply:
        self.send(op, body)
        return self.receive()

    def create(self, path: bytes, flags: int = PERSISTENT) -> None:
        _body_of(self.call(CREATE, create_body(path, b"", flags)), path)

    def children(self, path: bytes) -> set[bytes]:
        return set(names_of(_body_of(self.call(GET_CHILDREN, path_body(path)), path)))

    def data(self, path: bytes) -> bytes:
        return data_of(_body_of(self.call(GET_DATA, path_body(path)), path))[0]

    def owner(self, path: bytes) -> int | None:
        """The session that an ephemeral node belongs to, None when there is no node. Leaves a watch."""
        reply = self.call(EXISTS, path_body(path, watch=True))
        return None if reply.error == NO_NODE else stat_of(_body_of(reply, path)).owner

    def close(self) -> None:
        """Close the connection; the session lives on until its timeout."""
        self._wire.close()

    def _payload(self) -> bytes:
        if not (payload := self._wire.receive()):
            raise ConnectionError("the server closed the connection")
        return payload


def _body_of(reply: Reply, path: bytes) -> bytes:
    assert reply.error == 0, (path, reply)
    return reply.body
