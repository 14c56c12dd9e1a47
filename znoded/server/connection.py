"""A ZooKeeper client's connection: its lifecycle, its input buffer and its output queue.

    NEW ── connect request ──> OPENING ── session ready ──> OPEN ── close, expiry, takeover ──> ENDED
     └── four-letter word ──────────────────────────────────────────────────────────────────────^

The pipeline interprets the requests. This module reassembles partial frames and applies backpressure: the server stops
reading from a client that does not read its replies, so each client uses a bounded amount of memory.
"""

from __future__ import annotations

import socket
import struct
import sys
import typing
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Sequence
from enum import IntEnum
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from twisted.internet.error import ConnectionDone
from twisted.internet.interfaces import IHandshakeListener
from twisted.internet.protocol import Protocol
from twisted.python.failure import Failure
from zope.interface import implementer

from znoded.access.auth import initial_identities, with_identities
from znoded.access.client_certificates import client_identities
from znoded.access.requirements import has_certificate, requirements, requirements_at
from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import Op
from znoded.net.peer_silence import has_closed
from znoded.net.sender import DirectSender, Sender, sender_for
from znoded.status.stats import RequestStats, ServerStats

if TYPE_CHECKING:
    from znoded.config import Config, Limits
    from znoded.jute.errors import ErrorCode
    from znoded.server.admission import Admission
    from znoded.server.delivery.flusher import Flusher
    from znoded.server.delivery.receipts import Listener
    from znoded.server.sessions.live import LiveSession
    from znoded.tree.acl import Identity

    #: An unanswered request: its xid, the function that sends its reply, and its record. A proposed write has None for
    #: the function, and its arrival time in place of the record.
    Waiting = tuple[int, Callable[["ClientConnection", int, bytes], None] | None, Any]

#: Once this much output is queued, it is sent before more input is parsed.
OUTPUT_SLICE_BYTES = 256 * 1024
#: The largest output that `flush_small` sends, since it holds a joined copy for every connection at once.
SMALL_OUTPUT_BYTES = 4096
#: The output of a client that keeps reading may grow to this multiple of `limits.queued_bytes_per_connection`.
BURST_FACTOR = 16
#: A connection in the request queue is read, for its pings, until it has buffered this much. Thousands may be queued.
MAX_QUEUED_BYTES = 16 * 1024
#: The `need_bytes` of requests that are held, as at the read gate: no amount of further input releases them.
UNTIL_CONFIRMED = sys.maxsize

#: The write ops, whose request records are copied into log commands.
WRITES = ops_with(Trait.WRITE)
NO_WRITES: frozenset[int] = frozenset()
_SYNC = frozenset((int(Op.SYNC),))

IPV6_GROUPS = struct.Struct(">8H")


@lru_cache(maxsize=4096)
def shown_address(host: str) -> str:
    """Format a client's IP address as ZooKeeper does: an IPv6 address with all eight groups, as in Java.

    An IPv4 client of a dual-stack socket gets its plain IPv4 address, which is the form that ACLs use.
    """
    if "." in host:  # without a dot, an address with this prefix is not IPv4-mapped
        host = host.removeprefix("::ffff:")
    if ":" not in host:
        return host
    address, percent, scope = host.partition("%")
    groups = IPV6_GROUPS.unpack(socket.inet_pton(socket.AF_INET6, address))
    return ":".join(f"{group:x}" for group in groups) + percent + scope


@lru_cache
def _with_sync(writes: frozenset[int], has_sync: bool) -> frozenset[int]:
    return writes | _SYNC if has_sync else writes - _SYNC


class State(IntEnum):
    """The stages of a connection's lifecycle."""

    NEW = 0
    OPENING = 1
    OPEN = 2
    ENDED = 3


# Module-level aliases, because an enum attribute lookup is slower than the comparison that uses it.
NEW, OPENING, OPEN, ENDED = State


#: A batch of input: each connection with the bytes that it received.
Received = Sequence[tuple["ClientConnection", bytes]]


class RequestHandler(typing.Protocol):
    """The part of `Pipeline` that a connection calls to get its requests served."""

    max_buffer_bytes: int

    def serve(self, received: Received, *, from_lane: Hashable = None, was_held: bool = False) -> None: ...

    def oversized(self, connection: ClientConnection, xid: int) -> None: ...

    def refuse(self, connection: ClientConnection, xid: int, error: ErrorCode) -> None: ...

    def answer_waiting(self, connection: ClientConnection) -> None: ...


class UnreadAccount(typing.Protocol):
    """The part of `UnreadOutput` to which a connection reports output that its client has not read."""

    def add(self, connection: ClientConnection, size_bytes: int) -> None: ...

    def remove(self, connection: ClientConnection) -> None: ...


class Host(typing.Protocol):
    """The interface through which a connection calls the server that accepted it."""

    stats: ServerStats
    admission: Admission
    flusher: Flusher
    serve_read: Callable[[Received], None]
    serve_polled: Callable[[Received], None]

    @property
    def config(self) -> Config: ...

    @property
    def limits(self) -> Limits: ...

    @property
    def serving(self) -> bool: ...

    @property
    def pipeline(self) -> RequestHandler: ...

    @property
    def unread(self) -> UnreadAccount: ...

    def monotonic_ms(self) -> int: ...

    def is_over_outstanding_limit(self, connection: ClientConnection) -> bool: ...

    def note_paused(self, connection: ClientConnection, is_paused: bool) -> None: ...

    def connection_made(self, connection: ClientConnection) -> None: ...

    def logged_in(self, live: LiveSession) -> None: ...

    def connection_lost(self, connection: ClientConnection) -> None: ...

    def cut_off(self, connection: ClientConnection, why: str, limit: str = "") -> None: ...


@implementer(IHandshakeListener)
class ClientConnection(Protocol):
    """The Twisted protocol for one ZooKeeper client: holds its session, identities, and buffered input and output."""

    __slots__ = (
        "prepaid", "prepaid_at", "timeout_ms",
        "_burst_bytes", "_need_bytes", "_reading_until_ms", "_sender", "_skip_bytes", "_skip_xid", "accepted_ms",
        "answered_sequence", "attach", "host", "identities", "identities_record", "is_queued", "is_read_only",
        "is_reading", "is_serializable", "buffered", "largest_write_bytes", "last_op", "last_received", "last_xid",
        "last_zxid", "listener", "live", "server", "out", "out_bytes", "pending", "port", "read_only_byte", "sasl",
        "sequence", "session_id", "state", "stats", "touched", "waiting_bytes", "waits_for_writes", "writes",
        "writes_answered", "is_logged_in", "_is_draining", "tenant", "confirming_ms", "has_backlog", "was_notified",
        "was_dropped",
    )  # fmt: skip
    transport: Any
    #: True for the server's internal connection (`LocalConnection`), which is exempt from the connection limits.
    is_own = False

    def __init__(self, server: Host) -> None:
        self.server = server
        self.state: State = NEW
        self.session_id = 0
        self.live: LiveSession | None = None
        self.timeout_ms = 0  # as granted in the connect response
        self.attach = 0
        self.sequence = 0  # the sequence number of the last proposed write
        self.answered_sequence = 0  # the sequence number of the last answered write
        self.identities: tuple[Identity, ...] = ()
        self.identities_record = b""
        #: Whether the client has the identity that `auth.require` demands, if any.
        self.is_logged_in = self.is_own or not requirements(server.config).logins
        #: At a proxy with several cells, the tenant that determined this connection's cell.
        self.tenant = b""
        self.read_only_byte = False
        #: Whether reads are answered from local state, which may be stale, without the leader's confirmation.
        self.is_serializable = server.config.client.reads == "serializable"
        #: Whether the connection was opened in read-only mode, by a member without a leader.
        self.is_read_only = False
        #: The ops that this connection may propose to the log.
        self.writes = WRITES
        self.sasl: Any = None
        #: Unanswered requests, oldest first. None until first needed, to keep idle sessions small.
        self.pending: deque[Waiting] | None = None
        #: The size of pending requests and their expected replies. Reset only when all replies have been sent.
        self.waiting_bytes = 0
        self.largest_write_bytes = 0  # of the pending writes: a later read may return that much data
        self.waits_for_writes = False  # an expensive request is deferred until earlier writes are answered
        #: Rate-limit tokens that the connection has waited for and not used yet, and the tenant's bucket they are from.
        self.prepaid = 0
        self.prepaid_at: object = None
        self.is_queued = False  # whether the buffered input waits in the `RequestQueue`
        #: Frames to send at the next flush.
        self.out: list[bytes] = []
        self.out_bytes = 0
        self._burst_bytes = 0  # bytes left in `out` when the socket filled up
        self._reading_until_ms = 0  # until this time, the client counts as actively reading
        #: Tracks which watch events the client has received. Set once it has a persistent watch.
        self.listener: Listener | None = None
        self.was_notified = False  # whether a watch event was queued since the last ping that `listener` saw
        self.touched = False  # whether the connection is in `Flusher.to_flush`
        #: Input that is not served yet. None if there is none, and no oversized frame is being skipped.
        self.buffered: bytearray | None = None
        self._need_bytes = 0  # the size that `buffered` must reach before it is parsed again
        self._skip_bytes = 0  # bytes of an oversized frame that remain to be discarded
        self._skip_xid = 0
        self.has_backlog = False  # whether data in the socket may have arrived long ago
        self.confirming_ms = 0  # the session's `late_ms` when this connection entered the read gate
        self.is_reading = True
        self._is_draining = False
        self.stats = RequestStats()
        self.last_op = 0
        self.last_xid = -1
        self.last_zxid = 0  # the applied zxid at the last reply
        self.last_received = 0.0  # the arrival time of the last answered write
        self.writes_answered = 0  # since the last flush
        self.was_dropped = False  # whether the client or the network ended the connection, and not this server

    # ---- lifecycle

    def connectionMade(self) -> None:
        peer = self.transport.getPeer()
        self.host: str = shown_address(getattr(peer, "host", "127.0.0.1"))
        self.port: int = getattr(peer, "port", 0)
        self._sender: Sender = sender_for(self.transport, self._on_writable)
        self.accepted_ms = self.server.monotonic_ms()
        self.add_identities(initial_identities(self.host, self.server.config.auth))
        self.server.connection_made(self)

    def handshakeCompleted(self) -> None:
        """After the TLS handshake, add the identities from the client's verified certificate, if it sent one."""
        self.add_identities(client_identities(self.transport, self.server.config))

    def move_to(self, server: Host) -> None:
        """Reassign this new connection to `server`, the object that serves another cluster in the same proxy."""
        self.server.admission.leave(self)
        self.server = server
        auth = server.config.auth
        self.identities, self.is_logged_in = (), False
        self.is_serializable = server.config.client.reads == "serializable"
        self.add_identities(initial_identities(self.host, auth))
        self.add_identities(client_identities(self.transport, server.config))
        server.connection_made(self)

    def connectionLost(self, reason: Failure = Failure(ConnectionDone())) -> None:
        self.was_dropped = self.state is not ENDED
        self.server.stats.dropped_count += self.was_dropped and not self.is_own
        self.state = ENDED
        self.buffered = None
        self.out.clear()
        self.out_bytes = 0
        self._sender.release()
        self.server.unread.remove(self)
        self.server.connection_lost(self)

    @property
    def has_ended(self) -> bool:
        """Whether the connection is closed, or will close once its remaining output is sent."""
        return self.state is ENDED

    def finish(self) -> None:
        """Send the queued output, then close. Any further input is ignored."""
        if self.state is ENDED:
            return
        self.state = ENDED
        self.buffered = None
        if self.out:
            self._sender.send(data := b"".join(self.out))
            self.out.clear()
            self.out_bytes = 0
            if self._sender.blocked:
                self.server.unread.add(self, len(data))
        self._sender.finish()
        self.server.admission.linger(self, self.server.monotonic_ms())

    @property
    def is_closed(self) -> bool:
        return self not in self.server.admission

    @property
    def client_has_closed(self) -> bool:
        """Whether the next read would return EOF. This costs a system call, and does not detect a TLS close_notify."""
        return has_closed(self.transport)

    def close_when_answered(self) -> None:
        """Stop receiving, and close now if every complete request is answered. If not, the caller must call again."""
        if self.state is ENDED:
            return
        if self.state is OPEN and (self.pending or self.is_held or not self.is_reading):
            self._is_draining = True
            self._set_receiving(False)
            return
        self._is_draining = False
        self.finish()

    def abort(self) -> None:
        """Close the connection immediately, discarding unsent output."""
        self.state = ENDED
        self.transport.abortConnection()

    @property
    def owns_session(self) -> bool:
        """Whether this connection has a session that no other connection has taken over."""
        return self.live is not None and self.live.connection is self

    def forbid_writes(self) -> None:
        self.writes = NO_WRITES

    def route_sync(self, through_log: bool) -> None:
        """Set whether a sync goes through the log. In a live migration it must, to wait for ZooKeeper's writes."""
        if self.writes:
            self.writes = _with_sync(self.writes, through_log)

    def why_refused(self) -> str:
        """Return why the members' client ports would not admit this connection, whatever login follows; or ""."""
        if self.is_own:
            return ""
        config = self.server.config
        endpoints = config.client.listen + config.client.tls_listen
        needed = requirements_at(config, endpoints, self.transport, at_client_port=True)
        return needed.why_not_connection(config.client.tls_offloaded or has_certificate(self.identities))

    def add_identities(self, gained: tuple[Identity, ...]) -> None:
        """Add newly authenticated identities. They belong to the connection, not the session, and are never removed."""
        self.identities, self.identities_record = with_identities(self.identities, gained)
        self.is_logged_in = self.is_logged_in or requirements(self.server.config).has_login(gained)
        if gained and self.live is not None:
            self.server.logged_in(self.live)

    # ---- input

    def dataReceived(self, data: bytes) -> None:
        self.server.serve_read([(self, data)])

    def reassemble(self, data: bytes) -> bytes:
        """Join `data` to the buffered input, and return the bytes to serve; empty if they are incomplete or on hold."""
        if self._skip_bytes:
            skipped_bytes = min(self._skip_bytes, len(data))
            self._skip_bytes -= skipped_bytes
            if self._skip_bytes:
                return b""
            self.buffered = None
            self.server.pipeline.oversized(self, self._skip_xid)
            return data[skipped_bytes:]
        if self.buffered is None:
            return data
        self.buffered += data
        return self.take_buffered() if len(self.buffered) >= self._need_bytes else b""

    def buffer(self, data: bytes, need_bytes: int = 0) -> None:
        """Replace the input buffer with `data`, to be parsed again once the buffer has grown to `need_bytes`."""
        self.buffered = bytearray(data)
        self._need_bytes = need_bytes

    @property
    def only_buffers(self) -> bool:
        """Whether serving is paused, so that new input is only buffered until `resume_reading`."""
        return not self.is_reading and not self._skip_bytes and self.state is OPEN

    @property
    def is_held(self) -> bool:
        """Whether the buffered requests wait for a read-index round, a tenant's rate limit or their turn in a queue."""
        return self.buffered is not None and self._need_bytes == UNTIL_CONFIRMED

    def skip(self, size_bytes: int, xid: int) -> None:
        """Discard the next `size_bytes` of input, which are the rest of the oversized request `xid`."""
        self.buffer(b"")
        self._skip_bytes = size_bytes
        self._skip_xid = xid

    def take_buffered(self) -> bytes:
        """Return the buffered input, and clear the buffer."""
        buffered = bytes(self.buffered or b"")
        self.buffered = None
        return buffered

    def serve_rest(self, data: bytes) -> None:
        """Serve `data`, which came behind requests that had to wait, or buffer it if blocked. Then resume reading."""
        if data and self.buffered is not None and self.is_held:  # held again, as after a skipped oversized frame
            self.buffered += data
        elif data and self.is_stalled() and not self._skip_bytes:  # bytes to be skipped are never buffered
            self.buffer(bytes(self.buffered or b"") + data)
            self.stop_reading()
        elif data:
            self.server.pipeline.serve([(self, data)], was_held=True)
        self.resume_reading()

    def is_stalled(self) -> bool:
        """Return whether reading from this client has to pause (backpressure)."""
        if self.state is OPENING or self._sender.blocked or self.waits_for_writes:
            return True
        if self.buffered is not None and self.is_held and not self.may_buffer_more:
            return True
        if not self.pending:
            return False  # without a write in flight, nothing would resume this connection
        return self.server.is_over_outstanding_limit(self)

    def stop_reading(self) -> None:
        """Stop serving this client's requests until `resume_reading`.

        New input normally stays in the socket. But if the pause is because the client reads its replies slowly, input
        is still received into a buffer, so that its pings keep the session alive.
        """
        if self.state is ENDED:
            return
        self.is_reading = False
        keeps_receiving = self._sender.blocked and not self._skip_bytes
        if keeps_receiving and self.buffered is None:
            self.buffer(b"")
        self._set_receiving(keeps_receiving and self.may_buffer_more)

    def buffer_while_paused(self, data: bytes) -> None:
        """Buffer input that arrives while serving is paused, and stop receiving once the buffer is full."""
        assert self.buffered is not None
        self.buffered += data
        self._set_receiving(self._sender.blocked and self.may_buffer_more)

    @property
    def may_buffer_more(self) -> bool:
        """Whether the buffer of unserved input is still within its size limit."""
        return len(self.buffered or b"") <= (
            MAX_QUEUED_BYTES if self.is_queued else self.server.pipeline.max_buffer_bytes
        )

    def _set_receiving(self, on: bool) -> None:
        self.server.note_paused(self, not on)
        if on and not self._is_draining:
            self.transport.resumeProducing()
        else:
            self.transport.pauseProducing()

    def resume_reading(self) -> None:
        """Resume a paused connection if the reason for the pause is gone. Buffered input is served first."""
        if self.is_reading or self.has_ended or not self.server.serving:
            return
        if self.is_stalled():
            self.stop_reading()  # the reason may have changed to one that requires receiving pings
            return
        if self.live is not None and self.live.closing:
            return  # its session is about to end
        self.is_reading = True
        if self.buffered and not self._skip_bytes and not self.is_held:  # held input is served on release
            self.server.pipeline.serve([(self, self.take_buffered())], was_held=True)
        if self.is_reading and not self.has_ended:
            self._set_receiving(True)

    def _on_writable(self) -> None:
        """Resume sending and serving, now that the socket has accepted all blocked output."""
        self.server.unread.remove(self)
        if self.state is ENDED:
            return
        self._reading_until_ms = self.server.monotonic_ms() + (self.live.timeout_ms if self.live else 0)
        if self.out:
            self.flush()
        self.server.pipeline.answer_waiting(self)
        self.server.flusher.flush_later(self)
        self.server.flusher.flush()
        self.resume_reading()

    # ---- output

    def flush(self) -> bool:
        """Send the queued output, and return whether the socket accepted all of it.

        The rest stays queued. A client that lets too much pile up is disconnected.
        """
        out = self.out
        sender = self._sender
        if sender.blocked:
            self._check_output_limit()  # only if already blocked, so the client has had a chance to read
            return False
        data = b""
        while self.out_bytes > OUTPUT_SLICE_BYTES and not sender.blocked:
            sender.send(data := self._take_slice())
        if out and not sender.blocked and self.state is not ENDED:
            data = b"".join(out)
            out.clear()
            self.out_bytes = 0
            sender.send(data)
        self._burst_bytes = self.out_bytes
        if not sender.blocked:
            return True
        # Of what stays in `out`, only replies count: events are shared between connections.
        self.server.unread.add(self, len(data) + min(self.out_bytes, self.waiting_bytes))
        return False

    @staticmethod
    def flush_small(connections: Iterable[ClientConnection]) -> None:
        """Send the queued output of many connections in one batch.

        Output that is large, or cannot go straight to the socket, is left for `flush`.
        """
        senders, outputs = [], []
        for connection in connections:
            sender = connection._sender
            if (
                0 < connection.out_bytes <= SMALL_OUTPUT_BYTES
                and type(sender) is DirectSender
                and not sender.blocked
                and connection.state is OPEN
            ):
                senders.append(sender)
                outputs.append(b"".join(connection.out))
                connection.out.clear()
                connection.out_bytes = 0
        DirectSender.send_each(senders, outputs)

    def _take_slice(self) -> bytes:
        count = size_bytes = 0
        for frame in self.out:
            count += 1
            size_bytes += len(frame)
            if size_bytes >= OUTPUT_SLICE_BYTES:
                break
        data = b"".join(self.out[:count])
        del self.out[:count]
        self.out_bytes -= size_bytes
        return data

    def forget_waiting_bytes(self) -> None:
        """Reset the size estimate of unanswered requests and their replies, once all are answered and sent."""
        if not self.pending and not self._sender.blocked:
            self.waiting_bytes = self.largest_write_bytes = 0

    @property
    def is_blocked(self) -> bool:
        """Whether sending is blocked because the client has not read earlier output."""
        return self._sender.blocked

    @property
    def send_position(self) -> object:
        """An opaque progress marker. While sending is blocked, it changes whenever the client reads."""
        return self._sender.position

    def put(self, frame: bytes) -> None:
        """Queue a frame for the next flush."""
        self.out.append(frame)
        self.out_bytes += len(frame)
        self.stats.packets_sent += 1
        self.server.stats.packets_sent += 1

    def notify(self, frame: bytes) -> None:
        """Queue a watch notification after the replies that are already queued."""
        if self.state is ENDED:
            return  # the connection only stays open until its last reply is read
        self.put(frame)
        self.was_notified = True
        if self._sender.blocked:
            self._check_output_limit()

    @staticmethod
    def notify_idle(watchers: Iterable[ClientConnection], frame: bytes) -> list[ClientConnection]:
        """Send a notification directly to the watchers with no queued output. Return the other watchers."""
        senders, others = [], []
        for watcher in watchers:
            sender = watcher._sender
            if type(sender) is DirectSender and not sender.blocked and not watcher.out and watcher.state is OPEN:
                watcher.stats.packets_sent += 1
                watcher.was_notified = True
                senders.append(sender)
            else:
                others.append(watcher)
        DirectSender.send_each(senders, [frame] * len(senders))
        return others

    def _check_output_limit(self) -> None:
        """Disconnect the client if more watch events are queued for it than `limits.queued_bytes_per_connection`.

        Up to `BURST_FACTOR` times that is tolerated if the excess came in one burst, or the client has read recently.
        """
        limit_bytes = self.server.limits.queued_bytes_per_connection
        queued_bytes = self.out_bytes - self.waiting_bytes
        if queued_bytes <= limit_bytes:
            return
        if queued_bytes > limit_bytes * BURST_FACTOR or (
            queued_bytes > limit_bytes + self._burst_bytes and self.server.monotonic_ms() > self._reading_until_ms
        ):
            size = f"{self.out_bytes} bytes are queued for it (limits.queued_bytes_per_connection)"
            self.server.cut_off(self, f"does not read: {size}", "queued_bytes_per_connection")

    def waiting(self) -> deque[Waiting]:
        """Return the queue of unanswered requests, creating it on first use."""
        if self.pending is None:
            self.pending = deque()
        return self.pending
