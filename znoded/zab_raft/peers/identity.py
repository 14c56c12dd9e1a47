"""Who a member is towards the others."""

from __future__ import annotations

import hashlib
import os
from dataclasses import dataclass

CLUSTER_ID_BYTES = 16
INCARNATION_BYTES = 16
NO_CLUSTER = bytes(CLUSTER_ID_BYTES)
NO_RAFT_ID = 0
#: The end of the id of a cluster whose peers are pinned by default; the ids of znoded 0.1 are random throughout. In the
#: id, the mark reaches every member before it joins, and needs no field that an older version would refuse.
PINNED_MARK = b"\xd2\x70\x69\x6e\x01"

_PREDECESSOR_BYTES = 5


def new_cluster_id(*, pinned: bool = True) -> bytes:
    """The id of a new cluster."""
    mark = PINNED_MARK if pinned else b""
    return os.urandom(CLUSTER_ID_BYTES - len(mark)) + mark


def successor_id(cell: bytes) -> bytes:
    """The id of a new cluster that takes the place of this one. Its start tells so to the old members."""
    return _predecessor_mark(cell) + new_cluster_id(pinned=is_pinned(cell))[_PREDECESSOR_BYTES:]


def is_successor(cell: bytes, of: bytes) -> bool:
    """Whether `cell` has taken the place of the cluster `of`."""
    return cell.startswith(_predecessor_mark(of))


def _predecessor_mark(cell: bytes) -> bytes:
    return hashlib.sha256(cell).digest()[:_PREDECESSOR_BYTES]


def is_pinned(cell: bytes) -> bool:
    """Whether the members of this cluster check the hosts in each other's certificates unless told otherwise."""
    return cell.endswith(PINNED_MARK)


@dataclass(frozen=True, slots=True)
class Identity:
    """`cell` and `incarnation` are 16 bytes, `number` is the member number, `raft_id` the id that is used once.

    A blank member, which has not heard of its cluster yet, has `NO_CLUSTER` and `NO_RAFT_ID`. The incarnation is drawn
    with the data directory: another one under the same raft id means that the directory was lost.
    """

    cell: bytes
    number: int
    raft_id: int
    incarnation: bytes

    @property
    def blank(self) -> bool:
        return self.cell == NO_CLUSTER


#: Who a proxy is, and whoever listens for proxies alone.
NOBODY = Identity(NO_CLUSTER, 0, NO_RAFT_ID, bytes(INCARNATION_BYTES))
