"""The identity that a member presents to its peers, and the format of cluster ids."""

from __future__ import annotations

import hashlib
import os
from dataclasses import dataclass

CLUSTER_ID_BYTES = 16
INCARNATION_BYTES = 16
NO_CLUSTER = bytes(CLUSTER_ID_BYTES)
NO_RAFT_ID = 0
#: The suffix of a cluster id that turns on certificate host checks by default; ids from znoded 0.1 are fully random. As
#: part of the id, the flag reaches every member before it joins, and needs no field that older versions would reject.
PINNED_MARK = b"\xd2\x70\x69\x6e\x01"

_PREDECESSOR_BYTES = 5


def new_cluster_id(*, pinned: bool = True) -> bytes:
    """Return a random cluster id. With `pinned`, it ends in a flag that makes peer TLS check host names by default."""
    mark = PINNED_MARK if pinned else b""
    return os.urandom(CLUSTER_ID_BYTES - len(mark)) + mark


def successor_id(cell: bytes) -> bytes:
    """Return a new id for a cluster recovered from the one with id `cell`. Its prefix tells peers of that origin."""
    return _predecessor_mark(cell) + new_cluster_id(pinned=is_pinned(cell))[_PREDECESSOR_BYTES:]


def is_successor(cell: bytes, of: bytes) -> bool:
    """Return whether the cluster with id `cell` was made from the cluster with id `of` by `znoded recover`."""
    return cell.startswith(_predecessor_mark(of))


def _predecessor_mark(cell: bytes) -> bytes:
    return hashlib.sha256(cell).digest()[:_PREDECESSOR_BYTES]


def is_pinned(cell: bytes) -> bool:
    """Return whether the cluster id `cell` has the flag that turns on host name checks for peer TLS by default."""
    return cell.endswith(PINNED_MARK)


@dataclass(frozen=True, slots=True)
class Identity:
    """A member's identity: its 16-byte cluster id (`cell`), member number, raft id and incarnation.

    A raft id is never reused. A member that has not joined a cluster yet has `NO_CLUSTER` and `NO_RAFT_ID`. The
    incarnation is the random 16-byte id of the data directory, so a new incarnation under the same raft id means that
    the directory was lost.
    """

    cell: bytes
    number: int
    raft_id: int
    incarnation: bytes

    @property
    def unjoined(self) -> bool:
        return self.cell == NO_CLUSTER


#: The placeholder identity of a proxy, and of a listener that accepts only proxies.
NOBODY = Identity(NO_CLUSTER, 0, NO_RAFT_ID, bytes(INCARNATION_BYTES))
