"""What becomes of committed commands: apply each to the tree, answer its client, tell the watchers.

Notifications of a change are queued before the reply of the write that caused it, and before any reply that could show
the new state; each connection touched by a batch is flushed once, at its end. Only the last notification of a batch
goes out before that, if it is for many watchers.
"""

from __future__ import annotations

import struct
import time
from collections.abc import Iterable, Iterator
from operator import attrgetter

from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.net.log_level import threshold
from znoded.net.reactor.interface import wall_ms
from znoded.server import debug_log
from znoded.server.availability import Availability
from znoded.server.connection import OPEN, ClientConnection
from znoded.server.delivery.auditor import Auditor
from znoded.server.delivery.notifications import Bundle, bundles, readers
from znoded.server.handshake import Handshake
from znoded.server.hooks import Hooks
from znoded.server.replies import NOTIFICATION, REPLY, REPLY_HEADER_BYTES, notification_frame, reply_frame
from znoded.server.requests.pipeline import Pipeline
from znoded.server.sessions.expiry_log import ExpiryLog
from znoded.server.state import ServerState
from znoded.tree.commands import ATTACH, EXPIRY_SEQUENCE, HEAD, TXN, Command
from znoded.tree.migration.apply import runs
from znoded.tree.tree import Applied

SESSION_MOVED = int(ErrorCode.SESSION_MOVED)
#: Where the op of a command begins: its first byte is 0xFF for the internal ones, which are negative.
OP_OFFSET = struct.calcsize(">qqqq")
#: Those of them that answer a connection's request.
ANSWERS = (int(Command.DECIDED_RECONFIG), TXN)
#: Of fewer watchers one may well be the writer, whose notification and reply are better sent together.
MANY_WATCHERS = 8
#: So many are in no cache of the processor. They are notified in the order in which they connected, which is about the
#: order of their objects and sockets in memory.
SORTED_WATCHERS = 4096
#: A create or delete has so many. More events of one command are queued in bundles.
FEW_EVENTS = 2


class Delivery:
    """Applies batches of commands for one front end."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        expiry_log: ExpiryLog,
        pipeline: Pipeline,
        handshake: Handshake,
        hooks: Hooks,
    ) -> None:
        self._state = state
        self._availability = availability
        self._expiry_log = expiry_log
        self._pipeline, self._flusher = pipeline, pipeline.flusher
        self._handshake = handshake
        self._observers, self._migration = hooks.observers, hooks.migration
        self._notified = 0  # watchers, in the batch that is being applied
        self.auditor: Auditor | None = None

    def follow_audit_settings(self) -> None:
        """Begin or end auditing, as the configuration says now. Raises OSError if the audit file cannot be opened."""
        is_enabled = self._state.config.audit.enabled
        self.auditor = (self.auditor or Auditor(self._state, self._availability)) if is_enabled else None

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        """Apply consecutive commands of the log, and send their results. All effects of a batch are ordered here."""
        for committed in self._observers.committed:
            committed(first_index, commands)
        tree, load = self._state.tree, self._state.load
        if (now_s := time.monotonic()) >= load.period_ends_s:
            load.end_period(now_s)
        last_zxid = tree.base + first_index + len(commands) - 1 if tree.migration is None else -1
        for run, applied in runs(tree, first_index, commands, self._migration):
            self._deliver(run, applied, last_zxid)
        for before_replies in self._observers.before_replies:
            before_replies()
        if self.auditor is not None:
            self.auditor.log.flush()
        self._flusher.flush()
        if self._notified:
            self._count_notifications(commands[0])
        for after_replies in self._observers.after_replies:
            after_replies(commands)

    def _deliver(self, commands: Iterable[bytes], applied: Iterator[Applied], last_zxid: int) -> None:
        """Carry out each command, and queue its notifications and its reply."""
        state = self._state
        tree = state.tree
        migration = tree.migration
        events = tree.events
        watchers = state.watches.watchers
        find = state.sessions.get
        answer_waiting = self._pipeline.answer_waiting
        to_flush = self._flusher.to_flush
        pack = REPLY.pack
        lagging = self._flusher.lagging
        auditor, is_debug = self.auditor, threshold.is_debug
        sampler = state.load.commands
        gap = sampler.gap
        for command in commands:
            if lagging:
                self._catch_up(command)
            session_id, attach, sequence, error, body = next(applied)
            gap -= 1
            if not gap:
                client = self._client_of(session_id, attach, error) if state.load.recording.slices else None
                state.load.command(command, client)
                gap = sampler.gap
            if auditor is not None:
                auditor.applied(command, error, body)
            if watchers:
                # Behind an internal command more may follow: a session that expired is closed without being told.
                self._notify(tree.zxid, tree.zxid == last_zxid and command[OP_OFFSET] != 0xFF)
            events.clear()
            if command[OP_OFFSET] == 0xFF and self._changed_session(command, session_id, attach, sequence, error):
                if tree.migration is not migration:
                    break  # one has begun, and the rest is applied by its rules
                continue
            live = find(session_id)
            if live is None or live.attach != attach:
                continue  # its connection is gone, and with it whoever waits for the answer
            connection = live.connection
            if connection is None or connection.state is not OPEN:
                continue
            if error == SESSION_MOVED:
                if sequence > connection.answered_sequence:
                    connection.abort()
                continue  # or a repetition: a command goes to the next leader again until it is applied here
            pending = connection.pending
            if not pending:
                continue
            # The oldest write of this connection was applied: answer it, and what waited for it.
            xid, _, connection.last_received = pending.popleft()
            if is_debug:
                debug_log.write_answered(connection, xid, command, error, body)
            length = REPLY_HEADER_BYTES + len(body)
            connection.out.append(pack(length, xid, tree.zxid, error) + body)
            connection.out_bytes += 4 + length
            connection.answered_sequence = sequence
            connection.writes_answered += 1
            if not connection.touched:
                connection.touched = True
                to_flush.append(connection)
            if pending and pending[0][1] is not None:
                try:
                    answer_waiting(connection)
                except Exception:
                    self._flusher.failed(connection)
        sampler.gap = gap

    def _client_of(self, session_id: int, attach: int, error: int) -> ClientConnection | None:
        """Who sent a command to this process, unless it is a repetition. The HTTP API counts its own clients."""
        live = self._state.sessions.get(session_id)
        if live is None or live.attach != attach or error == SESSION_MOVED:
            return None
        return None if live.connection is None or live.connection.is_own else live.connection

    def _count_notifications(self, first_command: bytes) -> None:
        """Their delay begins at the time in the command, so it includes replication and this member's lag."""
        count, self._notified = self._notified, 0
        if len(first_command) >= HEAD.size:
            delay_ms = max(0, wall_ms() - HEAD.unpack_from(first_command)[0])
            self._state.stats.watch_delays.observe(delay_ms / 1000, count)

    def _catch_up(self, command: bytes) -> None:
        """Answer the reads that its session sent before this command: they must not see what it does."""
        connection = self._flusher.lagging.get(HEAD.unpack_from(command)[1]) if len(command) >= HEAD.size else None
        if connection is None:
            return
        try:
            self._pipeline.answer_waiting(connection, despite_block=True)
        except Exception:
            self._flusher.failed(connection)

    def _notify(self, zxid: int, ends_batch: bool) -> None:
        """Queue the notifications of one change: one per event and watcher, if the watcher may read the node.

        No other follows the last one of a batch, to be sent with it: many watchers get that one at once.
        """
        state = self._state
        if len(state.tree.events) > FEW_EVENTS:
            for bundle in bundles(state.tree, state.watches, zxid):
                self._queue_bundle(bundle)
            return
        frame = b""
        told: list[ClientConnection] = []  # of `frame`, which is queued once it is known whether another follows
        for event_type, path, acl in state.tree.events:
            if watchers := state.watches.fire(event_type, path):
                state.tree.pulse()
                self._queue(frame, told)
                frame = notification_frame(zxid, event_type, path)
                told = watchers
                if acl is not None or state.tree.tenants is not None:
                    told = readers(state.tree, watchers, path, acl)
                if len(told) >= SORTED_WATCHERS:
                    told.sort(key=attrgetter("accepted_ms"))
                self._notified += len(told)
                if state.load.recording.slices:
                    state.load.events((path,), told)
        if ends_batch and len(told) >= MANY_WATCHERS:
            others = ClientConnection.notify_idle(told, frame)
            state.stats.packets_sent += len(told) - len(others)
            self._queue(frame, others)
        elif told:
            self._queue(frame, told)

    def _queue(self, frame: bytes, watchers: list[ClientConnection]) -> None:
        for watcher in watchers:
            watcher.notify(frame)
            if not watcher.touched:
                self._flusher.flush_later(watcher)

    def _queue_bundle(self, bundle: Bundle) -> None:
        """`notify` takes the last piece, counts it as one packet and checks the output limit."""
        *pieces, last = bundle.pieces
        size_bytes, packets = sum(map(len, pieces)), len(bundle.frames) - 1
        watchers = [watcher for watcher in bundle.watchers if not watcher.has_ended]
        for watcher in watchers:
            watcher.out += pieces
            watcher.out_bytes += size_bytes
            watcher.stats.packets_sent += packets
        self._state.stats.packets_sent += packets * len(watchers)
        self._notified += len(bundle.frames) * len(watchers)
        if self._state.load.recording.slices:
            self._state.load.events(bundle.frames, watchers, NOTIFICATION.size)
        self._queue(last, watchers)

    def _changed_session(self, command: bytes, session_id: int, attach: int, sequence: int, error: int) -> bool:
        """Whether this was about a session, and not about znodes."""
        op: int = HEAD.unpack_from(command)[4]
        if op == Op.CREATE_SESSION:
            self._handshake.session_created(session_id, attach, error)
        elif op == ATTACH:
            self._handshake.session_attached(session_id, attach, error)
        elif op == Op.CLOSE_SESSION and session_id in self._state.tree.sessions:
            # The decision to expire it was overtaken: somebody had come back for it.
            live = self._state.sessions.get(session_id)
            if live is not None and live.closing:
                self._state.sessions.reopen([live])
                for connection in (live.connection, live.former):
                    if connection is not None:
                        self._flusher.flush_later(connection)  # which reads on
        elif op == Op.CLOSE_SESSION:
            self._session_ended(session_id, attach, sequence, error)
        elif op not in ANSWERS:
            for observer in self._observers:
                observer.internal_applied(op, command, error)
        return op not in ANSWERS

    def _session_ended(self, session_id: int, attach: int, sequence: int, error: int) -> None:
        """Answer the client that closed its session; one whose session expired is closed mutely, as ZooKeeper does."""
        state = self._state
        live = state.sessions.remove(session_id)
        if live is not None and live.closing and sequence == EXPIRY_SEQUENCE:
            state.sessions.expired_count += 1
        # Not while the log is replayed.
        if live is not None and sequence == EXPIRY_SEQUENCE and self._availability.serving:
            self._expiry_log.expired(live, state.number)
        if live is not None and live.address:
            debug_log.session(session_id, live.address, "expired" if sequence == EXPIRY_SEQUENCE else "closed")
        if live is not None and live.former is not None:
            live.former.abort()
        if live is None or live.connection is None:
            return
        connection = live.connection
        if sequence == EXPIRY_SEQUENCE or connection.attach != attach:
            connection.abort()
        elif not connection.has_ended:
            if connection.pending:
                xid, _, _ = connection.pending.popleft()
                connection.put(reply_frame(xid, state.zxid, error))
            connection.finish()
