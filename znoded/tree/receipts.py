"""Replicated receipts. A receipt is the zxid up to which a session's client has received its watch events.

The server collects them and proposes the command RECEIPTS, which needs feature level 2.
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
    """Encode a map of session id to the zxid up to which it has received watch events, for the log or checkpoint."""
    return b"".join(_RECEIPT.pack(*receipt) for receipt in sorted(receipts.items()))


def decode(record: bytes) -> dict[int, int]:
    """Decode a map of session id to zxid. An incomplete entry at the end is ignored."""
    return dict(_RECEIPT.iter_unpack(record[: len(record) - len(record) % _RECEIPT.size]))


def receipts_command(time_ms: int, receipts: Mapping[int, int]) -> bytes:
    """Build the command that records, by session id, the zxid up to which watch events were received."""
    return encode_command(time_ms, 0, 0, 0, Command.RECEIPTS, b"", encode(receipts))


def record_receipts(tree: Tree, session_id: int, attach: int, record: bytes) -> None:
    """Record, for each session listed in `record`, up to which zxid its client has got its watch events. Idempotent."""
    for receiver, zxid in decode(record).items():
        if receiver in tree.sessions and tree.receipts.get(receiver, 0) < zxid <= tree.zxid:
            tree.receipts[receiver] = zxid
