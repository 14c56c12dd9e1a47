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
    """Describes the forwarded request that caused a ZooKeeper txn. `op` is its op, or 0 if there was none.

    If `is_placeholder`, the txn is a no-op that only orders the request, and `error` and `detail` are the reply.
    Otherwise `detail` has a byte per operation of a multi: 1 if its result needs a Stat regardless of the txn's type.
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
    """Encode a migration command that is ignored if the phase or the ZooKeeper link has changed since `generation`."""
    return encode_command(time_ms, 0, 0, generation, op, b"", record)


def begin(time_ms: int, phase: Phase, term: int, generation: int = 0) -> bytes:
    """Encode MIGRATION_BEGIN, which starts a migration in `phase`.

    FOLLOWING makes a new cluster replicate ZooKeeper. FROZEN pauses a running cluster's writes, for an export.
    """
    return decision(time_ms, Command.MIGRATION_BEGIN, generation, BEGINNING.pack(phase, term))


def cutover(time_ms: int, generation: int, is_forced: bool) -> bytes:
    """Encode CUTOVER: hold new writes, send ZooKeeper a marker, and take over once the marker is committed."""
    return decision(time_ms, Command.CUTOVER, generation, encode_boolean(is_forced))


def link_command(op: int, link: int, record: bytes = b"", generation: int = 0) -> bytes:
    """Encode a LINK, LINK_LOAD, LINK_UP or LINK_DOWN command for the ZooKeeper connection with id `link`."""
    return decision(0, op, generation, encode_long(link) + record)


def legacy_txn(link: int, session: int, attach: int, sequence: int, request: TxnRequest, txn: bytes) -> bytes:
    """Wrap a txn committed by ZooKeeper in a log command. The command's time is 0, as the txn has its own."""
    return encode_command(
        0, session, attach, sequence, Command.LEGACY_TXN, b"", encode_long(link) + request.encode() + txn
    )


def barrier(time_ms: int, token: int) -> bytes:
    """Encode BARRIER, which completes once everything that ZooKeeper has committed so far is applied here."""
    return encode_command(time_ms, 0, token, 0, Command.BARRIER, b"", b"")


def note(time_ms: int, payload: bytes) -> bytes:
    """Encode NOTE, which broadcasts `payload` to all members through the log."""
    return encode_command(time_ms, 0, 0, 0, Command.NOTE, b"", payload)


def set_board(time_ms: int, board: Board) -> bytes:
    """Encode SET_BOARD, which replaces the shared progress record if `board` has the next version number."""
    return encode_command(time_ms, 0, 0, 0, Command.SET_BOARD, b"", board.encode())
