"""Applies log entries to a tree that may be in a live migration from ZooKeeper.

While ZooKeeper is in charge, a write is logged twice: as the client's request, and as the txn that ZooKeeper commits.

    client write -> log -> checked, and forwarded by the Raft leader -> ZooKeeper
                 -> LEGACY_TXN -> log -> applied at ZooKeeper's zxid -> reply, events

So an entry may produce no reply, the reply to an earlier command, or replies to many that were queued in a cutover.
While ZooKeeper is in charge, only its txns advance the zxid. Like `Tree.apply`, this is deterministic and never raises.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import starmap
from typing import Any, TypeAlias

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import Op
from znoded.jute.primitives import JuteError, Reader
from znoded.jute.txns import Txn, decode_txn
from znoded.tree import quota
from znoded.tree.commands import ATTACH, EXPIRY_SEQUENCE, HEAD, HEAD_BYTES, Command
from znoded.tree.jumps import EPOCH_SHIFT
from znoded.tree.migration import commands as ops
from znoded.tree.migration.commands import TxnRequest
from znoded.tree.migration.phases import (
    INITIAL_ZXID,
    Listener,
    NoListener,
    diverge,
    drop_clients,
    end_link,
    freeze,
    show_config,
    take_over,
)
from znoded.tree.migration.pieces import load_piece
from znoded.tree.migration.state import ELSEWHERE, HELD_BYTES_LIMIT, Board, Migration, Phase
from znoded.tree.migration.txns import Mismatch, apply_txn
from znoded.tree.reconfig import CONFIG
from znoded.tree.sessions import attach_session, split_id
from znoded.tree.tree import CLIENT_OPS, Applied, Tree

#: Commands paired with a lazy iterator of their results. Fetching a result applies its command.
Run: TypeAlias = tuple[Iterable[bytes], Iterator[Applied]]

_OP = slice(32, 36)
_MIGRATION_OPS = frozenset(op.to_bytes(4, signed=True) for op in (*ops.OPS, Command.NEW_TERM))
_COUNTER_MASK = (1 << EPOCH_SHIFT) - 1
#: A dummy command for an entry that has no reply, so that the entry's watch events are still delivered.
_NO_REPLY = HEAD.pack(0, 0, 0, 0, Command.NOTE, 0)


def runs(tree: Tree, first_index: int, commands: Sequence[bytes], listener: Listener) -> Iterator[Run]:
    """Apply log entries lazily, in batches. Yield each batch as (commands, iterator that applies them one by one).

    Consume all results of a batch before fetching the next. But stop as soon as a command sets `tree.migration`: the
    rest of that batch is then yielded again. During a migration, most entries form a batch of their own.
    """
    position = 0
    while position < len(commands):
        index, migration = first_index + position, tree.migration
        if migration is None:
            rest = commands[position:] if position else commands
            remaining = iter(rest)
            yield remaining, tree.apply_batch(index, rest)
            position = len(commands) - len(list(remaining))
            if tree.migration is not None:
                listener.phase_changed()
        elif migration.phase is Phase.OWN and commands[position][_OP] not in _MIGRATION_OPS:
            end = next(
                (at for at in range(position, len(commands)) if commands[at][_OP] in _MIGRATION_OPS), len(commands)
            )
            yield commands[position:end], tree.apply_batch(index, commands[position:end])
            position = end
        else:
            yield from _Entry(tree, migration, listener, index).apply(commands[position])
            position += 1


def apply_offline(tree: Tree, first_index: int, commands: Sequence[bytes]) -> None:
    """Apply log entries to a tree that has no clients, discarding replies and watch events."""
    for run, results in runs(tree, first_index, commands, NoListener()):
        migration = tree.migration
        for _ in run:
            next(results)
            tree.events.clear()
            if tree.migration is not migration:
                break


def follows(zxid: int, last_zxid: int) -> bool:
    """Return whether `zxid` can directly follow `last_zxid`: it is the next one, or the first of a later epoch."""
    return zxid == last_zxid + 1 or (zxid > last_zxid and zxid & _COUNTER_MASK == 1)


def is_foreign(txn: Txn) -> bool:
    """Return whether the txn came from a client connected directly to ZooKeeper.

    Requests that this cluster forwards have negative cxids. Session expiries and container sweeps have cxid 0.
    """
    return txn.cxid > 0 or (txn.cxid == 0 and txn.op == Op.CREATE_SESSION)


def _single_run(command: bytes, act: Callable[..., Applied], *arguments: Any) -> Run:
    return (command,), starmap(act, (arguments,))


def _error_run(command: bytes, error: int) -> Run:
    _, session_id, attach, sequence, _, _ = HEAD.unpack_from(command)
    return (command,), iter(((session_id, attach, sequence, error, b""),))


class _Entry:
    """Applies one log entry during a live migration from or to ZooKeeper, as the migration's phase requires."""

    __slots__ = ("_index", "_listener", "_migration", "_tree")

    def __init__(self, tree: Tree, migration: Migration, listener: Listener, index: int) -> None:
        self._tree, self._migration, self._listener, self._index = tree, migration, listener, index

    def apply(self, command: bytes) -> Iterator[Run]:
        tree, migration = self._tree, self._migration
        if migration.phase is Phase.OWN:
            tree.zxid = tree.base + self._index
        tree.base = tree.zxid - self._index
        tree.dirty_bytes += len(command)
        if len(command) < HEAD_BYTES:
            return
        time_ms, session_id, attach, sequence, op, identities_bytes = HEAD.unpack_from(command)
        if not 0 <= identities_bytes <= len(command) - HEAD_BYTES:
            return
        reader = Reader(command, HEAD_BYTES + identities_bytes)
        if op in CLIENT_OPS and sequence != EXPIRY_SEQUENCE:
            if op == Command.DECIDED_RECONFIG and command.startswith(bytes(4), reader.position):
                yield _single_run(command, self._apply_natively, command)  # Raft has already changed the membership
            else:
                yield from self._admit(self._index, command)
        elif op in (Op.CREATE_SESSION, ATTACH, Command.BARRIER):
            yield from self._admit(self._index, command)
        elif op in (Op.CLOSE_SESSION, Op.DELETE_CONTAINER):
            yield _error_run(command, ErrorCode.SESSION_MOVED)  # this cluster must not expire or sweep now
        elif op not in ops.OPS:
            yield _single_run(command, self._apply_natively, command)
        elif op == Command.NOTE:
            self._listener.note_received(command[reader.position :])
        else:
            with suppress(JuteError):
                if op in (Command.LINK_LOAD, Command.LINK_UP, Command.LINK_DOWN, Command.LEGACY_TXN):
                    if migration.link and reader.long() == migration.link:
                        yield from self._handle_link_op(op, session_id, attach, sequence, reader)
                elif op == Command.SET_BOARD:
                    if (board := Board.decode(reader)).version == migration.board.version + 1:
                        # Invalidate any cutover that was checked before the undo began.
                        migration.generation += board.is_undoing != migration.board.is_undoing
                        migration.board = board
                elif sequence == migration.generation:
                    yield from self._decide(op, time_ms, command, reader)

    def _apply_natively(self, command: bytes) -> Applied:
        """Apply a cluster-internal command, which ZooKeeper never sees, without advancing the zxid."""
        tree, config = self._tree, self._tree.nodes[CONFIG]
        applied = tree.apply(self._index, command)
        if applied[3] == ErrorCode.UNIMPLEMENTED:
            tree.require_known(command)
        if tree.nodes[CONFIG] is not config:
            self._migration.own_config = None
            tree.history.log.drop_all(tree.zxid)  # the change has no revision of its own
        if HEAD.unpack_from(command)[4] == Command.NEW_TERM:
            end_link(tree, self._migration, self._listener)
        return applied

    # ---- client commands

    def _admit(self, index: int, command: bytes) -> Iterator[Run]:
        """Handle a client's command during a live migration, and yield its result if it has one yet.

        It is applied if this cluster is in charge, queued while writes are paused, and otherwise sent to ZooKeeper. It
        is rejected if the queue is full or ZooKeeper is unreachable.
        """
        migration = self._migration
        _, session_id, attach, sequence, op, _ = HEAD.unpack_from(command)
        if migration.phase is Phase.OWN:
            if op == Command.BARRIER:
                self._listener.barrier_passed(attach)
            else:  # each held command needs its own zxid
                self._tree.move_zxid(self._tree.zxid + 1)
                yield _single_run(command, self._tree.apply, self._index, command)
        elif migration.phase is Phase.FROZEN and op == ATTACH:
            yield _single_run(command, self._attach_frozen, session_id, command)
        elif migration.is_holding and migration.held_bytes + len(command) <= HELD_BYTES_LIMIT:
            migration.hold(index, command)
        elif migration.is_holding or not migration.is_up:
            yield _error_run(command, ErrorCode.SESSION_MOVED)
        else:
            try:
                if op == Command.BARRIER or self._is_next(session_id, attach, sequence, op):
                    self._listener.forward(migration.link, index, command)
            except Refused as refused:
                yield _error_run(command, refused.err)

    def _is_next(self, session_id: int, attach: int, sequence: int, op: int) -> bool:
        """Return whether a command is next in its session's order, and if so record its sequence number.

        False means a duplicate. That is no error, because the original may still await its reply. Raises Refused if the
        command is from a replaced connection, out of order or invalid.
        """
        tree = self._tree
        if op == Op.CREATE_SESSION:
            member, number = split_id(session_id)
            if number == tree.session_numbers.get(member, 0):
                return False
            if number < tree.session_numbers.get(member, 0) or session_id in tree.sessions:
                raise Refused(ErrorCode.BAD_ARGUMENTS)
            tree.session_numbers[member] = number
            return True
        session = tree.sessions.get(session_id)
        if session is None:
            raise Refused(ErrorCode.SESSION_EXPIRED)
        if op == ATTACH and attach > session.attach:
            sequence = ELSEWHERE  # block the old connection's commands once the new connection is admitted
        elif op == ATTACH or attach != session.attach or not 0 < sequence <= session.sequence + 1:
            raise Refused(ErrorCode.SESSION_MOVED)
        elif sequence <= session.sequence:
            return False
        session.sequence = sequence
        tree.dirty.sessions.add(session_id)
        return True

    def _attach_frozen(self, session_id: int, command: bytes) -> Applied:
        """Reconnect a session while writes are paused for an export, and drop the writes that it has queued.

        They are from its old connection, so they would fail. A closeSession stays, as a member may await its result.
        """
        applied = self._tree.apply(self._index, command)
        for index, held in () if applied[3] else self._migration.take_held(session_id):
            if HEAD.unpack_from(held)[4] == Op.CLOSE_SESSION:
                self._migration.hold(index, held)
        return applied

    def _release_held(self) -> Iterator[Run]:
        self._migration.is_holding = False
        yield _error_run(_NO_REPLY, 0)
        for index, command in self._migration.take_held():
            yield from self._admit(index, command)

    # ---- commands that change the phase or the link

    def _decide(self, op: int, time_ms: int, command: bytes, reader: Reader) -> Iterator[Run]:
        tree, migration, listener = self._tree, self._migration, self._listener
        phase = migration.phase
        is_zookeepers = phase in (Phase.FOLLOWING, Phase.DIVERGED)
        if op == Command.LINK:
            self._begin_link(reader.long())
        elif op == Command.CUTOVER and is_zookeepers:
            self._cutover(time_ms, command, reader.boolean())
        elif op == Command.DIVERGE and phase in (Phase.FOLLOWING, Phase.FROZEN):
            diverge(tree, migration, listener, command[reader.position :])
        elif op == Command.MIGRATION_DISCARD and is_zookeepers:
            end_link(tree, migration, listener)
            migration.phase, migration.reason, migration.is_loading = Phase.FOLLOWING, b"", True
            migration.legacy_zxid, migration.epoch, migration.digest = 0, 0, None
            listener.phase_changed()
        elif op == Command.SHOW_CONFIG and phase is Phase.FOLLOWING:
            show_config(tree, migration, time_ms, text := reader.buffer())
            migration.generation += 1
            if text is not None:
                listener.retreated()
        elif op == Command.MIGRATION_BEGIN and phase is Phase.OWN and reader.unpack(ops.BEGINNING)[0] == Phase.FROZEN:
            if not tree.kept:
                freeze(tree, migration)
                listener.phase_changed()
        elif op == Command.MIGRATION_THAW and phase is Phase.FROZEN:
            take_over(tree, migration, listener, time_ms, may_lack_writes=False)
            tree.migration = None if migration.was_finished else migration
            yield from self._release_held()
        elif op == Command.MIGRATION_FINISH and phase is Phase.OWN:
            tree.migration = None
            listener.phase_changed()
        yield _error_run(_NO_REPLY, 0)

    def _begin_link(self, link: int) -> None:
        migration = self._migration
        if link >> ops.LINK_COUNT_BITS != self._tree.term or migration.link or migration.phase is Phase.DIVERGED:
            return
        migration.link = link
        migration.generation += 1
        if migration.phase is Phase.FROZEN:  # clients stay connected, and their commands wait for LINK_UP
            migration.phase, migration.was_finished = Phase.FOLLOWING, False
            self._listener.phase_changed()

    def _cutover(self, time_ms: int, command: bytes, is_forced: bool) -> None:
        migration = self._migration
        if migration.is_up and not migration.is_holding:
            migration.is_holding = True
            migration.generation += 1
            self._listener.forward(migration.link, self._index, command)
        elif is_forced and migration.has_whole_tree:
            end_link(self._tree, migration, self._listener)
            take_over(self._tree, migration, self._listener, time_ms, may_lack_writes=True)

    # ---- commands from the link to ZooKeeper

    def _handle_link_op(self, op: int, session_id: int, attach: int, sequence: int, reader: Reader) -> Iterator[Run]:
        tree, migration, listener = self._tree, self._migration, self._listener
        if op == Command.LEGACY_TXN:
            request = TxnRequest.decode(reader)
            yield from self._handle_txn(
                decode_txn(reader.data[reader.position :]), request, session_id, attach, sequence
            )
        elif op == Command.LINK_DOWN:
            end_link(tree, migration, listener)
        elif op == Command.LINK_UP and not migration.is_up:
            epoch, snapshot_zxid, stray_writes = reader.unpack(ops.SYNCED)
            migration.servers = reader.buffer() or b""
            migration.stray_writes += stray_writes
            self._link_up(epoch, snapshot_zxid)
            yield from self._release_held()
        elif op == Command.LINK_LOAD and migration.phase is Phase.FOLLOWING and not migration.is_up:
            drop_clients(tree, migration, listener)
            migration.is_loading = True
            try:
                load_piece(tree, reader)
            except JuteError:
                end_link(tree, migration, listener)

    def _link_up(self, epoch: int, snapshot_zxid: int) -> None:
        tree, migration = self._tree, self._migration
        if migration.phase is Phase.FOLLOWING:
            # Until its first write, a ZooKeeper leader reports the first zxid of its epoch to clients.
            min_zxid = tree.zxid if migration.legacy_zxid else INITIAL_ZXID
            tree.move_zxid(max(min_zxid, snapshot_zxid, epoch << EPOCH_SHIFT))
        if snapshot_zxid:
            migration.legacy_zxid, migration.digest = snapshot_zxid, None
        if migration.is_loading:
            migration.is_loading = False
            tree.history.log.drop_all(tree.zxid)
            tree.history.acl_changed(tree.zxid)
            quota.find_quotas(tree)
            if tree.tenants is not None:
                tree.tenants.reload()
            self._listener.sessions_loaded()
        migration.is_up, migration.epoch = True, epoch
        migration.generation += 1

    def _handle_txn(self, txn: Txn, request: TxnRequest, session_id: int, attach: int, sequence: int) -> Iterator[Run]:
        tree, migration, listener = self._tree, self._migration, self._listener
        if txn.zxid <= migration.legacy_zxid:
            return
        if migration.phase is Phase.OWN:
            migration.legacy_zxid = txn.zxid
            if is_foreign(txn):
                migration.stray_writes += 1
                migration.foreign_write_ms = txn.time_ms
                listener.stray_write(migration.link, txn)
            return
        if migration.is_loading or not follows(txn.zxid, migration.legacy_zxid):
            end_link(tree, migration, listener)
            return
        if txn.zxid <= tree.zxid:
            diverge(tree, migration, listener, b"ZooKeeper committed %#x, below the cell's zxid" % txn.zxid)
            return
        op = request.op
        if not op and txn.op in (Op.CREATE_SESSION, Op.CLOSE_SESSION):
            op, session_id, attach, sequence = txn.op, txn.session, 0, EXPIRY_SEQUENCE
        head = HEAD.pack(0, session_id, attach, sequence, op or Command.NOTE, 0)
        yield _single_run(head, self._commit, txn, request, session_id, attach, sequence)
        if migration.phase is Phase.DIVERGED:
            return
        if op == Command.BARRIER:
            listener.barrier_passed(attach)
        elif op == Command.CUTOVER and migration.is_holding:
            is_forced = request.detail == b"\1"
            if is_forced or all(session.sequence != ELSEWHERE for session in tree.sessions.values()):
                take_over(tree, migration, listener, txn.time_ms, may_lack_writes=False)
            yield from self._release_held()

    def _commit(self, txn: Txn, request: TxnRequest, session_id: int, attach: int, sequence: int) -> Applied:
        """Apply a txn that ZooKeeper has committed, and return the client's reply. A conflict halts the migration."""
        tree, migration = self._tree, self._migration
        zxid_before, is_new = tree.zxid, txn.session not in tree.sessions
        tree.move_zxid(txn.zxid)
        tree.time_ms = txn.time_ms
        try:
            error, body = apply_txn(tree, txn, request, self._listener.rehearse)
        except Mismatch as mismatch:
            tree.move_zxid(zxid_before)
            reason = f"ZooKeeper's txn {txn.zxid:#x} does not fit the cell's tree: {mismatch}"
            diverge(tree, migration, self._listener, reason.encode())
            return session_id, attach, sequence, ErrorCode.SESSION_MOVED, b""
        migration.legacy_zxid = txn.zxid
        if not txn.has_failed:
            migration.digest = txn.digest
        session = tree.sessions.get(txn.session)
        if txn.op == Op.CREATE_SESSION and not is_new:
            error = ErrorCode.BAD_ARGUMENTS
        elif session is not None and request.op == Op.CREATE_SESSION and not error:
            session.attach, session.sequence = attach, 0
        if is_foreign(txn):
            migration.foreign_write_ms = txn.time_ms
            if session is not None and error != ErrorCode.SESSION_MOVED:
                session.sequence = ELSEWHERE
                tree.dirty.sessions.add(session.id)
        if request.is_placeholder and request.op == ATTACH:
            error, body = request.error or self._attach(session_id, attach, request.detail), b""
        elif request.is_placeholder:
            error, body = request.error, request.detail
        return session_id, attach, sequence, error, body

    def _attach(self, session_id: int, attach: int, record: bytes) -> int:
        try:
            attach_session(self._tree, session_id, attach, record)
        except Refused as refused:
            return refused.err
        except JuteError:
            return ErrorCode.MARSHALLING_ERROR
        return 0
