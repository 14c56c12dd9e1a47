"""Which commands wait before they are proposed, and which must stay in order."""

from __future__ import annotations

from collections.abc import Sequence

from znoded.jute.ops import Op
from znoded.tree.commands import ATTACH, EXPIRY_SEQUENCE, FLOW_KEY, HEAD, TXN, Command
from znoded.zab_raft.replica.machine import Flow

SMALL_BYTES = 4096
#: For each byte of a multi or a transaction: a megabyte may be 30,000 operations.
MULTI_WEIGHT = 16

_OWN_FLOW = Flow(bytes(HEAD.size)[FLOW_KEY], is_write=True)
_SET_MEMBERSHIP, _LEGACY_TXN = int(Command.SET_MEMBERSHIP), int(Command.LEGACY_TXN)  # every command comes by
_SESSION_OPS = frozenset({Op.CREATE_SESSION, ATTACH, Op.CLOSE_SESSION, Op.RECONFIG})
#: The last byte of a command's op, which tells these from all others, and is the quickest to get at.
_OP_OFFSET = HEAD.size - 5
_MANY_OPERATIONS = frozenset({Op.MULTI & 0xFF, TXN & 0xFF})


def flow_of(command: bytes) -> Flow | None:
    """A flow is one attach of one session; the servers' own commands are another.

    Expiries and sweeps never wait. There is one for each session or znode, but a sweep is repeated until it is applied.
    """
    _, _, _, sequence, op, _ = HEAD.unpack_from(command)
    if op == _SET_MEMBERSHIP:
        return Flow(b"roster", is_write=False)
    if op == _LEGACY_TXN:
        return _OWN_FLOW  # ZooKeeper has ordered these, whichever sessions they answer
    if op == Op.DELETE_CONTAINER or (op == Op.CLOSE_SESSION and sequence == EXPIRY_SEQUENCE):
        return None
    return Flow(command[FLOW_KEY], is_write=op not in _SESSION_OPS)


def weight_of(commands: Sequence[bytes]) -> int:
    """Small single writes weigh nothing: the limit on the number of outstanding writes bounds their time."""
    weight = 0
    for command in commands:
        if command[_OP_OFFSET] in _MANY_OPERATIONS:
            weight += MULTI_WEIGHT * len(command)
        elif len(command) > SMALL_BYTES:
            weight += len(command)
    return weight
