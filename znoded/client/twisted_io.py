"""Runs the HTTP API client on Twisted. Await its coroutines, or wrap them with `Deferred.fromCoroutine`."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

try:
    import twisted.internet  # noqa: F401
except ModuleNotFoundError as error:
    _MESSAGE = "znoded.client.twisted_io needs Twisted: pip install 'Twisted[tls]', or use znoded.client.asyncio_io"
    raise ModuleNotFoundError(_MESSAGE, name="twisted") from error

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.defer import TimeoutError as DeferredTimeout
from twisted.internet.endpoints import HostnameEndpoint, connectProtocol, wrapClientTLS
from twisted.internet.error import ConnectingCancelledError, ConnectionClosed
from twisted.internet.protocol import Protocol, connectionDone
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThreadPool
from twisted.python.failure import Failure

from znoded.client.client import Client
from znoded.client.connections import PLAIN_WAITS
from znoded.client.io import Stream
from znoded.client.members import Members
from znoded.client.sockets import Descriptor
from znoded.client.tls_stream import TlsStream
from znoded.common.platforms import elapsed_s

T = TypeVar("T")


class TwistedStream(Protocol):
    """Implements the client's `Stream` interface with Twisted. The transport pauses between reads, for backpressure."""

    def __init__(self) -> None:
        self._received: list[bytes] = []
        self._has_ended = False
        #: Why TLS has ended the connection, if it has.
        self._failure = ""
        self._reader: Deferred[None] | None = None

    def connectionMade(self) -> None:
        transport: Any = self.transport
        tcp = getattr(transport, "transport", transport)  # unwrap a TLS transport
        self._descriptor = Descriptor(tcp.getHandle().fileno)

    def dataReceived(self, data: bytes) -> None:
        self._received.append(data)
        self._pause(True)
        self._wake()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._has_ended = True
        self._failure = "" if reason.check(ConnectionClosed) else repr(reason.value)
        self._wake()

    def _wake(self) -> None:
        reader, self._reader = self._reader, None
        if reader is not None and not reader.called:
            reader.callback(None)

    def _pause(self, is_paused: bool) -> None:
        transport: Any = self.transport
        (transport.pauseProducing if is_paused else transport.resumeProducing)()

    async def read(self) -> bytes:
        if not self._received and not self._has_ended:
            self._pause(False)
            self._reader = Deferred()
            await self._reader
        if self._failure and not self._received:
            raise ConnectionError(self._failure)
        data, self._received = b"".join(self._received), []
        return data

    async def write(self, data: bytes) -> None:
        transport: Any = self.transport
        if not self._has_ended and not self._descriptor.origin.is_inherited:
            transport.write(data)

    def is_closed(self) -> bool:
        return self._has_ended or self._descriptor.is_readable()

    def close(self) -> None:
        transport: Any = self.transport
        if not self._descriptor.origin.is_inherited:
            transport.abortConnection()


class TwistedSignal:
    """A one-shot event built on Deferreds. `set` runs the waiters synchronously."""

    def __init__(self) -> None:
        self._is_set = False
        self._waiting: dict[Deferred[None], None] = {}

    def set(self) -> None:
        self._is_set = True
        for waiter in list(self._waiting):
            if not waiter.called:
                waiter.callback(None)

    async def wait(self) -> None:
        if self._is_set:
            return
        waiter: Deferred[None] = Deferred()
        self._waiting[waiter] = None
        try:
            await waiter
        finally:
            del self._waiting[waiter]


class TwistedIo:
    """Implements the client's `Io` interface on a Twisted reactor."""

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor

    async def connect(self, host: str, port: int, tls: Any) -> Stream:
        """Open a connection. `tls` is None, an `ssl.SSLContext`, or the result of Twisted's `optionsForClientTLS`."""
        if isinstance(tls, ssl.SSLContext):
            plain = await self.connect(host, port, None)
            try:
                await (secured := TlsStream(plain, tls, host)).handshake()
            except BaseException:
                plain.close()
                raise
            return secured
        endpoint: Any = HostnameEndpoint(self._reactor, host, port)
        if tls is not None:
            endpoint = wrapClientTLS(tls, endpoint)
        try:
            stream: TwistedStream = await connectProtocol(endpoint, TwistedStream())
        except (CancelledError, ConnectingCancelledError):
            raise CancelledError from None
        except Exception as error:
            raise ConnectionError(f"no connection to {host}:{port}: {error}") from error
        return stream

    async def sleep(self, time_s: float) -> None:
        await deferLater(self._reactor, time_s)

    async def within(self, timeout_s: float, work: Coroutine[Any, Any, T]) -> T:
        try:
            return await Deferred.fromCoroutine(work).addTimeout(timeout_s, self._reactor)
        except DeferredTimeout:
            raise TimeoutError(f"timed out after {timeout_s:g} s") from None

    def now_s(self) -> float:
        """Return a monotonic time. The reactor's wall clock, if set back, would make an expired session look alive."""
        return elapsed_s()

    def spawn(self, work: Coroutine[Any, Any, None]) -> Callable[[], None]:
        running = Deferred.fromCoroutine(work)
        running.addErrback(lambda failure: failure.trap(CancelledError) and None)
        return running.cancel

    async def in_thread(self, call: Callable[[], T]) -> T:
        return await deferToThreadPool(self._reactor, self._reactor.getThreadPool(), call)

    def signal(self) -> TwistedSignal:
        return TwistedSignal()


def twisted_client(
    reactor: Any,
    members: Members,
    *,
    user: tuple[str, str] | None = None,
    tls: Any = None,
    patience_s: float = 30.0,
    max_plain_waits: int = PLAIN_WAITS,
) -> Client:
    """Create a client for Twisted. See `Client` for the parameters."""
    return Client(
        TwistedIo(reactor), members, user=user, tls=tls, patience_s=patience_s, max_plain_waits=max_plain_waits
    )
