"""The TLS layer between a transport and its protocol: handshake, shutdown, and ports that also accept plaintext.

After the handshake, a connection takes the same path as a plain one. The poller passes its input through
`Records.decrypt`, and the sender passes its output through `Records.encrypt`.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Container
from typing import Any, cast

from OpenSSL import SSL
from twisted.internet.interfaces import IHandshakeListener, ISSLTransport
from twisted.internet.protocol import Protocol, connectionDone
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from twisted.python.failure import Failure
from zope.interface import implementer

from znoded.net.backlog import backlog_of
from znoded.net.peer_silence import has_closed
from znoded.net.polled_transport import filter_input, hand_over
from znoded.net.rate_limited_log import ClientLog
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduler_of
from znoded.net.tls.contexts import TlsConnection, explained
from znoded.net.tls.handshake_queue import HandshakeQueue
from znoded.net.tls.records import Records, UnwantedRequestError
from znoded.net.tls.shared_lists import revocations_of
from znoded.net.wrong_protocol import Spoken, with_first_bytes, wrong_protocol

#: The maximum input buffered for a queued handshake. It fits the longest ClientHello and early data that OpenSSL takes.
MAX_HELLO_BYTES = 160 * 1024
#: The first byte of every TLS connection. No frame, four-letter word or HTTP request begins with it.
HANDSHAKE_RECORD = 0x16
#: The start of the "random" of a HelloRetryRequest (RFC 8446, 4.1.3), and where it is in the server's first record.
RETRY_RANDOM, RANDOM_AT = bytes.fromhex("cf21ad74e59a6111"), 11
#: On a port for both TLS and plaintext: how long a new connection may stay silent, and how many may do so at a time.
SILENCE_S = 10
SILENT_CONNECTIONS = 512
#: How long the other end has to answer a close_notify. After that the connection is closed as a plain one is.
CLOSE_WAIT_S = 10


class NotTls(Exception):
    """The peer speaks a protocol other than TLS. The message names that protocol."""


@implementer(ISSLTransport)
class TlsTransport(ProtocolWrapper):
    """A transport that adds TLS for the wrapped protocol. Producers and addresses go to the underlying transport."""

    factory: TlsFactory
    transport: Any
    wrappedProtocol: Any
    _send: Callable[[bytes], object]
    _has_hello = _is_handshake_done = False
    #: Whether this end has sent its key exchange. A server's goes with its signature.
    _has_sent_flight = False
    _first_bytes = b""
    #: The client's input, buffered while its handshake is queued.
    _hello = b""
    _error: Exception | None = None
    _close_timer: Any = None

    def __init__(self, factory: TlsFactory, protocol: Any) -> None:
        super().__init__(cast(Any, factory), protocol)
        self._connection = factory.new_connection()
        self._records = Records(self._connection, self._on_tls_stopped, framed=factory.framed)

    def makeConnection(self, transport: Any) -> None:
        self.transport, self._send = transport, transport.write
        self.factory.revocations.connections.add(self)
        self._read_with(self._handshake if self.factory.dials else self._receive_hello)
        super().makeConnection(transport)  # type: ignore[no-untyped-call]
        if self.factory.dials:
            self._consume(b"")  # sends the ClientHello

    def send_through(self, send: Callable[[bytes], None]) -> Callable[[bytes], bytes]:
        """Route handshake messages and alerts through `send`, and return the function that encrypts application data.

        `DirectSender` calls this, since it bypasses the transport's buffer and must keep all TLS records in order.
        """
        self._send = send
        return self._records.encrypt

    def getHandle(self) -> TlsConnection:
        return self._connection

    def getPeerCertificate(self) -> Any:
        return self._connection.get_peer_certificate()

    # ---- input

    def dataReceived(self, data: bytes) -> None:
        if plaintext := self._consume(data):
            self.wrappedProtocol.dataReceived(plaintext)

    def _read_with(self, consume: Callable[[bytes], bytes]) -> None:
        """Set the function that processes incoming bytes from now on, and returns their plaintext."""
        self._consume = consume
        filter_input(self.transport, consume, self.wrappedProtocol)

    def _receive_hello(self, data: bytes) -> bytes:
        """Buffer the bytes of a ClientHello, and queue the expensive reply."""
        is_queued, self._hello = bool(self._hello), self._hello + data
        if is_queued:
            if len(self._hello) > MAX_HELLO_BYTES:
                self.factory.log_close(self.transport, f"it sent over {MAX_HELLO_BYTES} bytes ahead of its handshake")
                self.abortConnection()
        elif not self._has_hello and (answer := self.factory.answer_plain(data)):
            self._hello = b""
            self._send(answer)
            self._close()
        elif not self._has_hello and data[0] != HANDSHAKE_RECORD:
            self._answer_hello()  # an error costs little
        else:
            self.factory.handshakes.add(self, self._answer_if_waiting, has_begun=self._has_hello)
        return b""

    def _answer_if_waiting(self) -> None:
        if not has_closed(self.transport):
            self._answer_hello()

    def _answer_hello(self) -> None:
        """Give the buffered bytes of the ClientHello to OpenSSL."""
        hello, self._hello = self._hello, b""
        self._has_hello = True
        self._read_with(self._handshake)
        self.dataReceived(hello)

    def _handshake(self, data: bytes) -> bytes:
        records = self._records
        self._first_bytes = with_first_bytes(self._first_bytes, data)
        if why := wrong_protocol(self._first_bytes, Spoken.TLS, "proxy_protocol_from"):
            self._fail(NotTls(f"it {why}"))
            return b""
        try:
            if data:
                self._connection.bio_write(data)
            self._connection.do_handshake()
        except SSL.WantReadError:
            output = records.take_output()
            if not self._has_sent_flight:
                self._has_sent_flight = bool(output) and not output.startswith(RETRY_RANDOM, RANDOM_AT)
                if not self._has_sent_flight:  # the costly step is yet to come, after more bytes or a second hello
                    self._read_with(self._receive_hello)
            self._send_any(output)
            return b""
        except SSL.Error as error:
            self._fail(error.with_traceback(None))
            return b""
        self._is_handshake_done = True
        if self._close_if_untrusted():  # the handshake used the CAs from the time of connecting
            return b""
        if self.factory.has_clients and (chain := self._connection.chain):
            self.factory.revocations.clients.add(self, _host(self.transport), chain, time.time())
        self._read_with(records.decrypt)
        self._send_any(records.open())
        if self.disconnecting:
            self._notify_close()
        if IHandshakeListener.providedBy(self.wrappedProtocol):
            self.wrappedProtocol.handshakeCompleted()
        return self._consume(b"")

    def pauseProducing(self) -> None:
        """Pause reading, unless the connection is closing: it must then keep reading to see the peer's close."""
        if not self.disconnecting:
            self.transport.pauseProducing()

    # ---- output

    def write(self, data: bytes) -> None:
        if not self.disconnecting:
            self._send_any(self._records.encrypt(data))

    def writeSequence(self, data: Any) -> None:
        self.write(b"".join(data))

    def _send_any(self, output: bytes) -> None:
        if output:
            self._send(output)

    # ---- closing

    def loseConnection(self) -> None:
        """Send a close_notify after the pending output, and close once the peer has sent its own or has disconnected.

        Closing earlier would answer the peer's close_notify with a TCP reset, which may destroy data that the peer has
        not read yet. As on a plain connection, the protocol receives no more input.
        """
        if self.disconnecting:
            return
        if not (self._is_handshake_done or self._records.held):
            self.abortConnection()
            return
        self.disconnecting = True
        self._close_timer = self.factory.reactor.callLater(CLOSE_WAIT_S, self._close)
        self.transport.resumeProducing()
        if self._is_handshake_done:
            self._notify_close()

    def _notify_close(self) -> None:
        self._read_with(self._read_until_close)
        self._send_any(self._records.close())

    def _read_until_close(self, data: bytes) -> bytes:
        self._records.decrypt(data)
        return b""

    def abortConnection(self) -> None:
        self._stop()
        self.transport.abortConnection()

    def close_if_revoked(self) -> None:
        """Close at once if the other end's certificate was revoked after it was verified."""
        if why := self._connection.why_revoked():
            self.factory.log_close(self.transport, why)
            self.abortConnection()

    def check_ca_soon(self, changed: Container[object]) -> None:
        """If this connection's CA file is in `changed`, verify the peer again. The costly check may be queued."""
        if self._is_handshake_done and self._connection.ca_file in changed:
            self.factory.scheduler.run(self._close_if_untrusted, "removed CAs")

    def _close_if_untrusted(self) -> bool:
        if why := "" if self.disconnecting else self._connection.why_untrusted(not self.factory.has_clients):
            self.factory.log_close(self.transport, why)
            self.abortConnection()
        return bool(why)

    def _on_tls_stopped(self, error: Exception) -> None:
        if isinstance(error, SSL.ZeroReturnError):
            # Requests received before the close_notify are served first, as they are before a FIN.
            self._read_with(_discard)
            self.factory.reactor.callLater(0, self._close)
        elif isinstance(error, UnwantedRequestError):
            self._error = error
            self.factory.log_close(self.transport, str(error))
            self.abortConnection()
        else:
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        self._error = error
        self._close()

    def _close(self) -> None:
        if self.connected:
            self._send_any(self._records.close())
            self._stop()
            self.transport.loseConnection()

    def _stop(self) -> None:
        """Stop encrypting and decrypting, and cancel the close timer."""
        self.disconnecting = True
        self._hello = b""
        self.factory.handshakes.abandon(self)
        timer, self._close_timer = self._close_timer, None
        if timer is not None and timer.active():
            timer.cancel()
        self._records.release()
        self._read_with(_discard)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._stop()
        self.factory.revocations.connections.discard(self)
        self.factory.revocations.clients.open.pop(self, None)
        self.connected = False
        self._send = _discard
        # A connection that never sent a byte is a TCP health check, not a failed handshake.
        if self._has_hello and not self._is_handshake_done:
            self._log_failed_handshake()
        if isinstance(self._error, SSL.Error):  # an SSL.Error prints as a list of tuples
            self._error = SSL.Error("; ".join(filter(None, (explained(self._error), self._connection.refusal))))
        super().connectionLost(Failure(self._error) if self._error else reason)  # type: ignore[no-untyped-call]

    def _log_failed_handshake(self) -> None:
        why = self._connection.refusal or (
            explained(self._error) if self._error else "the connection ended or timed out"
        )
        if isinstance(self._error, NotTls) or why in ("wrong version number", "packet length too long"):
            why += " (the client does not speak TLS)"
        self.factory.log_close(self.transport, f"TLS handshake failed: {why}")


def _discard(_data: bytes) -> bytes:
    return b""


class Undecided(Protocol):
    """A temporary protocol that detects from a connection's first byte whether it is TLS or plaintext."""

    transport: Any

    def __init__(self, factory: TlsFactory) -> None:
        self._factory = factory

    def connectionMade(self) -> None:
        filter_input(self.transport, self._consume)
        silent = self._factory.silent
        if len(silent) >= SILENT_CONNECTIONS:
            next(iter(silent)).give_up(f"it was the oldest of {SILENT_CONNECTIONS} connections that sent nothing")
        silent[self] = self._factory.reactor.callLater(SILENCE_S, self.give_up, f"it sent nothing for {SILENCE_S} s")

    def give_up(self, why: str) -> None:
        """Abort a connection that has sent nothing, and log the reason."""
        self._forget()
        self._factory.log_close(self.transport, why)
        self.transport.abortConnection()

    def dataReceived(self, data: bytes) -> None:
        if self._consume(data):
            self.transport.protocol.dataReceived(data)

    def _consume(self, data: bytes) -> bytes:
        self._forget()
        protocol = self._factory.protocol_for(self.transport.getPeer(), is_tls=data[0] == HANDSHAKE_RECORD)
        if protocol is None:
            self.transport.abortConnection()
            return b""
        hand_over(self.transport, protocol)
        return data

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._forget()

    def _forget(self) -> None:
        timer = self._factory.silent.pop(self, None)
        if timer is not None and timer.active():
            timer.cancel()


class TlsFactory(WrappingFactory):
    """A factory that wraps another factory's protocols in TLS."""

    noisy = False

    def __init__(
        self,
        context: Any,
        wrapped: Any,
        reactor: Reactor,
        *,
        dials: bool = False,
        peers: bool = False,
        framed: bool = False,
        accepts_plain: bool = False,
        answer_plain: Callable[[bytes], bytes] = lambda _first_bytes: b"",
    ) -> None:
        """Create a factory that adds TLS from `context` to the protocols of `wrapped`.

        `dials`: act as the TLS client. `peers`: the other ends are servers, so their expiry is not tracked here.
        `framed`: the wrapped protocol writes length-prefixed frames, and each must start a new record.
        `accepts_plain`: a connection that does not begin with a TLS handshake is served without TLS.
        `answer_plain`: called with a connection's first bytes. A non-empty result is sent, and the connection closed.
        """
        super().__init__(wrapped)  # type: ignore[no-untyped-call]
        self._context = context
        self.dials, self.framed = dials, framed
        self.has_clients = not (dials or peers)
        self.reactor, self.answer_plain = reactor, answer_plain
        self._client_log = ClientLog(lambda: int(reactor.seconds() * 1000))
        self.scheduler = scheduler_of(reactor)
        self.handshakes = HandshakeQueue(self.scheduler, backlog_of(reactor))
        self.revocations = revocations_of(reactor)
        #: The connections that have sent nothing yet, with their timers, oldest first.
        self.silent: dict[Undecided, Any] = {}
        self.accepts_plain = accepts_plain

    def buildProtocol(self, addr: Any) -> Any:
        return Undecided(self) if self.accepts_plain else self.protocol_for(addr, is_tls=True)

    def protocol_for(self, address: Any, *, is_tls: bool) -> Any:
        """Build the protocol for a connection, wrapped in TLS if `is_tls`."""
        protocol = self.wrappedFactory.buildProtocol(address)
        return TlsTransport(self, protocol) if is_tls and protocol is not None else protocol

    def new_connection(self) -> TlsConnection:
        """Create an OpenSSL connection with the current certificates, in this factory's client or server role."""
        connection: TlsConnection
        if self.dials:
            connection = self._context.clientConnectionForTLS(None)
            connection.set_connect_state()
        else:
            connection = self._context.serverConnectionForTLS(None)
            connection.set_accept_state()
        connection.revocations = self.revocations
        if connection.ca_file:
            self.revocations.ca_files.add(connection.ca_file)
        return connection

    def log_close(self, transport: Any, why: str) -> None:
        """Log why a connection is closed."""
        self._client_log.add(_host(transport), getattr(transport.getPeer(), "port", 0), why)


def _host(transport: Any) -> str:
    host = getattr(transport.getPeer(), "host", "a Unix socket")
    return host.removeprefix("::ffff:") if "." in host else host
