"""The records of the commands of a live migration, whose layouts are in `Command`."""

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
_ASKED = struct.Struct(">ii?")


class Asked(NamedTuple):
    """What a txn answers. `op` is that of the cell's command, 0 if the txn answers none.

    Where ZooKeeper only ordered a txn that changes nothing (`is_placeholder`), `error` and `detail` are the reply.
    Otherwise `detail` has a byte for each operation of a multi: 1 if its result has a Stat whatever the txn's type.
    """

    op: int = 0
    error: int = 0
    is_placeholder: bool = False
    detail: bytes = b""

    def encode(self) -> bytes:
        return _ASKED.pack(self.op, self.error, self.is_placeholder) + encode_buffer(self.detail)

    @classmethod
    def decode(cls, reader: Reader) -> Asked:
        op, error, is_placeholder = reader.unpack(_ASKED)
        return cls(op, error, is_placeholder, reader.buffer() or b"")


def decision(time_ms: int, op: int, generation: int, record: bytes = b"") -> bytes:
    """A command that has no effect unless the migration is still of this generation."""
    return encode_command(time_ms, 0, 0, generation, op, b"", record)


def begin(time_ms: int, phase: Phase, term: int, generation: int = 0) -> bytes:
    """Make a new cell follow, or freeze one that orders its own writes."""
    return decision(time_ms, Command.MIGRATION_BEGIN, generation, BEGINNING.pack(phase, term))


def cutover(time_ms: int, generation: int, is_forced: bool) -> bytes:
    """Hold new commands and send the marker, whose txn makes the switch."""
    return decision(time_ms, Command.CUTOVER, generation, encode_boolean(is_forced))


def of_link(op: int, link: int, record: bytes = b"", generation: int = 0) -> bytes:
    """LINK, LINK_LOAD, LINK_UP or LINK_DOWN."""
    return decision(0, op, generation, encode_long(link) + record)


def legacy_txn(link: int, session: int, attach: int, sequence: int, asked: Asked, txn: bytes) -> bytes:
    """A txn that ZooKeeper committed. The time that counts is in the txn."""
    return encode_command(
        0, session, attach, sequence, Command.LEGACY_TXN, b"", encode_long(link) + asked.encode() + txn
    )


def barrier(time_ms: int, token: int) -> bytes:
    """Ask for a txn behind all that ZooKeeper has committed."""
    return encode_command(time_ms, 0, token, 0, Command.BARRIER, b"", b"")


def note(time_ms: int, payload: bytes) -> bytes:
    """Tell every member something."""
    return encode_command(time_ms, 0, 0, 0, Command.NOTE, b"", payload)


def set_board(time_ms: int, board: Board) -> bytes:
    """Replace the board of the version before this one."""
    return encode_command(time_ms, 0, 0, 0, Command.SET_BOARD, b"", board.encode())
