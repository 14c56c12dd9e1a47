"""Receipts in the replicated state: up to which zxid a session's client is known to have received its watch events.

`server.receipts` finds that out. The command belongs to feature level 2.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import TYPE_CHECKING

from znoded.tree.commands import Command, encode_command

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

_RECEIPT = struct.Struct(">qq")  # session id, zxid


def encode(receipts: Mapping[int, int]) -> bytes:
    """The record of the command, and the stored form."""
    return b"".join(_RECEIPT.pack(*receipt) for receipt in sorted(receipts.items()))


def decode(record: bytes) -> dict[int, int]:
    """The opposite of `encode`. Bytes after the last whole receipt are ignored."""
    return dict(_RECEIPT.iter_unpack(record[: len(record) - len(record) % _RECEIPT.size]))


def receipts_command(time_ms: int, receipts: Mapping[int, int]) -> bytes:
    """The command that records these zxids, by session id."""
    return encode_command(time_ms, 0, 0, 0, Command.RECEIPTS, b"", encode(receipts))


def record_receipts(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """The internal op RECEIPTS. A receipt only moves forward, so a repeated command does no harm."""
    for receiver, zxid in decode(record).items():
        if receiver in tree.sessions and tree.receipts.get(receiver, 0) < zxid <= tree.zxid:
            tree.receipts[receiver] = zxid
