"""The TLS transport of accepted connections.

It logs failed handshakes, can give each frame its own record, and can share its port with plain connections.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from OpenSSL import SSL
from twisted.internet.protocol import Protocol, connectionDone
from twisted.protocols.tls import TLSMemoryBIOFactory, TLSMemoryBIOProtocol
from twisted.python.failure import Failure

from znoded.net.proxy_header import may_be_header
from znoded.net.rate_limited_log import ClientLog
from znoded.net.reactor_types import Reactor
from znoded.net.scheduler import scheduler_of
from znoded.net.tls import explained

LENGTH_BYTES = 4
DRAIN_BYTES = 64 * 1024
#: A connection that sends more before it is answered does not wait in the handshake queue.
HELLO_BYTES_MOST = 32 * 1024
#: The first byte of every TLS connection. No frame, four-letter word or HTTP request begins with it.
HANDSHAKE_RECORD = 0x16
#: On a port for both kinds: how long a connection may send nothing, and how many may do so at a time.
SILENCE_S = 10
SILENT_CONNECTIONS = 512


class TlsTransport(TLSMemoryBIOProtocol):
    """Encrypts each write at once; Twisted's default transport joins the writes of one reactor turn."""

    factory: TlsFactory
    _has_received = False
    _sent_proxy_header = False
    #: What the client sent while its handshake waits for its turn.
    _hello: bytes | None = None

    def dataReceived(self, data: bytes) -> None:
        if self._hello is not None:
            self._hello += data
            if len(self._hello) > HELLO_BYTES_MOST:
                self._begin_handshake()
        elif self._has_received:
            super().dataReceived(data)  # type: ignore[no-untyped-call]
            if getattr(self._tlsConnection, "tried_renegotiation", False):
                # OpenSSL answers each attempt with an alert and reads on, whether or not the client reads.
                self._complain("it asked to renegotiate TLS")
                self.abortConnection()  # type: ignore[no-untyped-call]
        elif answer := self.factory.answer_plain(data):
            transport: Any = self.transport
            transport.write(answer)
            transport.loseConnection()
        else:
            self._hello = data
            self.factory.scheduler.run(self._begin_handshake, "TLS handshakes")

    def _begin_handshake(self) -> None:
        """Answer the client's hello, which is the costly step. Nothing is done for a client that gave up meanwhile."""
        hello, self._hello = self._hello, None
        if hello is not None:
            self._has_received = True
            self._sent_proxy_header = may_be_header(hello)
            super().dataReceived(hello)  # type: ignore[no-untyped-call]

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._hello = None
        # A connection that never sent a byte is a TCP health check, not a failed handshake.
        if self._has_received and not self._handshakeDone:
            self._log_failed_handshake()
        super().connectionLost(reason)  # type: ignore[no-untyped-call]

    def _log_failed_handshake(self) -> None:
        failure: Any = self._reason
        why = explained(failure.value) if failure else "the connection ended or timed out"
        why = getattr(self._tlsConnection, "refusal", "") or why
        if self._sent_proxy_header:
            why = "it sent a PROXY header, but its address is not in proxy_protocol_from"
        elif why in ("wrong version number", "http request", "packet length too long"):
            why += " (the client does not speak TLS)"
        self._complain(f"TLS handshake failed: {why}")

    def _complain(self, why: str) -> None:
        peer = self.getPeer()  # type: ignore[no-untyped-call]
        host, port = getattr(peer, "host", "a Unix socket"), getattr(peer, "port", 0)
        self.factory.complaints.add(host, port, why)


class FramedTlsTransport(TlsTransport):
    """Begins a TLS record with each length-prefixed frame. The records of one write still leave in one send.

    Kazoo reads one frame and then waits on the socket, even if the rest of the record lies decrypted in its buffer.
    Each write must begin with a frame. The text that answers a four-letter word reads as one very long frame.
    """

    _is_collecting = False

    def write(self, data: bytes) -> None:
        write_record = super().write
        self._is_collecting = True
        try:
            start = 0
            while start < len(data):
                end = start + LENGTH_BYTES + int.from_bytes(data[start : start + LENGTH_BYTES])
                write_record(data[start:end])  # type: ignore[no-untyped-call]
                start = end
        finally:
            self._is_collecting = False
        self._flushSendBIO()

    def _flushSendBIO(self) -> None:
        if self._is_collecting or self._tlsConnection is None:
            return
        pieces: list[bytes] = []
        try:
            while not pieces or len(pieces[-1]) == DRAIN_BYTES:
                pieces.append(self._tlsConnection.bio_read(DRAIN_BYTES))
        except SSL.WantReadError:
            pass
        if pieces:
            transport: Any = self.transport
            transport.write(b"".join(pieces))


class Undecided(Protocol):
    """A connection to a port for TLS and plain connections, until its first byte says which it is."""

    def __init__(self, factory: TlsFactory, address: Any) -> None:
        self._factory = factory
        self._address = address

    def connectionMade(self) -> None:
        silent = self._factory.silent
        if len(silent) >= SILENT_CONNECTIONS:
            next(iter(silent)).give_up(f"it was the oldest of {SILENT_CONNECTIONS} connections that sent nothing")
        silent[self] = self._factory.reactor.callLater(SILENCE_S, self.give_up, f"it sent nothing for {SILENCE_S} s")

    def give_up(self, why: str) -> None:
        """Close it."""
        self._forget()
        self._factory.complaints.add(getattr(self._address, "host", ""), getattr(self._address, "port", 0), why)
        transport: Any = self.transport
        transport.abortConnection()

    def dataReceived(self, data: bytes) -> None:
        self._forget()
        transport: Any = self.transport
        protocol = self._factory.protocol_for(self._address, is_tls=data[0] == HANDSHAKE_RECORD)
        if protocol is None:
            transport.abortConnection()
            return
        transport.protocol = protocol
        protocol.makeConnection(transport)
        protocol.dataReceived(data)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._forget()

    def _forget(self) -> None:
        timer = self._factory.silent.pop(self, None)
        if timer is not None and timer.active():
            timer.cancel()


class TlsFactory(TLSMemoryBIOFactory):
    """The server side of TLS around the protocols of another factory."""

    noisy = False

    def __init__(
        self,
        context: Any,
        wrapped: Any,
        reactor: Reactor,
        *,
        framed: bool = False,
        accepts_plain: bool = False,
        answer_plain: Callable[[bytes], bytes] = lambda _first_bytes: b"",
    ) -> None:
        """`framed`: the wrapped protocol writes length-prefixed frames, and each is to be a record of its own.

        `accepts_plain`: a connection that does not begin with a TLS handshake is served without TLS.
        `answer_plain`: what it returns for a connection's first bytes, if anything, is all that the connection gets.
        """
        super().__init__(context, False, wrapped, reactor)
        self.protocol = FramedTlsTransport if framed else TlsTransport
        self.reactor, self.answer_plain = reactor, answer_plain
        self.complaints = ClientLog(lambda: int(reactor.seconds() * 1000))
        self.scheduler = scheduler_of(reactor)
        #: With their timeouts, oldest first.
        self.silent: dict[Undecided, Any] = {}
        self._accepts_plain = accepts_plain

    def buildProtocol(self, addr: Any) -> Any:
        return Undecided(self, addr) if self._accepts_plain else self.protocol_for(addr, is_tls=True)

    def protocol_for(self, address: Any, *, is_tls: bool) -> Any:
        """The protocol of a connection whose kind is known."""
        factory: Any = super() if is_tls else self.wrappedFactory
        return factory.buildProtocol(address)
