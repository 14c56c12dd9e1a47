"""Applies each batch of committed commands to the tree, replies to the clients and notifies the watchers.

A change's notifications are queued before the reply to the write that caused it, and before any reply that could show
the new state. Each affected connection is flushed once, at the end of the batch. As an optimization, the batch's last
notification is sent without queueing if it has many watchers.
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
from znoded.server.sessions.last_clients import LastClients
from znoded.server.state import ServerState
from znoded.tree.commands import ATTACH, EXPIRY_SEQUENCE, HEAD, TXN, Command
from znoded.tree.migration.apply import runs
from znoded.tree.proposals import ending_of_expiry
from znoded.tree.sessions import is_internal
from znoded.tree.tree import Applied

SESSION_MOVED = int(ErrorCode.SESSION_MOVED)
#: The offset of the op in a command. Internal ops are negative, so their first byte is 0xFF.
OP_OFFSET = struct.calcsize(">qqqq")
#: The internal ops that produce a reply to a client's request.
REPLYING_OPS = (int(Command.DECIDED_RECONFIG), TXN)
#: The threshold for notifying directly. With fewer watchers, one may well be the writer, whose notification and reply
#: are better sent together.
MANY_WATCHERS = 8
#: From this many watchers on, they are notified in the order in which they connected. They no longer fit in the CPU
#: cache, and that is roughly the order of their objects and sockets in memory.
SORTED_WATCHERS = 4096
#: The number of events of one create or delete. A command with more has its events queued in bundles.
FEW_EVENTS = 2


class Delivery:
    """Applies batches of committed commands to the tree, and sends their replies and watch events."""

    def __init__(
        self,
        *,
        state: ServerState,
        availability: Availability,
        expiry_log: ExpiryLog,
        clients: LastClients,
        pipeline: Pipeline,
        handshake: Handshake,
        hooks: Hooks,
    ) -> None:
        self._state = state
        self._availability = availability
        self._expiry_log, self._clients = expiry_log, clients
        self._pipeline, self._flusher = pipeline, pipeline.flusher
        self._handshake = handshake
        self._observers, self._migration = hooks.observers, hooks.migration
        self._notified = 0  # the number of notifications in the current batch
        self.auditor: Auditor | None = None

    def follow_audit_settings(self) -> None:
        """Turn auditing on or off to match the configuration. Raises OSError if the audit file cannot be opened."""
        is_enabled = self._state.config.audit.enabled
        self.auditor = (self.auditor or Auditor(self._state, self._availability)) if is_enabled else None

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        """Apply consecutive commands of the log, and send their results. All effects of a batch are ordered here."""
        for committed in self._observers.committed:
            committed(first_index, commands)
        tree, load = self._state.tree, self._state.load
        if (now_s := time.monotonic()) >= load.period_ends_s:
            load.end_period(now_s)
        apply = self._apply if tree.migration is None else self._apply_in_migration
        apply(first_index, commands)
        for before_replies in self._observers.before_replies:
            before_replies()
        if self.auditor is not None:
            self.auditor.log.flush()
        self._flusher.flush()
        if self._notified:
            self._count_notifications(commands[0])
        for after_replies in self._observers.after_replies:
            after_replies(commands)

    def _apply(self, first_index: int, commands: list[bytes]) -> None:
        tree, remaining, end_index = self._state.tree, iter(commands), first_index + len(commands)
        self._deliver(remaining, tree.apply_batch(first_index, commands), tree.base + end_index - 1)
        if tree.migration is not None:  # one of the commands began it
            self._migration.phase_changed()
            rest = list(remaining)
            self._apply_in_migration(end_index - len(rest), rest)

    def _apply_in_migration(self, first_index: int, commands: list[bytes]) -> None:
        """Take the place of `_apply` during a live migration, in which a command can have no result or several."""
        for run, applied in runs(self._state.tree, first_index, commands, self._migration):
            self._deliver(run, applied, -1)

    def _deliver(self, commands: Iterable[bytes], applied: Iterator[Applied], last_zxid: int) -> None:
        """Apply each command by advancing `applied`, and queue its notifications and its reply."""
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
                self._answer_earlier_reads(command)
            session_id, attach, sequence, error, body = next(applied)
            gap -= 1
            if not gap:
                client = self._client_of(session_id, attach, error) if state.load.recording.slices else None
                state.load.command(command, client)
                gap = sampler.gap
            if auditor is not None:
                auditor.applied(command, error, body)
            if watchers:
                # Never send early for an internal command: an expired session must be closed without its events.
                self._notify(tree.zxid, tree.zxid == last_zxid and command[OP_OFFSET] != 0xFF)
            events.clear()
            if command[OP_OFFSET] == 0xFF and self._handle_internal(command, session_id, attach, sequence, error):
                if tree.migration is not migration:
                    break  # a migration has begun, and its rules apply to the remaining commands
                continue
            live = find(session_id)
            if live is None or live.attach != attach:
                continue  # the connection that sent the command is gone
            connection = live.connection
            if connection is None or connection.state is not OPEN:
                continue
            if error == SESSION_MOVED:
                if sequence > connection.answered_sequence:
                    connection.abort()
                continue  # otherwise a duplicate: unapplied commands are resent to each new leader
            pending = connection.pending
            if not pending:
                continue
            # This connection's oldest write was applied: reply to it, and to the requests queued after it.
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
        """Return the local connection that sent a command, for the load statistics.

        Returns None for a duplicate or outdated command, and for one from the HTTP API, which has its own statistics.
        """
        live = self._state.sessions.get(session_id)
        if live is None or live.attach != attach or error == SESSION_MOVED:
            return None
        return None if live.connection is None or live.connection.is_own else live.connection

    def _count_notifications(self, first_command: bytes) -> None:
        """Record the delay of this batch's watch notifications in the metrics.

        The delay starts at the command's timestamp, so it includes replication and this member's lag.
        """
        count, self._notified = self._notified, 0
        if len(first_command) >= HEAD.size:
            delay_ms = max(0, wall_ms() - HEAD.unpack_from(first_command)[0])
            self._state.stats.watch_delays.observe(delay_ms / 1000, count)

    def _answer_earlier_reads(self, command: bytes) -> None:
        """Answer the queued reads that the command's session sent before it, since they must not see its effect."""
        connection = self._flusher.lagging.get(HEAD.unpack_from(command)[1]) if len(command) >= HEAD.size else None
        if connection is None:
            return
        try:
            self._pipeline.answer_waiting(connection, despite_block=True)
        except Exception:
            self._flusher.failed(connection)

    def _notify(self, zxid: int, ends_batch: bool) -> None:
        """Queue the notifications of one change: one per event and watcher, if the watcher may read the node.

        If `ends_batch` says that no more commands follow, a last event with many watchers is sent without queueing:
        no later event could share its packet.
        """
        state = self._state
        if len(state.tree.events) > FEW_EVENTS:
            for bundle in bundles(state.tree, state.watches, zxid):
                self._queue_bundle(bundle)
            return
        frame = b""
        targets: list[ClientConnection] = []  # the recipients of `frame`, queued once it is known if it is the last
        for event_type, path, acl in state.tree.events:
            if watchers := state.watches.fire(event_type, path):
                state.tree.pulse()
                self._queue(frame, targets)
                frame = notification_frame(zxid, event_type, path)
                targets = watchers
                if acl is not None or state.tree.tenants is not None:
                    targets = readers(state.tree, watchers, path, acl)
                if len(targets) >= SORTED_WATCHERS:
                    targets.sort(key=attrgetter("accepted_ms"))
                self._notified += len(targets)
                if state.load.recording.slices:
                    state.load.events((path,), targets)
        if ends_batch and len(targets) >= MANY_WATCHERS:
            others = ClientConnection.notify_idle(targets, frame)
            state.stats.packets_sent += len(targets) - len(others)
            self._queue(frame, others)
        elif targets:
            self._queue(frame, targets)

    def _queue(self, frame: bytes, watchers: list[ClientConnection]) -> None:
        for watcher in watchers:
            watcher.notify(frame)
            if not watcher.touched:
                self._flusher.flush_later(watcher)

    def _queue_bundle(self, bundle: Bundle) -> None:
        """Queue the same notification frames on each watcher's connection, checking each output limit only once."""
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

    def _handle_internal(self, command: bytes, session_id: int, attach: int, sequence: int, error: int) -> bool:
        """Update connections and observers after a command that is not a client's ordinary write has been applied.

        Examples are the creation, resumption and end of a session. Return False if a client still awaits a reply to it.
        """
        op: int = HEAD.unpack_from(command)[4]
        if op == Op.CREATE_SESSION:
            self._handshake.session_created(session_id, attach, error)
        elif op == ATTACH:
            self._handshake.session_attached(session_id, attach, error)
        elif op == Op.CLOSE_SESSION and session_id in self._state.tree.sessions:
            # The expiry had no effect, because the client resumed the session first.
            live = self._state.sessions.get(session_id)
            if live is not None and live.closing:
                self._state.sessions.reopen([live])
                for connection in (live.connection, live.former):
                    if connection is not None:
                        self._flusher.flush_later(connection)  # this also resumes reading
        elif op == Op.CLOSE_SESSION:
            self._session_ended(command, session_id, attach, sequence, error)
        elif op not in REPLYING_OPS:
            for observer in self._observers:
                observer.internal_applied(op, command, error)
        return op not in REPLYING_OPS

    def _session_ended(self, command: bytes, session_id: int, attach: int, sequence: int, error: int) -> None:
        """Close an ended session's connections. A closeSession gets a reply; an expiry gets none, as in ZooKeeper."""
        state = self._state
        if (live := state.sessions.remove(session_id)) is None:
            return
        self._clients.forget(live)
        if sequence == EXPIRY_SEQUENCE and not is_internal(live.attach):
            state.sessions.expired_count += live.closing
            if self._availability.serving:  # expiries are not logged again during log replay
                self._expiry_log.expired(live, ending_of_expiry(command))
        if threshold.is_debug and live.address and not is_internal(live.attach):
            debug_log.session(session_id, live.address, "expired" if sequence == EXPIRY_SEQUENCE else "closed")
        if live.former is not None:
            live.former.abort()
        if live.connection is None:
            return
        connection = live.connection
        if sequence == EXPIRY_SEQUENCE or connection.attach != attach:
            connection.abort()
        elif not connection.has_ended:
            if connection.pending:
                xid, _, _ = connection.pending.popleft()
                connection.put(reply_frame(xid, state.zxid, error))
            connection.finish()
