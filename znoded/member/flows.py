"""Which commands wait under backpressure, and which must stay in order."""

from __future__ import annotations

from znoded.jute.ops import Op
from znoded.tree.commands import ATTACH, EXPIRY_SEQUENCE, HEAD, HEAD_PREFIX, SET_ROSTER, TIME_BYTES
from znoded.zab_raft.replica.machine import Flow

_SESSION_OPS = frozenset({Op.CREATE_SESSION, ATTACH, Op.CLOSE_SESSION, Op.RECONFIG})


def flow_of(command: bytes) -> Flow | None:
    """A flow is one attach of one session; the servers' own commands are another. Expiries never wait."""
    _, _, _, sequence, op, _ = HEAD.unpack_from(command)
    if op == SET_ROSTER:
        return Flow(b"roster", is_write=False)
    if op == Op.CLOSE_SESSION and sequence == EXPIRY_SEQUENCE:
        return None
    return Flow(command[TIME_BYTES : HEAD_PREFIX.size], is_write=op not in _SESSION_OPS)
