"""TLS between a transport and its protocol: the handshake, the close, and a port that is shared with plain connections.

After the handshake a connection is read and written as a plain one is. The poller passes what it receives through
`Records.decrypt`, and the sender what it sends through `Records.encrypt`.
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

from znoded.net.polled_transport import filter_input, hand_over
from znoded.net.rate_limited_log import ClientLog
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduler_of
from znoded.net.tls.contexts import TlsConnection, explained
from znoded.net.tls.records import Records, UnwantedRequestError
from znoded.net.tls.shared_lists import revocations_of
from znoded.net.wrong_protocol import Spoken, with_first_bytes, wrong_protocol

#: A connection that sends more before it is answered does not wait in the handshake queue.
HELLO_BYTES_MOST = 32 * 1024
#: The first byte of every TLS connection. No frame, four-letter word or HTTP request begins with it.
HANDSHAKE_RECORD = 0x16
#: On a port for both kinds: how long a connection may send nothing, and how many may do so at a time.
SILENCE_S = 10
SILENT_CONNECTIONS = 512
#: How long the other end has to answer a close_notify. After that the connection is closed as a plain one is.
CLOSE_WAIT_S = 10


class NotTls(Exception):
    """The other end speaks another protocol, which the text names."""


@implementer(ISSLTransport)
class TlsTransport(ProtocolWrapper):
    """The transport of the wrapped protocol. Producers and addresses are those of the transport under it."""

    factory: TlsFactory
    transport: Any
    wrappedProtocol: Any
    _send: Callable[[bytes], object]
    _is_greeted = _has_shaken_hands = False
    _first_bytes = b""
    #: What the client sent while its handshake waits for its turn.
    _hello = b""
    _error: Exception | None = None
    _close_timer: Any = None

    def __init__(self, factory: TlsFactory, protocol: Any) -> None:
        super().__init__(cast(Any, factory), protocol)
        self._connection = factory.new_connection()
        self._records = Records(self._connection, self._stopped, framed=factory.framed)

    def makeConnection(self, transport: Any) -> None:
        self.transport, self._send = transport, transport.write
        self.factory.revocations.connections.add(self)
        self._read_with(self._shake_hands if self.factory.dials else self._greet)
        super().makeConnection(transport)  # type: ignore[no-untyped-call]
        if self.factory.dials:
            self._consume(b"")  # which sends the hello

    def send_through(self, send: Callable[[bytes], None]) -> Callable[[bytes], bytes]:
        """For a sender that writes to the socket: handshake messages and alerts go to `send` too, to keep the order.

        Returns what encrypts the sender's own data.
        """
        self._send = send
        return self._records.encrypt

    def getHandle(self) -> TlsConnection:
        return self._connection

    def getPeerCertificate(self) -> Any:
        return self._connection.get_peer_certificate()

    # ---- in

    def dataReceived(self, data: bytes) -> None:
        if plaintext := self._consume(data):
            self.wrappedProtocol.dataReceived(plaintext)

    def _read_with(self, consume: Callable[[bytes], bytes]) -> None:
        """`consume` takes what arrives from now on, and returns the plaintext in it."""
        self._consume = consume
        filter_input(self.transport, consume, self.wrappedProtocol)

    def _greet(self, data: bytes) -> bytes:
        """The first bytes of a client. To answer its hello is the costly step, which waits for its turn."""
        is_first, self._hello = not self._hello, self._hello + data
        if not is_first:
            if len(self._hello) > HELLO_BYTES_MOST:
                self._answer_hello()
        elif answer := self.factory.answer_plain(data):
            self._hello = b""
            self._send(answer)
            self._close()
        else:
            self.factory.scheduler.run(self._answer_hello, "TLS handshakes")
        return b""

    def _answer_hello(self) -> None:
        """Nothing is done for a client that gave up meanwhile."""
        hello, self._hello = self._hello, b""
        if hello:
            self._is_greeted = True
            self._read_with(self._shake_hands)
            self.dataReceived(hello)

    def _shake_hands(self, data: bytes) -> bytes:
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
            self._send_any(records.take_output())
            return b""
        except SSL.Error as error:
            self._fail(error.with_traceback(None))
            return b""
        self._has_shaken_hands = True
        if self._close_if_untrusted():  # it was verified with the CAs of the time when it connected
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
        """A connection that is being closed reads on, or it would not see the other end close."""
        if not self.disconnecting:
            self.transport.pauseProducing()

    # ---- out

    def write(self, data: bytes) -> None:
        if not self.disconnecting:
            self._send_any(self._records.encrypt(data))

    def writeSequence(self, data: Any) -> None:
        self.write(b"".join(data))

    def _send_any(self, output: bytes) -> None:
        if output:
            self._send(output)

    # ---- the end

    def loseConnection(self) -> None:
        """Send a close_notify behind what was written, and close when the other end has done the same, or has closed.

        An earlier close would answer its close_notify with a reset, which may destroy what it has not read yet.
        As on a plain connection, the protocol receives nothing more.
        """
        if self.disconnecting:
            return
        if not (self._has_shaken_hands or self._records.held):
            self.abortConnection()
            return
        self.disconnecting = True
        self._close_timer = self.factory.reactor.callLater(CLOSE_WAIT_S, self._close)
        self.transport.resumeProducing()
        if self._has_shaken_hands:
            self._notify_close()

    def _notify_close(self) -> None:
        self._read_with(self._look_for_close)
        self._send_any(self._records.close())

    def _look_for_close(self, data: bytes) -> bytes:
        self._records.decrypt(data)
        return b""

    def abortConnection(self) -> None:
        self._stop()
        self.transport.abortConnection()

    def close_if_revoked(self) -> None:
        """Close at once if the other end's certificate was revoked after it was verified."""
        if why := self._connection.why_revoked():
            self.factory.complain(self.transport, why)
            self.abortConnection()

    def check_ca_soon(self, changed: Container[object]) -> None:
        """Verify the other end again if its CA file has changed. That is costly, so it waits for its turn."""
        if self._has_shaken_hands and self._connection.ca_file in changed:
            self.factory.scheduler.run(self._close_if_untrusted, "removed CAs")

    def _close_if_untrusted(self) -> bool:
        if why := "" if self.disconnecting else self._connection.why_untrusted(not self.factory.has_clients):
            self.factory.complain(self.transport, why)
            self.abortConnection()
        return bool(why)

    def _stopped(self, error: Exception) -> None:
        if isinstance(error, SSL.ZeroReturnError):
            # The requests in front of the close_notify are served first, as those in front of a FIN are.
            self._read_with(_discard)
            self.factory.reactor.callLater(0, self._close)
        elif isinstance(error, UnwantedRequestError):
            self._error = error
            self.factory.complain(self.transport, str(error))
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
        """Nothing more is decrypted or encrypted."""
        self.disconnecting = True
        self._hello = b""
        timer, self._close_timer = self._close_timer, None
        if timer is not None and timer.active():
            timer.cancel()
        self._records.let_go()
        self._read_with(_discard)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._stop()
        self.factory.revocations.connections.discard(self)
        self.factory.revocations.clients.open.pop(self, None)
        self.connected = False
        self._send = _discard
        # A connection that never sent a byte is a TCP health check, not a failed handshake.
        if self._is_greeted and not self._has_shaken_hands:
            self._log_failed_handshake()
        if isinstance(self._error, SSL.Error):  # its own text is a list of tuples
            self._error = SSL.Error("; ".join(filter(None, (explained(self._error), self._connection.refusal))))
        super().connectionLost(Failure(self._error) if self._error else reason)  # type: ignore[no-untyped-call]

    def _log_failed_handshake(self) -> None:
        why = self._connection.refusal or (
            explained(self._error) if self._error else "the connection ended or timed out"
        )
        if isinstance(self._error, NotTls) or why in ("wrong version number", "packet length too long"):
            why += " (the client does not speak TLS)"
        self.factory.complain(self.transport, f"TLS handshake failed: {why}")


def _discard(_data: bytes) -> bytes:
    return b""


class Undecided(Protocol):
    """A connection to a port for TLS and plain connections, until its first byte says which it is."""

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
        """Close it."""
        self._forget()
        self._factory.complain(self.transport, why)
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
    """TLS around the protocols of another factory."""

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
        """`dials`: this is the client side of TLS. `peers`: servers connect, which report their own certificates.

        `framed`: the wrapped protocol writes length-prefixed frames, and each is to be a record of its own.
        `accepts_plain`: a connection that does not begin with a TLS handshake is served without TLS.
        `answer_plain`: what it returns for a connection's first bytes, if anything, is all that the connection gets.
        """
        super().__init__(wrapped)  # type: ignore[no-untyped-call]
        self._context = context
        self.dials, self.framed = dials, framed
        self.has_clients = not (dials or peers)
        self.reactor, self.answer_plain = reactor, answer_plain
        self._complaints = ClientLog(lambda: int(reactor.seconds() * 1000))
        self.scheduler = scheduler_of(reactor)
        self.revocations = revocations_of(reactor)
        #: With their timeouts, oldest first.
        self.silent: dict[Undecided, Any] = {}
        self.accepts_plain = accepts_plain

    def buildProtocol(self, addr: Any) -> Any:
        return Undecided(self) if self.accepts_plain else self.protocol_for(addr, is_tls=True)

    def protocol_for(self, address: Any, *, is_tls: bool) -> Any:
        """The protocol of a connection whose kind is known."""
        protocol = self.wrappedFactory.buildProtocol(address)
        return TlsTransport(self, protocol) if is_tls and protocol is not None else protocol

    def new_connection(self) -> TlsConnection:
        """From the current certificates."""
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

    def complain(self, transport: Any, why: str) -> None:
        """Log why a connection is closed."""
        self._complaints.add(_host(transport), getattr(transport.getPeer(), "port", 0), why)


def _host(transport: Any) -> str:
    host = getattr(transport.getPeer(), "host", "a Unix socket")
    return host.removeprefix("::ffff:") if "." in host else host
