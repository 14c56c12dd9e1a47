"""Parses client requests, answers the reads and proposes the writes, keeping each session's order.

One pass handles a batch of input: reads are answered at once, and writes go to the log. A request that follows a write
of the same session is queued, with the function that will reply to it, until that write is applied. So each session's
requests take effect, and are answered, in the order sent. Requests that exceed the reactor iteration's time budget wait
in a "lane", one of the scheduler's queues.
"""

from __future__ import annotations

import struct
import time
from collections.abc import Hashable, Sequence
from functools import partial

from twisted.logger import Logger

from znoded.jute.errors import ErrorCode
from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import PING_XID, Op
from znoded.jute.primitives import INT, JuteError, encode_buffer
from znoded.net.log_level import threshold
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.server import debug_log
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.connection import NEW, OPEN, OPENING, OUTPUT_SLICE_BYTES, ClientConnection
from znoded.server.delivery.flusher import Flusher
from znoded.server.delivery.receipts import Receipts
from znoded.server.handshake import Handshake
from znoded.server.hooks import GRANTED_ONCE, HELD, REFUSED, Hooks
from znoded.server.limiter import Limiter
from znoded.server.replies import REPLY, REPLY_HEADER_BYTES, reply_frame
from znoded.server.requests.answers import CHILD_READS, PATH_READS, Answer, Answers
from znoded.server.requests.authenticator import Authenticator
from znoded.server.requests.queue import SMALL_LANE, RequestQueue
from znoded.server.requests.read_gate import HELD_BYTES_LIMIT, ReadGate
from znoded.server.requests.reply_order import Send, hang_up, reply_in_order, send_last
from znoded.server.requests.write_batch import REQUEST_HEADER_BYTES, WriteBatch
from znoded.server.sessions.last_clients import LastClients
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.live import LiveSession
from znoded.server.state import ServerState
from znoded.server.unread_output import UnreadOutput
from znoded.tree.commands import encode_command
from znoded.tree.cost import reply_bytes
from znoded.tree.reads import GET_DATA, read
from znoded.tree.znode import STAT_BYTES

log = Logger()

REQUEST = struct.Struct(">iii")  # frame length, xid, op: 12 bytes, which `serve` hard-codes
#: `REQUEST`, plus the path length if the record begins with a path. Unsigned, so that a null path fits no frame.
REQUEST_WITH_PATH = struct.Struct(">iiiI")
#: The size of a single-path read without its path: the header, the path length and the watch flag.
PATH_READ_BYTES = REQUEST_HEADER_BYTES + 5
PING = int(Op.PING)
SYNC = int(Op.SYNC)
#: A request up to this multiple of the frame limit is skipped and gets an error reply. A larger one closes the
#: connection, which Kazoo's own tests expect for 2 MiB at the default limit.
MAX_OVERSIZE_FACTOR = 2

#: Ops whose errors clients hide from the application, so an oversized one closes the connection instead.
ERRORS_IGNORED = ops_with(Trait.ERRORS_IGNORED)
LOGINS = ops_with(Trait.LOGIN)

#: All ops that change state: the writes, and reconfig, whose command the leader builds.
CHANGES = ops_with(Trait.WRITE | Trait.DECIDED)

#: Ops that wait at the read gate until the local state is confirmed current. `sync` waits even in serializable mode.
GATED = ops_with(Trait.GATED)
NOTHING: frozenset[int] = frozenset()
#: Ops that are rejected in read-only mode.
NOT_READ_ONLY = CHANGES | {SYNC}

WAITS_ALONE = ops_with(Trait.WAITS_ALONE)
#: Reads whose replies may be large. Their records begin with the path.
LARGE_READS = ops_with(Trait.LARGE)
#: The large reads whose replies are encoded entry by entry.
LISTS = LARGE_READS - {GET_DATA}
MAY_BE_LONG = WAITS_ALONE | LISTS
#: Ops that may be deferred while unread output is at its limit. Otherwise, `MAY_BE_LONG` applies.
MAY_WAIT = MAY_BE_LONG | LARGE_READS
#: A deferred connection with more input than this waits in the "bulk" lane instead of the "small" one.
BULK_BYTES = 2048
#: Roughly how many reads, of all connections, may be queued after writes and answered while a batch is applied.
MAX_QUEUED_READS = 20_000
#: The reply bytes that cost as much time as one small read: for an encoded list, and for copied data.
LIST_BYTES_PER_READ = 512
DATA_BYTES_PER_READ = 4096
#: After this many bytes of read replies, `serve` checks the clock and the connection's output again.
UNCHECKED_REPLY_BYTES = 16 * 1024
#: A read is "long" if it costs more than this many small reads.
LONG_COST = 16
#: A reactor iteration this far over its budget rejects lists that grew a lot while they were queued after a write.
MAX_OVERRUN_S = 0.25

#: A connection that needs flushing or pausing, the number of its reads that were answered at once, and whether those
#: were its only requests.
Served = tuple[ClientConnection, int, bool]

_unpack_request, _pack_reply = REQUEST_WITH_PATH.unpack_from, REPLY.pack


class Pipeline:
    """Parses the requests of ZooKeeper clients, answers reads and proposes writes, keeping each session's order."""

    def __init__(
        self,
        *,
        state: ServerState,
        availability: Availability,
        backend: Backend,
        reactor: Reactor,
        limiter: Limiter,
        leases: Leases,
        handshake: Handshake,
        clients: LastClients,
        hooks: Hooks,
    ) -> None:
        self._state = state
        self._availability = availability
        self._backend = backend
        self._limiter = limiter
        self._leases = leases
        self._handshake = handshake
        self._clients = clients
        self._authenticator = Authenticator(state, limiter)
        self.flusher = Flusher(state.tree, state.stats)
        self.unread = UnreadOutput(state, limiter, reactor)
        self.queue = RequestQueue(state, leases, self.unread, reactor)
        self._scheduler = self.queue.scheduler
        #: Holds reads until the leader has confirmed them; None at a standalone server.
        self.gate: ReadGate | None = None
        if not backend.standalone:
            self.gate = ReadGate(
                reactor, self.serve, backend.confirm_reads, leases.report_before_reads, state.config.batch_delays
            )
        self._tree = state.tree
        self._stats = state.stats
        self._load = state.load
        self._other_reads = 0  # the number of reads that `_answer` handled in this pass
        self._batch = WriteBatch(backend, limiter, state.limits)
        self.limit_frames(state.limits.frame_bytes)
        self._admit = hooks.admit
        self._is_guarded = hooks.router is not None
        self.receipts = Receipts(state, state.admission, availability, backend, reactor)
        answers = Answers(state, limiter, backend, self.receipts)
        self._read_and_watch = answers.read_and_watch
        self._senders = {
            op: self._sender_of(answer, None if op == PING else op) for op, answer in answers.by_op.items()
        }

    def limit_frames(self, frame_bytes: int) -> None:
        """Set the maximum size of a request frame."""
        self._frame_bytes = frame_bytes
        self.max_buffer_bytes = max(HELD_BYTES_LIMIT, 4 + frame_bytes)

    # ---- requests

    def serve(
        self,
        received: Sequence[tuple[ClientConnection, bytes]],
        confirmed: bool = False,
        held_s: float = 0.0,
        from_lane: Hashable = None,
        was_held: bool = False,
    ) -> None:
        """Parse and serve the input of each connection, then send all replies together.

        The other arguments are for input that was put aside earlier. Such input does not keep its session alive.
        `confirmed`: every command committed before the input arrived is applied here, so reads need not wait.
        `held_s`: how long the input has waited for the leader's confirmation and in scheduler queues.
        `from_lane`: the scheduler queue in which it waited because the server was busy.
        `was_held`: it waited for something else, such as a rate limit.
        """
        clock, tree, load, gate, batch = self._scheduler.clock, self._tree, self._load, self.gate, self._batch
        ends_s = clock() + self._scheduler.left_s
        started = time.monotonic()
        now_ms = int(started * 1000)
        self._leases.enforce()
        if started >= load.period_ends_s:
            load.end_period(started)
        sampled = load.plain_reads.gap  # the value of `answered` at which to sample the next read
        is_new = not (confirmed or was_held) and from_lane is None
        unreported, takes_writes, zxid = self._state.sessions.unreported, self._backend.writable, tree.zxid
        has_rules = tree.tenants is not None or self._is_guarded
        verdict, lane_op, lane_prefix, lane_bucket = GRANTED_ONCE
        gated = NOTHING if gate is None or confirmed else GATED
        to_flush: list[Served] = []
        for connection, data in received:
            try:
                if connection.buffered is not None or connection.state is not OPEN:
                    data = self._prepare_input(connection, data)
                if (live := connection.live) is not None and connection.state is OPEN:
                    was_silent = now_ms - live.contact_ms > live.timeout_ms >> 1
                    if is_new and (was_silent or connection.has_backlog):
                        self.queue.touch_if_active(connection, live, now_ms)
                    elif is_new:
                        live.contact_ms = now_ms
                        unreported.add(live.session_id)
                    if was_silent and data and self._holds_after_silence(connection, live, data, confirmed, held_s):
                        continue
                # Without the required login everything goes to `_answer`, which refuses it.
                out, is_logged_in, end = connection.out, connection.is_logged_in, len(data)
                position = requests = answered = made_bytes = 0
                lane_op, may_stall, is_late = None, False, clock() >= ends_s
                may_wait = MAY_WAIT if self.unread.is_full else MAY_BE_LONG
                while end - position >= 12:
                    try:
                        length, xid, op, path_bytes = _unpack_request(data, position)
                    except struct.error:  # nothing follows the header, as in a ping
                        length, xid, op, path_bytes = _unpack_request(data[position:] + bytes(4))
                    frame_end = position + 4 + length
                    if frame_end > end or not REQUEST_HEADER_BYTES <= length <= self._frame_bytes:
                        break
                    # An unconfirmed read goes to the read gate first; otherwise it would be queued twice.
                    if (is_late or op in may_wait or (connection.pending and op in GATED)) and (
                        op not in gated or (connection.is_serializable and op != SYNC)
                    ):
                        if connection.pending and self._waits_for_writes(connection, op, data, position, frame_end):
                            connection.waits_for_writes = True
                            break
                        if lane := self._lane_to_wait_in(connection, op, data, position, frame_end, is_late, from_lane):
                            self.queue.hold(self.serve, lane, connection, data[position:], confirmed, held_s)
                            position, may_stall = end, True
                            break
                    if has_rules and is_logged_in:
                        is_in_lane = op == lane_op and data.startswith(lane_prefix, position + 16, frame_end)
                        if is_in_lane and path_bytes >= len(lane_prefix) and lane_bucket.level >= 1:
                            lane_bucket.level -= 1
                            lane_bucket.served += 1
                        elif op not in gated or connection.is_serializable:  # gated reads are charged after the gate
                            admitted = self._admit(tree.tenants, connection, op, data, position, frame_end)
                            verdict, lane_op, lane_prefix, lane_bucket = admitted
                            if verdict == HELD:
                                position = end
                                break
                            if verdict == REFUSED:
                                position, requests, may_stall = frame_end, requests + 1, True
                                continue
                    if op in connection.writes and takes_writes and is_logged_in:
                        record, position, requests = data[position + 12 : frame_end], frame_end, requests + 1
                        if batch.add(connection, xid, op, record, started):
                            continue
                        may_stall = True
                        break
                    # Serializable clients skip the gate, except for a sync. A read-only client's sync is rejected.
                    if op in gated and not (connection.is_read_only if op == SYNC else connection.is_serializable):
                        assert gate is not None
                        gate.hold(connection, data[position:])
                        position = end
                        break
                    requests += 1
                    is_path_read = op in PATH_READS and length == PATH_READ_BYTES + path_bytes
                    if is_path_read and is_logged_in and not connection.pending:
                        flag_at = frame_end - 1
                        position, path = frame_end, data[position + 16 : flag_at]
                        if data[flag_at]:
                            error, body, stat = self._read_and_watch(connection, op, path, verdict)
                        else:
                            error, body, stat = read(tree, op, path, connection.identities, verdict)
                        if error and threshold.is_debug:
                            debug_log.refused(connection, xid, error, op, encode_buffer(path))
                        length = REPLY_HEADER_BYTES + len(body) + len(stat)
                        out.append(_pack_reply(length, xid, zxid, error))
                        out.append(body)
                        if stat:
                            out.append(stat)
                        answered += 1
                        if answered == sampled:
                            sampled += load.plain_read(connection, op, path)
                        made_bytes += 4 + length
                        if made_bytes < UNCHECKED_REPLY_BYTES:
                            continue
                        self._count_if_unread(connection, made_bytes)
                    else:
                        record, position, may_stall = data[position + 12 : frame_end], frame_end, True
                        self._answer(connection, xid, op, record)
                        is_logged_in = connection.is_logged_in
                    connection.out_bytes += made_bytes
                    made_bytes = 0
                    if connection.out_bytes > OUTPUT_SLICE_BYTES:
                        connection.flush()
                    if connection.state is not OPEN or connection.is_stalled():
                        break
                    is_late = clock() >= ends_s
                if requests:
                    sampled -= answered
                    connection.out_bytes += made_bytes
                    if xid >= 0 and frame_end == position and op not in LOGINS:
                        connection.last_op, connection.last_xid = op, xid
                    else:
                        _note_last_request(connection, data, requests)
                    connection.stats.packets_received += requests
                    self._stats.packets_received += requests
                if position != end:
                    self._buffer_rest(connection, data[position:])
                    may_stall = True
                if out or may_stall:
                    to_flush.append((connection, answered, answered == requests and not may_stall))
            except Exception:
                log.failure("internal error while serving a client; closing its connection")
                connection.abort()
        load.plain_reads.gap = sampled
        if batch.commands:
            batch.propose()
        if gate is not None:
            gate.start_round()
        if to_flush:
            self._flush_replies(to_flush, started, held_s)
        self._scheduler.spent(ends_s)

    def _holds_after_silence(
        self, connection: ClientConnection, live: LiveSession, data: bytes, confirmed: bool, held_s: float
    ) -> bool:
        """Hold a long-silent session's input until the leader confirms that the session is alive. Return True if held.

        After a silence of more than half its timeout, the session may already be expiring at the leader. If the
        leader's confirmation also took more than half the timeout, the input is held for another one.
        """
        if self.gate is None:
            return False
        if not confirmed or held_s * 2000 > live.timeout_ms:
            self.gate.hold(connection, data)
            connection.confirming_ms = live.late_ms
            return True
        live.contact_ms = max(live.contact_ms, connection.confirming_ms)
        return False

    def _count_if_unread(self, connection: ClientConnection, size_bytes: int) -> None:
        """If the socket is full, count reply bytes toward the limit on all unread output, not the connection's own."""
        if connection.is_blocked:
            connection.waiting_bytes += size_bytes
            self.unread.add(connection, size_bytes)

    def _waits_for_writes(self, connection: ClientConnection, op: int, data: bytes, start: int, end: int) -> bool:
        """Return True if the request in `data[start:end]` must not be parsed until its session's writes are answered.

        A read that is parsed after a write must be answered as soon as that write is applied, however busy the server
        is. To bound that work, a connection may queue only its share of `MAX_QUEUED_READS`, in proportion to its writes
        in flight. A large read counts as many reads, even if its reply is cached now: the cache may drop it.
        A read may also return a pending write's data. It waits if such replies could fill half the connection's limit.
        """
        if op in WAITS_ALONE:
            return True
        if op not in GATED or op in connection.writes:
            return False
        cost = 1
        if op in LARGE_READS:
            limit_bytes = self._state.limits.outstanding_bytes_per_connection
            if 2 * len(connection.pending or ()) * connection.largest_write_bytes > limit_bytes:
                return True
            cost = self._cost_of(connection, op, data[start + 12 : end])
        own_writes = connection.sequence - connection.answered_sequence or 1
        reads = len(connection.pending or ()) - own_writes + 1
        return reads * cost * (self._backend.outstanding + len(self._batch.commands)) > MAX_QUEUED_READS * own_writes

    def _lane_to_wait_in(
        self,
        connection: ClientConnection,
        op: int,
        data: bytes,
        start: int,
        end: int,
        is_late: bool,
        from_lane: Hashable,
    ) -> Hashable:
        """Return the scheduler queue in which the request in `data[start:end]` must wait, or None to serve it now.

        `is_late` means that this reactor iteration has used up its time budget. Even before that, an expensive request
        queues behind others with the same op. `from_lane` is the queue that `data` has just left, if any.
        """
        is_overloaded = is_late or self.unread.is_full
        if connection.is_own or not (is_overloaded or self._scheduler.is_waiting(op)):
            return None  # an internal connection's write is part of an HTTP request, which was already scheduled
        was_dequeued = from_lane is not None and not start
        cost: float = 1
        if op in LARGE_READS:
            record = data[start + 12 : end]
            cost = self._cost_of(connection, op, record)
            # A cached list skips the queue while there is time. Otherwise it must not fill the lane of small requests.
            if not is_overloaded:
                cost *= self._share_to_encode(op, record)
        if cost > LONG_COST or op in WAITS_ALONE:
            return None if was_dequeued and from_lane == op else op
        if was_dequeued or not is_late or (op == PING and not start and end == len(data)):
            return None  # queueing a lone ping would cost more than answering it
        return "bulk" if len(data) - start > BULK_BYTES else SMALL_LANE

    def _cost_of(self, connection: ClientConnection, op: int, record: bytes) -> int:
        """Estimate a read's CPU cost from the size of its reply, as a number of small reads. Ignores any caching."""
        bytes_per_read = LIST_BYTES_PER_READ if op in LISTS else DATA_BYTES_PER_READ
        return 1 + reply_bytes(self._tree, op, record, connection.session_id) // bytes_per_read

    def _share_to_encode(self, op: int, record: bytes) -> float:
        """Return the fraction of a read's reply that is slow to build: list items that have no cached encoding."""
        if op in CHILD_READS:
            return self._tree.child_lists.share_to_encode(record[INT.size : -1] or b"/")
        return op in LISTS

    def _prepare_input(self, connection: ClientConnection, data: bytes) -> bytes:
        """Join `data` to the buffered input, run the handshake if needed, and return the request bytes to serve now."""
        self._batch.propose()
        if connection.buffered is not None:
            if connection.is_queued:
                self.queue.note_input(connection)
            if connection.only_buffers:
                connection.buffer_while_paused(data)
                return b""
            data = connection.reassemble(data)
            if not data and not connection.may_buffer_more:
                connection.stop_reading()
        if connection.state is NEW and data:
            data = self._handshake.consume(connection, data)
        if connection.state is OPENING and data:
            connection.buffer(data)
            connection.stop_reading()
        return data if connection.state is OPEN else b""

    def _buffer_rest(self, connection: ClientConnection, rest: bytes) -> None:
        """Buffer the input left over after the served requests, or reject it if its frame length is out of range."""
        self._batch.propose()
        if connection.state is not OPEN:
            return
        if len(rest) < 4:
            connection.buffer(rest, 4)
            return
        (length,) = INT.unpack_from(rest)
        if REQUEST_HEADER_BYTES <= length <= self._frame_bytes:
            connection.buffer(rest, 4 + length)
        elif length < REQUEST_HEADER_BYTES:
            self._limiter.cut_off(connection, f"sent a frame of {length} bytes, which cannot hold a request header")
        else:
            self._skip_oversized(connection, rest, length)

    def _skip_oversized(self, connection: ClientConnection, rest: bytes, length: int) -> None:
        """Skip an oversized frame and reply with an error. Disconnect if it is huge, or its op cannot report errors."""
        why = f"sent a frame of {length} bytes, and limits.frame_bytes allows {self._frame_bytes}"
        if length > self._frame_bytes * MAX_OVERSIZE_FACTOR:
            self._limiter.cut_off(connection, why, "frame_bytes")
            return
        if len(rest) < REQUEST.size:
            connection.buffer(rest, REQUEST.size)
            return
        _, xid, op = REQUEST.unpack_from(rest)
        if op in ERRORS_IGNORED or not (op in CHANGES or op in self._senders or op == Op.SASL):
            self._limiter.cut_off(connection, why, "frame_bytes")
            return
        missing_bytes = 4 + length - len(rest)
        if missing_bytes > 0:
            connection.skip(missing_bytes, xid)
            return
        self.oversized(connection, xid)
        self.serve([(connection, rest[4 + length :])], was_held=True)

    def _flush_replies(self, served: list[Served], started: float, held_s: float) -> None:
        """Send the replies that `serve` produced, record their latency, and stop reading from backed-up clients."""
        latency_ms = (time.monotonic() - started) * 1000
        zxid = self._tree.zxid
        all_answered = 0
        for connection, answered, only_read in served:
            connection.last_zxid = zxid
            if answered:
                all_answered += answered
                connection.stats.answered(answered, latency_ms)
            try:
                has_sent = not connection.out or connection.flush()
                # After reads alone, only a full socket can stall a connection.
                if not (only_read and has_sent) and connection.is_stalled():
                    connection.stop_reading()
            except Exception:
                log.failure("internal error while replying to a client; closing its connection")
                connection.abort()
        if all_answered:
            self._stats.answered(all_answered, latency_ms)
        if reads := all_answered + self._other_reads:
            self._other_reads = 0
            self._stats.reads.observe(held_s + latency_ms / 1000, reads)

    def oversized(self, connection: ClientConnection, xid: int) -> None:
        """Reply with an error to an oversized request whose frame has been skipped completely."""
        connection.stats.packets_received += 1
        self._stats.packets_received += 1
        self._limiter.hit("frame_bytes", connection.host, "a request is refused")
        self.refuse(connection, xid, ErrorCode.BAD_ARGUMENTS)

    def _answer(self, connection: ClientConnection, xid: int, op: int, record: bytes) -> None:
        """Serve a request that the fast paths in `serve` do not: a login, a read that follows a write, and so on."""
        if op == PING and connection.is_logged_in and not connection.pending and connection.listener is None:
            connection.put(_pack_reply(REPLY_HEADER_BYTES, PING_XID, self._tree.zxid, 0))
            return
        if op not in PATH_READS:
            self._batch.propose()
        send = self._senders.get(op)
        if op in CHANGES and self._load.requests.is_due():
            self._load.request(connection, op, record)
        if not connection.is_logged_in and op not in LOGINS:
            self._authenticator.require_login(connection, xid)
        elif send is not None and not (op == SYNC and (connection.is_read_only or op in connection.writes)):
            self._other_reads += op in GATED and not connection.pending
            if op in LARGE_READS and (connection.pending or connection.is_blocked):
                answer_bytes = reply_bytes(self._tree, op, record, connection.session_id)
                connection.waiting_bytes += max(answer_bytes, connection.largest_write_bytes)
                if op in LISTS and connection.pending:
                    send = partial(self._send_queued_list, op, 2 * answer_bytes + LONG_COST * LIST_BYTES_PER_READ)
            reply_in_order(connection, PING_XID if op == PING else xid, send, record)
        elif op == Op.AUTH:
            self._authenticator.handle_auth(connection, xid, record)
        elif op == Op.SASL:
            self._authenticator.handle_sasl(connection, xid, record)
        elif op == Op.CLOSE_SESSION:
            self._close_session(connection, xid)
        elif op in NOT_READ_ONLY and connection.is_read_only:
            self.refuse(connection, xid, ErrorCode.NOT_READ_ONLY)
        elif op in CHANGES and not connection.owns_session:
            debug_log.client(connection, "write refused: the session has moved to another server")
            connection.abort()
        elif op == Op.RECONFIG and self._backend.writable:
            self._reconfig(connection, xid, record)
        elif op in CHANGES or op in connection.writes:  # the internal connection's `writes` include TXN
            self._decline_write(connection, xid)
        else:
            # An unknown op, or one that clients may not send (createSession, deleteContainer, a check outside a multi).
            reply_in_order(connection, xid, send_last, reply_frame(xid, -1, ErrorCode.UNIMPLEMENTED))

    def _send_queued_list(self, op: int, max_bytes: int, connection: ClientConnection, xid: int, record: bytes) -> None:
        """Reply to a listing request, such as getChildren, that was queued after a write.

        If the server is overloaded and the reply has outgrown `max_bytes`, disconnect the client instead. The read
        cannot be deferred, because it must not see its session's next write.
        """
        scheduler = self._scheduler
        if scheduler.left_s < -MAX_OVERRUN_S and reply_bytes(self._tree, op, record, connection.session_id) > max_bytes:
            self._limiter.cut_off(connection, "server overloaded by large lists that were pipelined behind writes")
            return
        ends_s = scheduler.clock() + scheduler.left_s
        self._senders[op](connection, xid, record)
        scheduler.spent(ends_s)

    def _sender_of(self, answer: Answer, op: int | None = None) -> Send:
        """Return a function that runs the handler `answer` and buffers its reply. With `op`, it samples load too."""
        load, sampler = self._load, self._load.requests

        def send(connection: ClientConnection, xid: int, record: bytes) -> None:
            if op is not None:
                sampler.gap -= 1  # `is_due` inlined, since this runs for every read queued after a write
                if sampler.gap <= 0:
                    load.request(connection, op, record)
            try:
                reply = answer(connection, record)
            except JuteError:
                reply = ErrorCode.MARSHALLING_ERROR, b""
            if reply[0] and threshold.is_debug:
                debug_log.refused(connection, xid, reply[0], op, record)
            body, stat = reply[1], reply[2] if len(reply) == 3 else b""
            body_bytes = len(body) + len(stat)
            connection.put(_pack_reply(REPLY_HEADER_BYTES + body_bytes, xid, self._tree.zxid, reply[0]))
            connection.out += body, stat  # not joined here: it may be large
            connection.out_bytes += body_bytes
            if body_bytes > STAT_BYTES and connection.is_blocked:
                self.unread.add(connection, body_bytes)

        return send

    def refuse(self, connection: ClientConnection, xid: int, error: ErrorCode) -> None:
        """Reply to a request with an error, after the replies to the connection's earlier requests."""
        reply_in_order(connection, xid, self._sender_of(lambda _connection, _record: (error, b"")), b"")

    def _decline_write(self, connection: ClientConnection, xid: int) -> None:
        """Reject a write that the log cannot accept: send an error for a storage fault, or disconnect at shutdown."""
        if self._availability.serving:
            # There is no error code for a full disk. Every client knows this one, and none disconnects on it.
            self.refuse(connection, xid, ErrorCode.SYSTEM_ERROR)
        else:
            # After a lost connection the client retries at another member. After an error it would not.
            reply_in_order(connection, xid, hang_up, b"")

    def answer_waiting(self, connection: ClientConnection, despite_block: bool = False) -> None:
        """Reply to a connection's pending requests, up to the next write that is not applied yet.

        A full socket postpones the rest, unless `despite_block` is set. Set it just before applying the session's next
        write: the reads that were sent before that write must not see it.
        """
        pending = connection.pending
        while pending and connection.state is OPEN:
            xid, send, record = pending[0]
            if send is None:
                break
            if connection.is_blocked and not despite_block:
                self.flusher.lagging[connection.session_id] = connection
                return
            pending.popleft()
            send(connection, xid, record)
            if connection.out_bytes > OUTPUT_SLICE_BYTES:
                connection.flush()
        self.flusher.lagging.pop(connection.session_id, None)

    def _reconfig(self, connection: ClientConnection, xid: int, record: bytes) -> None:
        """Propose a reconfig. The leader builds the final command, which depends on the members connected to it."""
        connection.waiting_bytes += len(record)
        self._backend.propose_change(_next_command(connection, xid, Op.RECONFIG, record))

    def _close_session(self, connection: ClientConnection, xid: int) -> None:
        if connection.is_read_only:
            reply_in_order(connection, xid, send_last, reply_frame(xid, self._tree.zxid, ErrorCode.OK))
            return
        live = connection.live
        if live is None or not connection.owns_session or not (self._backend.writable or self._backend.sessions_only):
            self._decline_write(connection, xid)
            return
        live.closing = True
        self._backend.propose_session(
            _next_command(connection, xid, Op.CLOSE_SESSION, self._clients.close_record(connection))
        )


def _next_command(connection: ClientConnection, xid: int, op: int, record: bytes) -> bytes:
    """Return the log command for a request that is not batched, and add the request to the pending queue."""
    connection.waiting().append((xid, None, time.monotonic()))
    connection.sequence += 1
    position = connection.session_id, connection.attach, connection.sequence
    return encode_command(wall_ms(), *position, op, connection.identities_record, record)


def _note_last_request(connection: ClientConnection, data: bytes, requests: int) -> None:
    """Set the op and xid that `cons` shows, from the first `requests` frames of `data`.

    As in ZooKeeper, a login changes neither, and a reserved xid such as a ping's leaves the last ordinary one.
    """
    position = 0
    for _ in range(requests):
        length, xid, op = REQUEST.unpack_from(data, position)
        position += 4 + length
        if op not in LOGINS:
            connection.last_op = op
            if xid >= 0:
                connection.last_xid = xid
