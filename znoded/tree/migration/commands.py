"""Encodes the log commands of a live migration. `Command` documents their layouts."""

from __future__ import annotations

import struct
from typing import NamedTuple

from znoded.jute.primitives import Reader, encode_boolean, encode_buffer, encode_long
from znoded.tree.commands import Command, encode_command
from znoded.tree.migration.state import Board, Phase

OPS = tuple(op for op in Command if Command.SET_BOARD <= op <= Command.MIGRATION_BEGIN)
LINK_COUNT_BITS = 32

BEGINNING = struct.Struct(">Bq")
SYNCED = struct.Struct(">qqq")
_TXN_REQUEST = struct.Struct(">ii?")


class TxnRequest(NamedTuple):
    """Describes the client request that was forwarded to ZooKeeper and caused a txn. `op` is 0 if there was none.

    With `is_placeholder`, ZooKeeper only committed a no-op, to give the request its place among the writes. The client
    then gets `error` and `detail` as its reply. Otherwise `detail` has one byte per operation of a multi, which is 1 if
    the client expects a Stat in that operation's result.
    """

    op: int = 0
    error: int = 0
    is_placeholder: bool = False
    detail: bytes = b""

    def encode(self) -> bytes:
        return _TXN_REQUEST.pack(self.op, self.error, self.is_placeholder) + encode_buffer(self.detail)

    @classmethod
    def decode(cls, reader: Reader) -> TxnRequest:
        op, error, is_placeholder = reader.unpack(_TXN_REQUEST)
        return cls(op, error, is_placeholder, reader.buffer() or b"")


def decision(time_ms: int, op: int, generation: int, record: bytes = b"") -> bytes:
    """Encode the migration command `op`. It takes effect only if the migration's state is still at `generation`."""
    return encode_command(time_ms, 0, 0, generation, op, b"", record)


def begin(time_ms: int, phase: Phase, term: int, generation: int = 0) -> bytes:
    """Encode MIGRATION_BEGIN, the command that starts a live migration from or to ZooKeeper.

    With FOLLOWING, a new cluster replicates ZooKeeper. With FROZEN, a running cluster pauses writes to be exported.
    """
    return decision(time_ms, Command.MIGRATION_BEGIN, generation, BEGINNING.pack(phase, term))


def cutover(time_ms: int, generation: int, is_forced: bool) -> bytes:
    """Encode CUTOVER: pause writes, wait until ZooKeeper has committed the earlier ones, and take over from it."""
    return decision(time_ms, Command.CUTOVER, generation, encode_boolean(is_forced))


def link_command(op: int, link: int, record: bytes = b"", generation: int = 0) -> bytes:
    """Encode a step of connection `link` to ZooKeeper: opened (LINK), loading (LINK_LOAD), LINK_UP or LINK_DOWN."""
    return decision(0, op, generation, encode_long(link) + record)


def legacy_txn(link: int, session: int, attach: int, sequence: int, request: TxnRequest, txn: bytes) -> bytes:
    """Wrap a txn committed by ZooKeeper in a log command. The command's time is 0, as the txn has its own."""
    return encode_command(
        0, session, attach, sequence, Command.LEGACY_TXN, b"", encode_long(link) + request.encode() + txn
    )


def barrier(time_ms: int, token: int) -> bytes:
    """Encode BARRIER, a round trip through ZooKeeper to catch up with its commits. `token` identifies the waiter."""
    return encode_command(time_ms, 0, token, 0, Command.BARRIER, b"", b"")


def note(time_ms: int, payload: bytes) -> bytes:
    """Encode NOTE, which broadcasts `payload` to all members through the log."""
    return encode_command(time_ms, 0, 0, 0, Command.NOTE, b"", payload)


def set_board(time_ms: int, board: Board) -> bytes:
    """Encode SET_BOARD, which stores every machine's progress in a migration if `board` has the next version."""
    return encode_command(time_ms, 0, 0, 0, Command.SET_BOARD, b"", board.encode())
