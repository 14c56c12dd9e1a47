"""A member without socket, disk or clock: the log commits when the test says so, clients talk in memory."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from twisted.internet.defer import Deferred, succeed
from twisted.internet.testing import MemoryReactorClock, StringTransport

from tests.jute.factory import i4, request, string
from tests.support.codec import NOTIFICATION_XID, Session, connect_request, connect_response_of, event_of, reply_of
from znoded.common.feature_level import CURRENT
from znoded.config import parse
from znoded.daemon.member import assemble_member
from znoded.jute.frames import FrameSplitter
from znoded.jute.ops import Op
from znoded.server import limiter
from znoded.server.connection import ClientConnection
from znoded.server.requests.read_gate import ReadGate
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.placement import Placement
from znoded.zab_raft.replica.bus import PeerBus
from znoded.zab_raft.replica.checkpoints.snapshot_transfer import SyncCounts
from znoded.zab_raft.replica.timings import Timings

OPEN_ACL = i4(1) + i4(31) + string(b"world") + string(b"anyone")
#: What is written in one go and fills a narrow socket.
SOCKET_BYTES = 200_000


class HandReplica:
    """A log that commits by hand."""

    mode = "standalone"
    stall = disk_fault = lost_files = unfit_cause = ""
    grade = fsync_ms = 0
    disk_slack_ms = backlog_bytes = backlog_limit_bytes = unstored_bytes = unstored_limit_bytes = 0
    has_backpressure = is_overloaded = False
    standalone = True
    leads = True
    pulses = 0
    membership = Membership()
    placement = Placement("", {})
    required_level = CURRENT
    digests = SimpleNamespace(index=0, value=0, mismatches=0, doubt="")

    def __init__(self, config: Any, reactor: Any) -> None:
        self.bus = PeerBus(lambda: 1, lambda kind: (), lambda *frame: None)
        self._reactor = reactor
        self.timings = Timings(reactor.seconds)
        self.sync_counts = SyncCounts()
        self.term = 1
        self.writable, self.sessions_only = True, False
        self._index = self.applied_count = 0
        self.collected: list[bytes] = []
        self._drained: list[tuple[int, Deferred[None]]] = []

    def start(self, application: Any) -> Deferred[None]:
        """There is nothing to recover; a standalone one begins its term."""
        self.application = application
        if not self.standalone:
            return succeed(None)
        self.propose(self.application.leader.lead(self.term))
        return self.drained()

    def confirm_reads(self, then: Callable[[bool], None], can_wait: bool = False) -> None:
        raise AssertionError("a standalone member does not wait for a read index")

    def keep_alive(self) -> None:
        self.pulses += 1

    def propose_ahead_of_reads(self, commands: list[bytes]) -> bool:
        return self.propose(commands)

    def stop(self) -> Deferred[None]:
        return succeed(None)

    def propose(self, commands: list[bytes]) -> bool:
        if self.writable:
            self.collected += commands
        return self.writable

    @property
    def applied_index(self) -> int:
        return self._index

    @property
    def last_index(self) -> int:
        return self._index + len(self.collected)

    @property
    def has_unapplied(self) -> bool:
        return self.outstanding > 0 or self.applied_index < self.last_index

    @property
    def outstanding(self) -> int:
        return len(self.collected)

    @property
    def outstanding_bytes(self) -> int:
        return sum(map(len, self.collected))

    def drained(self) -> Deferred[None]:
        drained: Deferred[None] = Deferred()
        self._drained.append((self.last_index, drained))
        self._tell_drained()
        return drained

    def _tell_drained(self) -> None:
        while self._drained and self._drained[0][0] <= self._index:
            self._drained.pop(0)[1].callback(None)

    def read_stored(self, table: bytes, key: bytes, part: slice) -> bytes | None:
        return None

    def propose_accepted(self, commands: list[bytes]) -> bool:
        self.collected += commands
        return True

    def propose_session(self, command: bytes) -> bool:
        if self.sessions_only:
            return self.propose_accepted([command])
        return self.propose([command])

    def propose_attach(self, command: bytes) -> bool:
        return self.propose_session(command)

    def propose_change(self, command: bytes) -> bool:
        return self.propose([command])

    def commit(self, count: int | None = None) -> None:
        """Commit what was proposed, or the first `count` of it."""
        commands = self.collected[:count]
        del self.collected[: len(commands)]
        first_index = self._index + 1
        self._index += len(commands)
        self.applied_count += len(commands)
        self.application.machine.apply_batch(first_index, commands)
        self._tell_drained()
        self._reactor.advance(0)


class Transport(StringTransport):
    """Remembers how it was closed, and can be too slow to read."""

    aborted = False

    def abortConnection(self) -> None:
        self.aborted = True
        self.loseConnection()

    def block(self) -> None:
        """The client stops reading."""
        assert self.producer is not None
        self.producer.pauseProducing()

    def unblock(self) -> None:
        """The client reads again."""
        assert self.producer is not None
        self.producer.resumeProducing()


class ServerHarness:
    """A member and its clients."""

    #: As on a fast, busy server, so that one commit takes a test's whole batch.
    has_full_window = True

    def __init__(self, **keys: Any) -> None:
        table = {
            "auth": {"super_digest": "super:D/InIHSb7yEEbrWz8b9l71RjZJU="},
            "words": {"allow": ["*"]},
        }
        config = parse(table, keys)
        min_writes = config.limits.outstanding if self.has_full_window else limiter.MIN_WINDOW_WRITES
        self.clock = MemoryReactorClock()
        with patch.object(limiter, "MIN_WINDOW_WRITES", min_writes):
            assembled = assemble_member(config, self.clock, HandReplica)  # type: ignore[arg-type]
        self.parts, self.member = assembled.server, assembled.server.front_end
        self.replica: HandReplica = self.member.backend  # type: ignore[assignment]
        assembled.start()
        self.replica.commit()

    def connect(self, host: str = "127.0.0.1") -> Client:
        """A connection that has said nothing yet."""
        return Client(self, host)

    def client(self, timeout_ms: int = 10_000) -> Client:
        """A connection with a new session."""
        client = self.connect()
        client.shake(timeout_ms=timeout_ms)
        self.replica.commit()
        client.established()
        return client

    def share_clock(self, monkeypatch: Any) -> None:
        """Make `time.monotonic`, which the pipeline reads, follow the member's `monotonic_ms`.

        It gives the middle of the millisecond: as a float, the start may round down into the one before.
        """
        monkeypatch.setattr("time.monotonic", lambda: (self.member.state.monotonic_ms() + 0.5) / 1000)


class Client:
    """One client connection, seen from the client."""

    def __init__(self, server: ServerHarness, host: str) -> None:
        self.server = server
        self.transport = Transport(peerAddress=None)
        self.transport.getPeer = lambda: Peer(host)  # type: ignore[method-assign]
        self.connection = ClientConnection(server.member.connections)
        self.connection.makeConnection(self.transport)
        self._splitter = FrameSplitter(1 << 30)
        self.session_id = 0
        self.password = bytes(16)

    def send(self, *frames: bytes) -> None:
        """The frames arrive in one segment."""
        self.connection.dataReceived(b"".join(frames))
        self.server.clock.advance(0)  # whoever stands in line has its turn

    def frames(self) -> list[bytes]:
        """The payloads that came since the last look."""
        data = self.transport.value()
        self.transport.clear()
        return self._splitter.feed(data)

    def shake(self, session_id: int = 0, password: bytes = bytes(16), timeout_ms: int = 10_000, zxid: int = 0) -> None:
        """Send the connect request."""
        self.send(connect_request(timeout_ms, Session(session_id, password, zxid)))

    def resume(self, session_id: int, password: bytes, timeout_ms: int = 10_000) -> None:
        """Take a session over, which the log has to decide."""
        self.shake(session_id, password, timeout_ms)
        self.server.replica.commit()

    def established(self) -> int:
        """Read the connect response: the timeout granted."""
        (payload,) = self.frames()
        timeout_ms, self.session_id, self.password = connect_response_of(payload)
        return timeout_ms

    def replies(self) -> list[tuple[int, int]]:
        """(xid, error) of each frame that came since the last look; notifications are (-1, event type)."""
        replies = map(reply_of, self.frames())
        return [(each.xid, event_of(each).type if each.xid == NOTIFICATION_XID else each.error) for each in replies]

    def drop(self) -> None:
        """The connection breaks."""
        self.connection.connectionLost()

    @property
    def is_closed(self) -> bool:
        """Whether the server closed the connection."""
        return bool(self.transport.disconnecting)


class Peer:
    """The address of a client."""

    def __init__(self, host: str) -> None:
        self.host = host
        self.port = 50_000


def create(xid: int, path: bytes, data: bytes = b"", flags: int = 0) -> bytes:
    """A create request with the open ACL."""
    return request(xid, Op.CREATE, string(path), string(data), OPEN_ACL, i4(flags))


def set_data(xid: int, path: bytes, data: bytes = b"x") -> bytes:
    """A setData request for any version."""
    return request(xid, Op.SET_DATA, string(path), string(data), i4(-1))


def get_data(xid: int, path: bytes, watch: bool = False) -> bytes:
    """A getData request."""
    return request(xid, Op.GET_DATA, string(path), bytes([watch]))


def get_children(xid: int, path: bytes, watch: bool = False) -> bytes:
    """A getChildren request."""
    return request(xid, Op.GET_CHILDREN, string(path), bytes([watch]))


def exists(xid: int, path: bytes, watch: bool = False) -> bytes:
    """An exists request."""
    return request(xid, Op.EXISTS, string(path), bytes([watch]))


def ping() -> bytes:
    """A ping."""
    return request(-2, Op.PING)


def close(xid: int) -> bytes:
    """A closeSession request."""
    return request(xid, Op.CLOSE_SESSION)


class GatedHarness(ServerHarness):
    """A member whose reads wait until the test confirms them."""

    def __init__(self, **keys: Any) -> None:
        super().__init__(**keys)
        self.rounds: list[Callable[[bool], None]] = []
        self.member.handshake._confirm_reads = self.rounds.append
        self.member.gate = self.member.pipeline.gate = ReadGate(
            self.clock,
            self.member.pipeline.serve,
            self.rounds.append,
            lambda: None,
            self.member.config.batch_delays,
        )

    def confirm(self) -> None:
        """All that has been asked so far."""
        rounds, self.rounds[:] = list(self.rounds), []
        for answer in rounds:
            answer(True)


def auth(scheme: bytes, secret: bytes) -> bytes:
    return request(-4, Op.AUTH, i4(0), string(scheme), string(secret))


def narrow(client: Client) -> None:
    """From now on each large piece of answers fills the socket."""
    write = client.transport.write

    def write_and_block(data: bytes) -> None:
        write(data)
        if len(data) > SOCKET_BYTES:
            client.transport.block()

    client.transport.write = write_and_block  # type: ignore[method-assign]
