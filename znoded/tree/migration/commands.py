"""The commands of a live migration (feature level 2), with the head of `tree.commands`.

An operator's decision has the generation that it was made on as its sequence:

    BEGIN        byte phase: FOLLOWING as the first command of a new cell, or FROZEN; long term
    CUTOVER      boolean forced
    THAW, DISCARD, FINISH
    SHOW_CONFIG  buffer: the text for /zookeeper/config, or null for the cell's own
    DIVERGE      why

Those of a link begin with its id:

    LINK         the generation is its sequence; LOAD and LEGACY_TXN follow
    LOAD         a piece of the difference to ZooKeeper's snapshot (see `pieces`)
    LINK_UP      long epoch, long zxid of the snapshot or 0, long writes that the snapshot shows, buffer servers
    LINK_DOWN
    LEGACY_TXN   `Asked`, then ZooKeeper's txn; session, attach and sequence are those of the command that it answers

Any member may propose:

    BARRIER      comes back from ZooKeeper behind all that it had committed; the attach is the proposer's token
    NOTE         bytes for the other members, of no effect on the state
    SET_BOARD    a `Board` (feature level 4)
"""

from __future__ import annotations

import struct
from typing import NamedTuple

from znoded.jute.primitives import Reader, encode_boolean, encode_buffer, encode_long
from znoded.tree.commands import encode_command
from znoded.tree.migration.board import Board
from znoded.tree.migration.state import Phase

BEGIN, CUTOVER, THAW, DISCARD, FINISH, SHOW_CONFIG, DIVERGE = range(-40, -47, -1)
LINK, LOAD, LINK_UP, LINK_DOWN, LEGACY_TXN = range(-47, -52, -1)
BARRIER, NOTE, SET_BOARD = -52, -53, -54
OPS = range(SET_BOARD, BEGIN + 1)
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
    return decision(time_ms, BEGIN, generation, BEGINNING.pack(phase, term))


def cutover(time_ms: int, generation: int, is_forced: bool) -> bytes:
    """Hold new commands and send the marker, whose txn makes the switch."""
    return decision(time_ms, CUTOVER, generation, encode_boolean(is_forced))


def of_link(op: int, link: int, record: bytes = b"", generation: int = 0) -> bytes:
    """LINK, LOAD, LINK_UP or LINK_DOWN."""
    return decision(0, op, generation, encode_long(link) + record)


def legacy_txn(link: int, session: int, attach: int, sequence: int, asked: Asked, txn: bytes) -> bytes:
    """A txn that ZooKeeper committed. The time that counts is in the txn."""
    return encode_command(0, session, attach, sequence, LEGACY_TXN, b"", encode_long(link) + asked.encode() + txn)


def barrier(time_ms: int, token: int) -> bytes:
    """Ask for a txn behind all that ZooKeeper has committed."""
    return encode_command(time_ms, 0, token, 0, BARRIER, b"", b"")


def note(time_ms: int, payload: bytes) -> bytes:
    """Tell every member something."""
    return encode_command(time_ms, 0, 0, 0, NOTE, b"", payload)


def set_board(time_ms: int, board: Board) -> bytes:
    """Replace the board of the version before this one."""
    return encode_command(time_ms, 0, 0, 0, SET_BOARD, b"", board.encode())
