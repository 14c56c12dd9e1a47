"""One client connection: its life from accept to close, the bytes in, the frames out.

    NEW ── connect request ──> OPENING ── session ready ──> OPEN ── close, expiry, takeover ──> ENDED
     └── four-letter word ──────────────────────────────────────────────────────────────────────^

What a request means is the pipeline's affair. Here lie the framing of partial input and the back-pressure: a client
that does not read is not read from, and costs a bounded amount of memory.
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
from znoded.access.logins import has_required
from znoded.access.tls import certificate_identities
from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import Op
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

    #: A request that waits for its turn: its xid, who answers it, its record. A write that is in the log has no one to
    #: answer it yet, and the time it was received in place of a record.
    Waiting = tuple[int, Callable[["ClientConnection", int, bytes], None] | None, Any]

#: Input is parsed until this much output has been made; then it is sent before more is parsed.
OUTPUT_SLICE_BYTES = 256 * 1024
#: The most that a connection may have for `flush_small`, which holds the joined copies of all connections at once.
SMALL_OUTPUT_BYTES = 4096
#: A client that reads may fall this many times `limits.queued_bytes_per_connection` behind.
BURST_FACTOR = 16
#: A connection that waits for a later turn is read, for its pings, until it keeps this much. Thousands may wait.
QUEUED_BYTES = 16 * 1024
#: What is kept waits for the read gate, and no number of bytes ends that.
UNTIL_CONFIRMED = sys.maxsize

#: The ops whose commands are made of what the client sent.
WRITES = ops_with(Trait.WRITE)
NO_WRITES: frozenset[int] = frozenset()
_SYNC = frozenset((int(Op.SYNC),))

IPV6_GROUPS = struct.Struct(">8H")


@lru_cache(maxsize=4096)
def shown_address(host: str) -> str:
    """The address of a client as ZooKeeper shows it: of IPv6 all eight groups, as Java writes them.

    A client that comes by IPv4 to a socket for both is shown as such: ACLs name it so.
    """
    if "." in host:  # others that begin so stand for an IPv4 host in another way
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
    """Where a connection is in its life."""

    NEW = 0
    OPENING = 1
    OPEN = 2
    ENDED = 3


# The members under names of their own: to look one up in an enumeration takes longer than the rest of a check.
NEW, OPENING, OPEN, ENDED = State


#: What connections have received at one time.
Received = Sequence[tuple["ClientConnection", bytes]]


class RequestHandler(typing.Protocol):
    """What a connection uses of the pipeline."""

    kept_bytes_limit: int

    def serve(self, received: Received, *, turn: Hashable = None, was_kept: bool = False) -> None: ...

    def oversized(self, connection: ClientConnection, xid: int) -> None: ...

    def refuse(self, connection: ClientConnection, xid: int, error: ErrorCode) -> None: ...

    def answer_waiting(self, connection: ClientConnection) -> None: ...


class UnreadAccount(typing.Protocol):
    """What a connection uses of `UnreadOutput`."""

    def add(self, connection: ClientConnection, size_bytes: int) -> None: ...

    def remove(self, connection: ClientConnection) -> None: ...


class Host(typing.Protocol):
    """What a connection uses of the server that accepted it."""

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

    def connection_lost(self, connection: ClientConnection) -> None: ...

    def cut_off(self, connection: ClientConnection, why: str, limit: str = "") -> None: ...


@implementer(IHandshakeListener)
class ClientConnection(Protocol):
    """A client's connection. The watch table and the session tracker hold it as the watcher and the session's owner."""

    __slots__ = (
        "prepaid", "prepaid_at",
        "_burst_bytes", "_need_bytes", "_reading_until_ms", "_sender", "_skip_bytes", "_skip_xid", "accepted_ms",
        "answered_sequence", "attach", "host", "identities", "identities_record", "is_queued", "is_read_only",
        "is_reading", "is_serializable", "kept", "largest_write_bytes", "last_op", "last_received", "last_xid",
        "last_zxid", "listener", "live", "server", "out", "out_bytes", "pending", "port", "read_only_byte", "sasl",
        "sequence", "session_id", "state", "stats", "touched", "waiting_bytes", "waits_for_writes", "writes",
        "writes_answered", "is_logged_in", "_is_draining", "tenant", "confirming_ms", "has_backlog", "was_notified",
    )  # fmt: skip
    #: Whether it is the member's own, and no limit of those who connect counts for it.
    is_own = False

    def __init__(self, server: Host) -> None:
        self.server = server
        self.state: State = NEW
        self.session_id = 0
        self.live: LiveSession | None = None
        self.attach = 0
        self.sequence = 0  # of its last write
        self.answered_sequence = 0  # of the last one that was answered
        self.identities: tuple[Identity, ...] = ()
        self.identities_record = b""
        #: Whether it has the identity that `auth.require` demands, if any.
        self.is_logged_in = self.is_own or not server.config.auth.require
        #: At a proxy with several cells, the tenant that it was routed by.
        self.tenant = b""
        self.read_only_byte = False
        #: Reads are answered with what is known here, without asking if that is the newest.
        self.is_serializable = server.config.client.reads == "serializable"
        #: Served by a member that is cut off.
        self.is_read_only = False
        #: The writes that may go to the log.
        self.writes = WRITES
        self.sasl: Any = None
        #: Requests received and not answered yet, oldest first. None until there was one, to keep idle sessions small.
        self.pending: deque[Waiting] | None = None
        #: The size of their records, or of what will be the answer; with those answered since all was taken.
        self.waiting_bytes = 0
        self.largest_write_bytes = 0  # of those: a read behind them may find it
        self.waits_for_writes = False  # a request that takes long comes when its writes are answered
        #: Tokens that it has waited for and not used yet, and the bucket of a tenant's rate that they are from.
        self.prepaid = 0
        self.prepaid_at: object = None
        self.is_queued = False  # what it keeps waits for a later reactor turn
        #: Frames to send at the next flush.
        self.out: list[bytes] = []
        self.out_bytes = 0
        self._burst_bytes = 0  # what was left in `out` when the socket filled up
        self._reading_until_ms = 0  # until then it counts as a client that reads
        #: Set once it has a persistent watch.
        self.listener: Listener | None = None
        self.was_notified = False  # of a watch event, since the last ping that its listener saw
        self.touched = False  # in the delivery's list of connections to flush
        #: Received and not served yet; None if there is nothing, and nothing to skip.
        self.kept: bytearray | None = None
        self._need_bytes = 0  # how much that must be before it is worth another look
        self._skip_bytes = 0  # what is left of an oversized frame
        self._skip_xid = 0
        self.has_backlog = False  # what is read from its socket may have arrived long ago
        self.confirming_ms = 0  # the session's `late_ms` when it went to the read gate
        self.is_reading = True
        self._is_draining = False
        self.stats = RequestStats()
        self.last_op = 0
        self.last_xid = -1
        self.last_zxid = 0  # applied when it was answered last
        self.last_received = 0.0  # when the write answered last was received
        self.writes_answered = 0  # since the last flush

    # ---- life

    def connectionMade(self) -> None:
        transport: Any = self.transport
        peer = transport.getPeer()
        self.host: str = shown_address(getattr(peer, "host", "127.0.0.1"))
        self.port: int = getattr(peer, "port", 0)
        self._sender: Sender = sender_for(transport, self._resume)
        self.accepted_ms = self.server.monotonic_ms()
        self.add_identities(initial_identities(self.host, self.server.config.auth))
        self.server.connection_made(self)

    def handshakeCompleted(self) -> None:
        """TLS is up: a certificate the client showed and the context accepted names it."""
        self.add_identities(certificate_identities(self.transport, self.server.config.auth))

    def move_to(self, server: Host) -> None:
        """Before its first request: go to another front end of the process, and have that one's settings."""
        self.server.admission.leave(self)
        self.server = server
        auth = server.config.auth
        self.identities, self.is_logged_in = (), not auth.require
        self.is_serializable = server.config.client.reads == "serializable"
        self.add_identities(initial_identities(self.host, auth))
        self.add_identities(certificate_identities(self.transport, auth))
        server.connection_made(self)

    def connectionLost(self, reason: Failure = Failure(ConnectionDone())) -> None:
        self.server.stats.dropped_count += self.state is not ENDED and not self.is_own
        self.state = ENDED
        self.kept = None
        self.out.clear()
        self.out_bytes = 0
        self._sender.let_go()
        self.server.unread.remove(self)
        self.server.connection_lost(self)

    @property
    def has_ended(self) -> bool:
        """Whether the connection is closed, or about to be once what was written has left."""
        return self.state is ENDED

    def finish(self) -> None:
        """Send what is waiting, then close. Nothing received from now on is looked at."""
        if self.state is ENDED:
            return
        self.state = ENDED
        self.kept = None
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
        """Whether its socket is closed."""
        return self not in self.server.admission

    @property
    def client_has_closed(self) -> bool:
        """Whether the client's close is the next thing to read. It costs a system call, and misses a close_notify."""
        return getattr(self.transport, "peer_has_closed", False)

    def close_when_answered(self) -> None:
        """For a drain: receive nothing more, and close if all whole requests that were received are answered."""
        if self.state is ENDED:
            return
        if self.state is OPEN and (self.pending or self.waits_at_gate or not self.is_reading):
            self._is_draining = True
            self._receive(False)
            return
        self._is_draining = False
        self.finish()

    def abort(self) -> None:
        """Close at once and without a word."""
        self.state = ENDED
        transport: Any = self.transport
        transport.abortConnection()

    @property
    def owns_session(self) -> bool:
        """Whether its session is its own, and was not taken over by another connection."""
        return self.live is not None and self.live.connection is self

    def forbid_writes(self) -> None:
        """From now on it may read only."""
        self.writes = NO_WRITES

    def route_sync(self, through_log: bool) -> None:
        """While ZooKeeper orders the writes, a sync takes the way of a write, so that it waits for ZooKeeper's too."""
        if self.writes:
            self.writes = _with_sync(self.writes, through_log)

    def add_identities(self, gained: tuple[Identity, ...]) -> None:
        """The client showed who else it is. Identities belong to the connection and are never taken away."""
        self.identities, self.identities_record = with_identities(self.identities, gained)
        self.is_logged_in = self.is_logged_in or has_required(gained, self.server.config.auth)

    # ---- in

    def dataReceived(self, data: bytes) -> None:
        self.server.serve_read([(self, data)])

    def joined(self, data: bytes) -> bytes:
        """What can be served of `data` and of what is kept from before it; nothing, if more has to come first."""
        if self._skip_bytes:
            skipped_bytes = min(self._skip_bytes, len(data))
            self._skip_bytes -= skipped_bytes
            if self._skip_bytes:
                return b""
            self.kept = None
            self.server.pipeline.oversized(self, self._skip_xid)
            return data[skipped_bytes:]
        if self.kept is None:
            return data
        self.kept += data
        return self.take_kept() if len(self.kept) >= self._need_bytes else b""

    def keep(self, data: bytes, need_bytes: int = 0) -> None:
        """Keep what cannot be served yet, and look at it again when there are `need_bytes`."""
        self.kept = bytearray(data)
        self._need_bytes = need_bytes

    @property
    def only_hears(self) -> bool:
        """Whether what comes is kept until the connection goes on."""
        return not self.is_reading and not self._skip_bytes and self.state is OPEN

    @property
    def waits_at_gate(self) -> bool:
        """Whether what is kept is whole requests, which the read gate, a tenant's rate or the queue holds."""
        return self.kept is not None and self._need_bytes == UNTIL_CONFIRMED

    def skip(self, size_bytes: int, xid: int) -> None:
        """Look at nothing of the next `size_bytes`, which end the request `xid`."""
        self.keep(b"")
        self._skip_bytes = size_bytes
        self._skip_xid = xid

    def take_kept(self) -> bytes:
        """What is kept, which it is no more."""
        kept = bytes(self.kept or b"")
        self.kept = None
        return kept

    def serve_behind(self, data: bytes) -> None:
        """Serve this, which came behind what was served just now, and read on."""
        if data and self.kept is not None and self.waits_at_gate:  # where an oversized frame was skipped to
            self.kept += data
        elif data and self.is_stalled() and not self._skip_bytes:  # of what is skipped, nothing is kept
            self.keep(bytes(self.kept or b"") + data)
            self.stop_reading()
        elif data:
            self.server.pipeline.serve([(self, data)], was_kept=True)
        self.go_on()

    def is_stalled(self) -> bool:
        """Whether nothing more may be read from this client for now."""
        if self.state is OPENING or self._sender.blocked or self.waits_for_writes:
            return True
        if self.kept is not None and self.waits_at_gate and not self.may_keep_more:
            return True
        if not self.pending:
            return False  # without a write of its own under way nothing would tell it to go on
        return self.server.is_over_outstanding_limit(self)

    def stop_reading(self) -> None:
        """Serve nothing more of what the client sends until `go_on`.

        It stays in the network, but for that of a client that is slow to take what it asked for: a ping may be in it.
        """
        if self.state is ENDED:
            return
        self.is_reading = False
        hears_on = self._sender.blocked and not self._skip_bytes
        if hears_on and self.kept is None:
            self.keep(b"")
        self._receive(hears_on and self.may_keep_more)

    def hear(self, data: bytes) -> None:
        """Keep what came while nothing is served, as long as it is not too much."""
        assert self.kept is not None
        self.kept += data
        self._receive(self._sender.blocked and self.may_keep_more)

    @property
    def may_keep_more(self) -> bool:
        """Whether it may be read while nothing of it is served."""
        return len(self.kept or b"") <= (QUEUED_BYTES if self.is_queued else self.server.pipeline.kept_bytes_limit)

    def _receive(self, on: bool) -> None:
        transport: Any = self.transport
        self.server.note_paused(self, not on)
        if on and not self._is_draining:
            transport.resumeProducing()
        else:
            transport.pauseProducing()

    def go_on(self) -> None:
        """Read on, if the reason for the pause is gone: first what was received before it."""
        if self.is_reading or self.has_ended or not self.server.serving:
            return
        if self.is_stalled():
            self.stop_reading()  # for another reason, perhaps, and it has to be heard now
            return
        if self.live is not None and self.live.closing:
            return  # its session is about to end
        self.is_reading = True
        if self.kept and not self._skip_bytes and not self.waits_at_gate:  # which serves what waits there
            self.server.pipeline.serve([(self, self.take_kept())], was_kept=True)
        if self.is_reading and not self.has_ended:
            self._receive(True)

    def _resume(self) -> None:
        """The peer has taken all that was queued."""
        self.server.unread.remove(self)
        if self.state is ENDED:
            return
        self._reading_until_ms = self.server.monotonic_ms() + (self.live.timeout_ms if self.live else 0)
        if self.out:
            self.flush()
        self.server.pipeline.answer_waiting(self)
        self.server.flusher.flush_later(self)
        self.server.flusher.flush()
        self.go_on()

    # ---- out

    def flush(self) -> bool:
        """Send the frames in `out`, a slice at a time: whether the peer has taken all.

        While it does not read, they stay, up to a limit.
        """
        out = self.out
        sender = self._sender
        if sender.blocked:
            self._check_output_limit()  # only of who has had a chance to read: not of what fills the socket just now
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
        """Send in one go what these have in `out`, where it is small and can go straight to the socket.

        The others are left for `flush`.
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
        """Nothing counts any more, if all was answered and taken."""
        if not self.pending and not self._sender.blocked:
            self.waiting_bytes = self.largest_write_bytes = 0

    @property
    def is_blocked(self) -> bool:
        """Whether the peer has not read what was sent before."""
        return self._sender.blocked

    @property
    def send_position(self) -> object:
        """While it is blocked, this changes when its client reads."""
        return self._sender.position

    def put(self, frame: bytes) -> None:
        """Queue a frame for the next flush."""
        self.out.append(frame)
        self.out_bytes += len(frame)
        self.stats.packets_sent += 1
        self.server.stats.packets_sent += 1

    def notify(self, frame: bytes) -> None:
        """Queue a watch notification behind what was answered so far."""
        if self.state is ENDED:
            return  # it lingers until the last answer is taken
        self.put(frame)
        self.was_notified = True
        if self._sender.blocked:
            self._check_output_limit()

    @staticmethod
    def notify_idle(watchers: Iterable[ClientConnection], frame: bytes) -> list[ClientConnection]:
        """Send a watch notification at once where nothing stands before it; the others are returned, for `notify`."""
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
        """Cut off a client that does not read while its output grows beyond the limit, and what it had asked for.

        A burst of events that came faster than anyone could read has more room, and so has a client that reads.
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
        """The queue of requests not answered yet, made when first needed."""
        if self.pending is None:
            self.pending = deque()
        return self.pending
