"""Handles the first bytes of a connection: a four-letter word, or the request that opens or resumes a session.

A connection owns its session through a token called an "attach", which grows with each reconnect. The token holds the
member's number and the process's random id (its "mark"). See docs/internals/protocol.md, sections 1.4 to 1.7.
"""

from __future__ import annotations

import hmac
import secrets
from collections.abc import Callable
from functools import partial

from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.primitives import INT, JuteError, Reader
from znoded.jute.records import ConnectRequest
from znoded.net.log_level import threshold
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.net.reactor.scheduler import scheduler_of
from znoded.net.wrong_protocol import Spoken, wrong_protocol
from znoded.server import debug_log
from znoded.server.availability import Availability
from znoded.server.backend import Backend, OpenSession
from znoded.server.cluster_probe import probe_response
from znoded.server.connection import NEW, OPEN, OPENING, ClientConnection
from znoded.server.hooks import Hooks
from znoded.server.limiter import Limiter
from znoded.server.replies import connect_frame
from znoded.server.sessions.last_clients import LastClients
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.live import LiveSession
from znoded.server.sessions.new_sessions import NewSessions
from znoded.server.sessions.resumes import Resumes
from znoded.server.state import ServerState
from znoded.status.four_letter_words import Words
from znoded.tree.proposals import attach_session
from znoded.tree.sessions import (
    AT_A_PROXY,
    MARK_BITS,
    PASSWORD_BYTES,
    attach_mark,
    attach_member,
    intern_int,
    internal_attach,
    next_attach,
    password_unless_ended,
)

CONNECT_REQUEST_BYTES = 28  # without a password and the read-only byte
#: Real clients send under 50 bytes, and ZooKeeper accepts any frame. This bounds the memory of sessionless clients.
MAX_CONNECT_REQUEST_BYTES = 128 * 1024
#: The number of low bits in which the marks of a parent process and its workers differ.
SIBLING_BITS = 10


def new_mark() -> int:
    """Return a random id ("mark") for this process. A member number is not unique: all proxies share one."""
    return int.from_bytes(secrets.token_bytes(MARK_BITS // 8))


def sibling_mark(mark: int, count: int) -> int:
    """Derive the id of the `count`th worker from its parent's random id, `mark`. Only the low bits differ."""
    return mark ^ count % (1 << SIBLING_BITS)


def _why_no_connect_request(data: bytes, length: int) -> str:
    """Return why a connection's first frame, of this `length`, cannot be a connect request; empty if it can."""
    why = wrong_protocol(data, Spoken.CLIENT, "client.proxy_protocol_from")
    if why or CONNECT_REQUEST_BYTES <= length <= MAX_CONNECT_REQUEST_BYTES:
        return why
    sizes = f"{CONNECT_REQUEST_BYTES} to {MAX_CONNECT_REQUEST_BYTES}"
    return f"sent a first frame of {length} bytes, but a connect request has {sizes}"


def _refuse(connection: ClientConnection, session_id: int, why: str) -> None:
    """Close a connection without a response, so that the client retries at this or another server."""
    debug_log.client(connection, f"handshake refused: {why}", session_id)
    connection.abort()


class Handshake:
    """Handles the start of each client connection: opens or resumes its session, or answers a four-letter word."""

    def __init__(
        self,
        *,
        state: ServerState,
        availability: Availability,
        backend: Backend,
        reactor: Reactor,
        limiter: Limiter,
        leases: Leases,
        clients: LastClients,
        open_session: OpenSession,
        words: Words,
        hooks: Hooks,
        owner: tuple[int, int],
    ) -> None:
        """`owner` identifies this process in session ownership tokens: (its server's member number, a random id)."""
        self._state = state
        self._availability = availability
        self._backend = backend
        self._limiter = limiter
        self._leases = leases
        self._clients = clients
        self._open_session = open_session
        self._words = words
        self._router, self._migration = hooks.router, hooks.migration
        self._number, self._mark = owner
        self._first_attach, self._internal_attach = self._next_attach(0), internal_attach(*owner)
        self._confirm_reads = None if backend.standalone else backend.confirm_reads
        self._opening = state.opening
        self._scheduler = scheduler_of(reactor)
        self.resumes = Resumes(state, availability, leases, reactor)
        self.new_sessions = NewSessions(state, availability, limiter, reactor, self._open)
        self.request_count = 0
        self.zxid_ahead_count = 0
        self.revalidate_count = 0  # connect requests for an existing session
        #: At the leader: sessions that a client of another member or of a proxy asked to resume.
        self.remote_resume_count = 0

    def consume(self, connection: ClientConnection, data: bytes) -> bytes:
        """Handle a new connection's first frame, and return the rest of `data`. An incomplete frame is buffered."""
        if self._router is not None and self._router.hand_over(connection, data):
            return b""
        if len(data) < 4:
            connection.buffer(data, 4)
            return b""
        if why := connection.why_refused():
            self._limiter.cut_off(connection, f"refused: {why}")
            return b""
        word = data[:4]
        if self._words.is_word(word):
            self._count_packet(connection)
            connection.is_reading = False  # nothing more is read, as `stat` and `cons` show
            connection.state = OPENING
            if answer := self.answer_probe(data):
                self._answer_word(connection, answer)
            else:
                self._scheduler.run(partial(self._run_word, connection, data), word)
            connection.stop_reading()  # `nc` half-closes, and reading that EOF would cut off a slow reply
            return b""
        (length,) = INT.unpack(word)
        if why := _why_no_connect_request(data, length):
            self._limiter.cut_off(connection, why)
            return b""
        if len(data) < 4 + length:
            connection.buffer(data, 4 + length)
            return b""
        try:
            request = ConnectRequest.decode(Reader(data, 4, 4 + length))
        except JuteError as error:
            self._limiter.cut_off(connection, f"sent an invalid connect request: {error}")
            return b""
        self._count_packet(connection)
        self.request_count += 1
        self.revalidate_count += request.session_id != 0
        self._connect(connection, request)
        return data[4 + length :]

    def answer_probe(self, first_bytes: bytes) -> bytes:
        """Return a confirmation if `first_bytes` ask whether this port serves a cluster, and it does; else b""."""
        return probe_response(first_bytes, lambda: self._backend.cluster_id)

    def _run_word(self, connection: ClientConnection, data: bytes) -> None:
        if not connection.has_ended:
            self._words.ask(data[:4], data[4:], partial(self._answer_word, connection))

    def _answer_word(self, connection: ClientConnection, answer: bytes) -> None:
        if not connection.has_ended:
            if answer.startswith(b" is not executed", 4):
                debug_log.client(connection, f"four-letter word {answer[:4].decode()} refused (words.allow)")
            if answer:
                connection.put(answer)
            connection.close_when_answered()

    def _count_packet(self, connection: ClientConnection) -> None:
        """Count a received handshake packet in the statistics, since the pipeline does not see it."""
        connection.stats.packets_received += 1
        self._state.stats.packets_received += 1

    def _connect(self, connection: ClientConnection, request: ConnectRequest, is_confirmed: bool = False) -> None:
        """Handle a connect request: open a session, resume one, or reject the client.

        `is_confirmed` means that every command committed before the request arrived is applied here.
        """
        state = self._state
        if self._router is not None and not self._router.admits(connection):
            return
        availability = self._availability
        is_read_only = availability.is_read_only
        if availability.is_draining or (availability.rejects_clients and not (is_read_only and request.read_only)):
            _refuse(connection, request.session_id, "this server is draining or not serving")
            return
        live = self._session_of(request) if request.session_id and not is_read_only else None
        if live is not None and live.session_id in state.tree.moves.ending:
            # Do not report the session as expired until it has ended and its ephemerals are gone.
            _refuse(connection, request.session_id, "its tenant has moved")
            return
        config = state.config
        max_ms = config.session_timeout_max_ms
        if live is not None:
            max_ms = max(max_ms, live.timeout_ms)  # a lock holder counts on it, and may never see this response
        timeout_ms = min(max(request.timeout_ms, config.session_timeout_min_ms), max_ms)
        can_attach = self._backend.writable or self._backend.sessions_only
        if live is not None and not self.resumes.admit(connection, live, timeout_ms, can_attach):
            _refuse(connection, request.session_id, "the session cannot be resumed here now")
            return
        if (availability.has_storm or len(self.new_sessions)) and connection.client_has_closed:
            connection.abort()  # it timed out in the listen backlog; serving it would make later ones time out too
            return
        is_behind = request.last_zxid_seen > state.zxid
        may_be_behind = is_behind or (request.session_id != 0 and request.session_id not in state.tree.sessions)
        confirm = self._migration.confirm if availability.follows else self._confirm_reads
        if may_be_behind and confirm is not None and not is_confirmed and not is_read_only:
            connection.state = OPENING
            self.resumes.confirm(confirm, partial(self._on_confirmed, connection, request))
            return
        connection.read_only_byte = request.read_only is not None
        is_current = (is_confirmed or confirm is None) and not is_read_only
        if is_behind and is_current and live is None and (self._router is not None or state.tree.moves.by_name):
            self._reject_as_expired(connection, request.session_id)  # its zxid may be another cell's
            return
        if is_behind:
            # The client must look for another member. ZooKeeper closes without an answer, too.
            self.zxid_ahead_count += 1
            seen = request.last_zxid_seen
            self._limiter.cut_off(
                connection, f"has seen zxid {seen:#x}, which is ahead of this member's {state.zxid:#x}"
            )
            return
        state.admission.stop_handshake_timeout(connection)
        if is_read_only:
            self._open_read_only(connection, request, timeout_ms)
        elif live is not None:
            self._resume(connection, live, timeout_ms)
        elif request.session_id:
            self._reject_as_expired(connection, request.session_id)
        else:
            self.new_sessions.request(connection, timeout_ms)

    def _session_of(self, request: ConnectRequest) -> LiveSession | None:
        """Return the session to resume, or None if it is unknown or the password is wrong.

        A wrong password must not disturb the session's current connection.
        """
        session = self._state.tree.sessions.get(request.session_id)
        if session is None or not hmac.compare_digest(session.password, request.password or b""):
            return None
        return self._state.sessions.get(request.session_id)

    def forget(self, connection: ClientConnection) -> None:
        """Remove a connection from the handshake queues, once it has its session or is closed."""
        self.resumes.forget(connection)
        self.new_sessions.forget(connection)

    def _on_confirmed(self, connection: ClientConnection, request: ConnectRequest, is_confirmed: bool) -> None:
        if connection.state is not OPENING:
            return
        connection.state = NEW
        if is_confirmed:
            self._connect(connection, request, is_confirmed)
        else:
            _refuse(connection, request.session_id, "the leader did not confirm that this server is current")

    def _open(self, connection: ClientConnection, timeout_ms: int) -> None:
        state = self._state
        if len(state.sessions) + len(self.new_sessions.proposed) >= state.limits.sessions:
            self._limiter.cut_off(
                connection, f"there are already {len(state.sessions)} sessions (limits.sessions)", "sessions"
            )
            return
        connection.state = OPENING
        attach = self._internal_attach if connection.is_own else self._first_attach
        if not self._open_session(attach, timeout_ms, partial(self._on_id_assigned, connection, attach, [])):
            _refuse(connection, 0, "this server takes no writes now")

    def _on_id_assigned(
        self, connection: ClientConnection, attach: int, earlier_ids: list[int], session_id: int
    ) -> None:
        """Note the id of the session that a connection waits for. If the id is 0, close the connection instead.

        A proxy gets another id when it changes its upstream server. That id replaces the one in `earlier_ids`.
        """
        if earlier_ids:
            self._opening.pop((earlier_ids.pop(), attach), None)
        if session_id:
            earlier_ids.append(session_id)
            self._opening[session_id, attach] = connection
        else:
            _refuse(connection, 0, "no session id was assigned")

    def open_unconnected(self, timeout_ms: int, assigned: Callable[[int], None]) -> bool:
        """Propose a session for an HTTP API client, and pass its id to `assigned`. Return False if not proposed."""
        return self._open_session(self._first_attach, timeout_ms, assigned)

    def _next_attach(self, attach: int) -> int:
        return next_attach(attach, self._number, self._mark)

    def _is_own(self, attach: int) -> bool:
        """Return whether `attach`, the token by which a connection owns a session, is from this server or its workers.

        The token holds a member number and a random process id. The id tells proxies apart, as they share one number.
        """
        is_sibling = (attach_mark(attach) ^ self._mark) >> SIBLING_BITS == 0
        return attach_member(attach) == self._number and (self._number != AT_A_PROXY or is_sibling)

    def session_created(self, session_id: int, attach: int, error: int) -> None:
        """Handle an applied createSession: track the session, and complete the handshake if its client waits here.

        `attach` identifies the client's connection. An error means a duplicate command or a reused id, and the client
        retries. A member can reuse an id if its clock was set back while its tree lacked the last sessions it opened.
        """
        state = self._state
        if error:
            if connection := self._opening.pop((session_id, attach), None):
                _refuse(connection, session_id, "the session id was used before")
            return
        session = state.tree.sessions[session_id]
        live = state.sessions.add(session_id, session.timeout_ms, intern_int(state.monotonic_ms()), session.attach)
        state.sessions.expect_reports([live], live.contact_ms)
        self._complete(live, session.password, "opened")

    def _resume(self, connection: ClientConnection, live: LiveSession, timeout_ms: int) -> None:
        session = self._state.tree.sessions[live.session_id]
        # Requests from the session's old connection take effect before any from this one, or never.
        live.proposed_attach = attach = self._next_attach(max(session.attach, live.proposed_attach))
        if not self._backend.propose_attach(attach_session(wall_ms(), session.id, attach, timeout_ms)):
            _refuse(connection, session.id, "this server takes no writes now")
            return
        connection.state = OPENING
        self._opening[session.id, attach] = connection

    def session_attached(self, session_id: int, attach: int, error: int) -> None:
        """Handle an applied command that moves a session to a new connection, which the token `attach` identifies.

        Every server calls this. The one that has the new connection completes its handshake, or rejects it on an error.
        """
        state = self._state
        self.resumes.attached(session_id)
        self.remote_resume_count += self._backend.leads and self._availability.serving and not self._is_own(attach)
        live = state.sessions.get(session_id)
        if error or live is None:
            connection = self._opening.pop((session_id, attach), None)
            if connection is not None and error == ErrorCode.SESSION_EXPIRED:
                self._reject_as_expired(connection, session_id)
                connection.server.flusher.flush_later(connection)
            elif connection is not None:
                # A later reconnect won. This client retries if it still wants the session.
                _refuse(connection, session_id, "another connection has the session")
            return
        if live.former is not None:
            live.former.abort()
        if live.connection is not None:
            self._detach(live, live.connection, attach)
        session = state.tree.sessions[session_id]
        live.attach = attach
        state.sessions.renew(live, session.timeout_ms, state.monotonic_ms())
        self._complete(live, session.password, "resumed")
        self._leases.orphans.add(live)  # if the client has given up on this attempt

    def _detach(self, live: LiveSession, connection: ClientConnection, attach: int) -> None:
        """Close a session's old connection, or limit it to reads, because a new one (`attach`) has taken the session.

        The old connection stays open if it has no pending requests and the new one is at another server, as in
        ZooKeeper. It then still keeps the session alive, because the client may not know of the takeover: an attempt to
        resume that it abandoned at a partitioned member can be committed later.
        """
        live.connection = None
        connection.forbid_writes()
        if self._is_own(attach) or connection.pending:
            connection.abort()
        else:
            live.former = connection

    def _reject_as_expired(self, connection: ClientConnection, session_id: int) -> None:
        """Respond with "session expired" and close, because the session has ended or the password is wrong."""
        debug_log.client(connection, "handshake refused: the session has ended, or the password is wrong", session_id)
        self._respond(connection, 0, 0, bytes(PASSWORD_BYTES))
        connection.finish()

    def _complete(self, live: LiveSession, password: bytes, how: str) -> None:
        """Send the connect response if the session's new connection is waiting here. `how` is a verb for the log."""
        connection = self._opening.pop((live.session_id, live.attach), None)
        if connection is None or connection.state is not OPENING:
            return
        if not self._leases.admit(connection, live):
            _refuse(connection, live.session_id, "this server has no lease for the session")
            return
        self.forget(connection)
        live.connection = connection
        connection.live = live
        self._clients.connected(live)
        connection.session_id = live.session_id
        connection.attach = live.attach
        connection.state = OPEN
        if threshold.is_debug:
            debug_log.client(connection, f"{how} with a timeout of {live.timeout_ms} ms")
            debug_log.logins(connection)
        self._respond(connection, live.timeout_ms, live.session_id, password)
        connection.server.flusher.flush_later(connection)

    def _open_read_only(self, connection: ClientConnection, request: ConnectRequest, timeout_ms: int) -> None:
        """Complete a handshake in read-only mode, from local state alone. A client with a session keeps it."""
        state = self._state
        if request.session_id and not state.tree.cell_secret:
            # No state has been applied here yet, so the password cannot be verified.
            _refuse(connection, request.session_id, "this server has no data yet")
            return
        password = password_unless_ended(state.tree, request.session_id) if request.session_id else None
        if password and hmac.compare_digest(password, request.password or b""):
            session_id = request.session_id
        elif request.session_id:
            self._reject_as_expired(connection, request.session_id)
            return
        else:
            session_id, password = state.next_session_id(), secrets.token_bytes(PASSWORD_BYTES)
        connection.session_id = session_id
        connection.is_read_only = True
        connection.forbid_writes()
        connection.is_serializable = True
        connection.state = OPEN
        debug_log.client(connection, "resumed read-only" if request.session_id else "opened read-only")
        self._respond(connection, timeout_ms, session_id, password)

    def _respond(self, connection: ClientConnection, timeout_ms: int, session_id: int, password: bytes) -> None:
        """Queue the connect response. An old client that sent no read-only byte must not get one."""
        connection.timeout_ms = timeout_ms
        connection.last_op, connection.last_xid, connection.last_zxid = Op.CREATE_SESSION, 0, self._state.zxid
        read_only = connection.is_read_only if connection.read_only_byte else None
        connection.put(connect_frame(timeout_ms, session_id, password, read_only))
