"""The client's end of a multiplexed connection."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import count

from znoded.client.calls import MAX_IDLE_S
from znoded.client.http import ProtocolError
from znoded.client.io import Io, Signal, Stream
from znoded.common import multiplex

#: The silence timeout is split over this many reads, so that one stall of this process does not trigger it.
SILENT_READS = 3


class Link:
    """A multiplexed connection to a member. It runs background tasks only while it connects or has open calls."""

    def __init__(self, io: Io, upgrade: Callable[[], Awaitable[Stream | None]]) -> None:
        """Start connecting. `upgrade` opens a connection that calls can share, or returns None if it is refused."""
        self.io = io
        #: The kind of calls that it carries while it is not idle.
        self.channel = ""
        self._stream: Stream | None = None
        self._failure: Exception | None = None
        self._connected = io.signal()
        self._is_connecting = True
        self._decoder = multiplex.Decoder()
        self._numbers = count(1)
        #: The calls that still await their final frame, by call number.
        self._calls: dict[int, SharedCall] = {}
        #: The number of callers waiting for the connection, plus the calls that are not closed.
        self._users = 0
        self._unsent: list[bytes] = []
        self._is_reading = self._is_writing = self._is_retired = False
        self._used_s = io.now_s()
        io.spawn(self._connect(upgrade))

    @property
    def is_idle(self) -> bool:
        """Whether no call uses the connection or waits for it."""
        return not self._users and not self._calls

    def is_usable(self) -> bool:
        """Return whether a new call can use this connection. If idle, it is first dropped if too old or closed.

        This is checked before sending because, once a send has failed, the client cannot tell whether the request
        arrived, and so cannot safely retry a transaction.
        """
        is_old = self.io.now_s() - self._used_s >= MAX_IDLE_S
        if self.is_idle and (is_old or (self._stream is not None and self._stream.is_closed())):
            self._fail(ConnectionError("the connection is closed"))
        return self._failure is None

    async def connected(self, timeout_s: float) -> bool:
        """Wait until connected; return whether calls can share it. Raises OSError, ProtocolError, TimeoutError."""
        if self._is_connecting:
            self._users += 1
            try:
                await self.io.within(timeout_s, self._connected.wait())
            finally:
                self._users -= 1
        if self._failure is not None and not isinstance(self._failure, _NoUpgrade):
            raise _copy(self._failure)
        return self._failure is None

    def open(self, on_close: Callable[[], None]) -> SharedCall:
        """Open a new call on this connection."""
        self._users += 1
        return SharedCall(self, next(self._numbers), on_close)

    def retire(self) -> None:
        """Close the connection as soon as no call uses it."""
        self._is_retired = True
        if not self._users:
            self._fail(ConnectionError("the connection is closed"))

    def keep(self) -> None:
        """Keep the connection open, even if it was marked to be closed once it is idle."""
        self._is_retired = False

    # ---- used by SharedCall

    def start(self, call: SharedCall, request: bytes) -> None:
        """Send a request on this shared connection, and make sure that a task is reading the responses."""
        self._calls[call.number] = call
        self.write(call.number, multiplex.REQUEST, request)
        if not self._is_reading:
            self._is_reading = True
            self.io.spawn(self._read())

    def write(self, number: int, kind: int, payload: bytes = b"") -> None:
        """Send a frame of the type `kind` for the call with this `number`."""
        if self._stream is not None:
            self._unsent.append(multiplex.encode(number, kind, payload))
            if not self._is_writing:
                self._is_writing = True
                self.io.spawn(self._write())

    def call_closed(self) -> None:
        """Record that a request is finished. If it was the last, close a connection that is marked for closing."""
        self._users -= 1
        if self._is_retired:
            self.retire()

    # ---- background tasks

    async def _connect(self, upgrade: Callable[[], Awaitable[Stream | None]]) -> None:
        failure: Exception = ConnectionError("connecting was cancelled")
        try:
            self._stream = await upgrade()
            failure = _NoUpgrade()
        except Exception as error:
            failure = error
        finally:
            if self._stream is None or self._failure is not None or (self._is_retired and not self._users):
                self._fail(failure)
            self._is_connecting = False
            self._connected.set()

    async def _write(self) -> None:
        try:
            while self._unsent and self._stream is not None:
                frames, self._unsent = self._unsent, []
                await self._stream.write(b"".join(frames))
        except OSError as error:
            self._fail(error)
        finally:
            self._is_writing = False

    async def _read(self) -> None:
        failure: Exception = ConnectionError("reading was cancelled")
        try:
            while self._calls and self._stream is not None:
                for number, kind, _, payload in self._decoder.feed(await self._receive(self._stream)):
                    self._used_s = self.io.now_s()
                    self._deliver(number, kind, payload or b"")
        except OSError as error:
            failure = error
        finally:
            self._is_reading = False
            if self._calls:
                self._fail(failure)

    async def _receive(self, stream: Stream) -> bytes:
        for _ in range(SILENT_READS):
            with suppress(TimeoutError):
                if data := await self.io.within(multiplex.SILENCE_S / SILENT_READS, stream.read()):
                    return data
                raise ConnectionError("the connection closed before the response arrived")
        raise TimeoutError(f"the member sent nothing for {multiplex.SILENCE_S:g} s")

    def _deliver(self, number: int, kind: int, payload: bytes) -> None:
        if kind == multiplex.LINES and number in self._calls:
            self._calls[number].received(200, payload, is_last=False)
        elif kind >= 200 and number in self._calls:
            self._calls.pop(number).received(kind, payload, is_last=True)

    def _fail(self, failure: Exception) -> None:
        self._failure = self._failure or failure
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.close()
        calls, self._calls = self._calls, {}
        for call in calls.values():
            call.failed(self._failure)


class _NoUpgrade(ProtocolError):
    """The member refused to upgrade the connection to the protocol that carries many requests at once."""


def _copy(failure: Exception) -> Exception:
    """Copy a connection error. A single instance raised in thousands of tasks would collect all their tracebacks."""
    if not isinstance(failure, OSError | ProtocolError):
        return failure
    copy = type(failure)(*failure.args)
    copy.__cause__ = failure
    return copy


class SharedCall:
    """One request and its response on a multiplexed connection."""

    def __init__(self, link: Link, number: int, on_close: Callable[[], None]) -> None:
        self.number = number
        self.status = 0
        self._link = link
        self._on_close = on_close
        self._received: list[bytes] = []
        self._is_open = False
        self._failure: Exception | None = None
        self._changed: Signal | None = None
        self._unconfirmed_bytes = 0

    @property
    def is_done(self) -> bool:
        return not (self._is_open or self._received or self._failure)

    def send(self, method: str, target: str, body: bytes) -> None:
        self._is_open = True
        self._link.start(self, f"{method} {target}\n".encode() + body)

    async def read(self) -> bytes:
        if self._is_open and not self._received:
            await self._wait_for_change()
        if self._failure is not None and not self._received:
            raise _copy(self._failure)
        data, self._received = b"".join(self._received), []
        self._unconfirmed_bytes += len(data)
        if self._is_open and self._unconfirmed_bytes >= multiplex.WINDOW_BYTES // 2:
            self._link.write(self.number, multiplex.CREDIT, self._unconfirmed_bytes.to_bytes(4))
            self._unconfirmed_bytes = 0
        return data

    def close(self) -> None:
        if self._is_open:
            self._link.write(self.number, multiplex.CANCEL)
        self._link.call_closed()
        self._on_close()

    async def is_withdrawn(self) -> bool:
        while self._is_open:
            await self._wait_for_change()
        with suppress(ValueError, LookupError, TypeError):
            return json.loads(b"".join(self._received))["error"]["withdrawn"] is True
        return False

    def received(self, status: int, data: bytes, *, is_last: bool) -> None:
        """Buffer the payload of a response frame, and wake the reader."""
        self.status = status
        self._received.append(data)
        self._is_open = not is_last
        self._wake()

    def failed(self, failure: Exception) -> None:
        """Fail the call because its connection was lost."""
        self._failure = failure
        self._is_open = False
        self._wake()

    async def _wait_for_change(self) -> None:
        self._changed = self._link.io.signal()
        await self._changed.wait()

    def _wake(self) -> None:
        changed, self._changed = self._changed, None
        if changed is not None:
            changed.set()
