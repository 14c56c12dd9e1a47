"""A client for asyncio: one connection with many requests in flight."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any

from tests.jute.factory import request
from tests.support.codec import (
    AUTH,
    AUTH_XID,
    NOTIFICATION_XID,
    PING,
    PING_XID,
    SET_WATCHES2,
    SET_WATCHES_XID,
    Event,
    Reply,
    Session,
    connect_request,
    connect_response_of,
    event_of,
    reply_of,
    split_frames,
)

_SPECIAL_XIDS = {PING: PING_XID, AUTH: AUTH_XID, SET_WATCHES2: SET_WATCHES_XID}


class Connection(asyncio.Protocol):
    """Requests go out at once; replies come in their order. Everything fails with ConnectionError once it is lost."""

    def __init__(self, session: Session, timeout_ms: int, on_event: Callable[[Event], None]) -> None:
        self.session = session
        self.zxid = session.last_zxid
        self.timeout_ms = timeout_ms
        self.lost = False
        self.heard_s = 0.0
        self._loop = asyncio.get_running_loop()
        self._opened: asyncio.Future[bytes] = self._loop.create_future()
        self._waiting: deque[tuple[int, float, asyncio.Future[Reply], Callable[[Reply], None] | None]] = deque()
        self._on_event = on_event
        self._xid = 0
        self._received = b""

    @classmethod
    async def open(
        cls,
        port: int,
        session: Session,
        timeout_ms: int,
        on_event: Callable[[Event], None],
        connect_timeout_s: float,
        host: str = "127.0.0.1",
    ) -> Connection:
        """Connect and be let in; `timeout_ms` and the session's id are 0 behind that if the session has expired.

        Raises OSError, TimeoutError among others.
        """
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(connect_timeout_s):
            transport, connection = await loop.create_connection(lambda: cls(session, timeout_ms, on_event), host, port)
            try:
                await connection._shake_hands(transport)
            except BaseException:
                transport.abort()
                raise
        return connection

    async def _shake_hands(self, transport: asyncio.Transport) -> None:
        transport.write(connect_request(self.timeout_ms, self.session))
        self.timeout_ms, session_id, password = connect_response_of(await self._opened)
        self.session = Session(session_id, password, self.session.last_zxid)

    def request(
        self, op: int, body: bytes = b"", on_reply: Callable[[Reply], None] | None = None
    ) -> asyncio.Future[Reply]:
        """Send a request. `on_reply` is called when its reply is read, before anything that comes behind it."""
        reply: asyncio.Future[Reply] = self._loop.create_future()
        if self.lost:
            _fail(reply)
            return reply
        xid = _SPECIAL_XIDS.get(op)
        if xid is None:
            self._xid += 1
            xid = self._xid
        self._waiting.append((xid, self._loop.time(), reply, on_reply))
        self._transport.write(request(xid, op, body))
        return reply

    @property
    def silent_s(self) -> float:
        """For how long the oldest request has waited."""
        return self._loop.time() - self._waiting[0][1] if self._waiting else 0.0

    def abort(self) -> None:
        self._transport.abort()
        self._lose()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        payloads, self._received = split_frames(self._received + data)
        for payload in payloads:
            self._frame(payload)

    def _frame(self, frame: bytes) -> None:
        self.heard_s = self._loop.time()
        if not self._opened.done():
            self._opened.set_result(frame)
            return
        answer = reply_of(frame)
        if answer.xid == NOTIFICATION_XID:
            self._on_event(event_of(answer))
            return
        expected, _, reply, on_reply = self._waiting.popleft()
        assert answer.xid == expected, f"the reply to {answer.xid} came in the place of that to {expected}"
        self.zxid = max(self.zxid, answer.zxid)
        if on_reply is not None:
            on_reply(answer)
        if not reply.done():
            reply.set_result(answer)

    def connection_lost(self, exc: Exception | None) -> None:
        self._lose()

    def _lose(self) -> None:
        self.lost = True
        waiting, self._waiting = self._waiting, deque()
        futures: list[asyncio.Future[Any]] = [self._opened, *(reply for _, _, reply, _ in waiting)]
        for future in futures:
            if not future.done():
                _fail(future)


def _fail(future: asyncio.Future[Any]) -> None:
    future.set_exception(ConnectionError("the connection is lost"))
    future.exception()  # nobody has to wait for it
