"""A cluster's records of tenants that move, or have moved, between clusters. `Phase` explains these phases:

    source   SETTLED -> FROZEN -> RELEASED -> PURGING -> AWAY        FROZEN -> SETTLED is the abort
    target   SETTLED or AWAY -> INCOMING -> SETTLED                  INCOMING -> DISCARDING -> as before, after an abort

The source alone decides whether to give the tenant up (RELEASED) or abort. The target takes no writes before RELEASED.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Mapping
from enum import Enum, StrEnum, auto
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: The parent of a read-only znode per move record, which shows clients where a tenant is. Never read back.
NOTICES = b"/zookeeper/moves"
#: The children of /zookeeper that hold per-tenant settings, in the order in which they are copied.
_AREAS = (b"tenants", b"quota", b"lock_delay")


class Phase(StrEnum):
    """How far a tenant's move between two clusters has got in one of them. Values are stored and shown to operators."""

    #: No move is in progress, and the tenant's name is not blocked.
    SETTLED = "settled"
    #: Writes are refused.
    FROZEN = "frozen"
    #: Past the point of no return: all requests are refused, and the tenant's sessions end. The data is still complete.
    RELEASED = "released"
    #: The target is writable, and the data here is being removed.
    PURGING = "purging"
    AWAY = "away"
    INCOMING = "incoming"
    DISCARDING = "discarding"


class Placement(NamedTuple):
    """A cluster's record of whether a tenant lives in it, is arriving or has left, with details of the last move."""

    phase: Phase = Phase.SETTLED
    #: The record's version. The freeze raises it, then a release adds 1; an abort ends 2 above the freeze's value.
    generation: int = 0
    move_id: int = 0
    is_aborted: bool = False
    #: The other cluster's id, and the URL that the operator specified for it.
    peer_cell: str = ""
    peer_url: str = ""
    #: Whether the tenant was AWAY before it was INCOMING.
    was_away: bool = False
    #: At the target: the number of znodes loaded so far, and the number expected in total.
    loaded: int = 0
    total: int = 0
    #: At the source from the release on, the checksum of the copy.
    checksum: str = ""
    #: The zxids at which the last move began here, and at which the phase last changed.
    start_zxid: int = 0
    zxid: int = 0
    #: The tenant's history is incomplete before this revision, because loading and purging are not recorded.
    history_zxid: int = 0
    #: The zxid of the last release. A session that has an older watch in the tenant must end.
    left_zxid: int = 0

    @classmethod
    def of_json(cls, fields: Mapping[str, Any]) -> Placement:
        """Build a record from the output of `_asdict`, ignoring keys added by later releases."""
        known = cls(**{key: fields[key] for key in cls._fields})
        return known._replace(phase=Phase(known.phase))

    @property
    def has_left(self) -> bool:
        """Whether this cluster has handed the tenant over to another, and no move back has begun."""
        return self.phase in (Phase.RELEASED, Phase.PURGING, Phase.AWAY)

    @property
    def is_unfinished(self) -> bool:
        """Whether the tenant's move between clusters is under way, or was interrupted and awaits resume or abort."""
        return self.phase not in (Phase.SETTLED, Phase.AWAY)


NEVER_MOVED = Placement()


class TenantState(Enum):
    """A tenant's state in one of the clusters behind a proxy, simplified to what the proxy needs for routing."""

    ABSENT = auto()
    ACTIVE = auto()
    FROZEN = auto()
    INCOMING = auto()
    MOVED = auto()


class TenantStatus(NamedTuple):
    """A cluster's report on whether it has a tenant. A proxy compares the reports to route the tenant's requests.

    `generation` grows with each move between clusters, and the tenant's home is the ACTIVE or FROZEN cluster with the
    highest one. If some cluster reports MOVED with a still higher one, the tenant is between two clusters.
    """

    state: TenantState
    generation: int


_STATES = {
    Phase.FROZEN: TenantState.FROZEN,
    Phase.RELEASED: TenantState.MOVED,
    Phase.PURGING: TenantState.MOVED,
    Phase.AWAY: TenantState.MOVED,
    Phase.INCOMING: TenantState.INCOMING,
    Phase.DISCARDING: TenantState.INCOMING,
}


class Moves:
    """Records, by tenant name, which tenants are moving or have moved between this cluster and another."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self.by_name: dict[bytes, Placement] = {}
        #: The names of tenants that cannot be written (`frozen`), or neither written nor read (`hidden`).
        self.frozen: set[bytes] = set()
        self.hidden: set[bytes] = set()
        #: Sessions that may not reconnect, so that they time out. Closing such a session at once would free its locks
        #: while a partitioned client still relies on the timeout.
        self.ending: set[int] = set()

    def of(self, name: bytes) -> Placement:
        """Return the state of tenant `name`'s latest move between clusters, or `NEVER_MOVED`."""
        return self.by_name.get(name, NEVER_MOVED)

    def at(self, path: bytes) -> Placement:
        """Return the state of the latest move between clusters of the tenant that has `path`, or `NEVER_MOVED`."""
        return self.of(tenant_of(path)) if self.by_name else NEVER_MOVED

    def tenant_status(self, name: bytes) -> TenantStatus:
        """Return whether this cluster has a tenant, for proxies. Valid until `Tenants.changed_zxid` changes."""
        placement, tenants = self.of(name), self._tree.tenants
        settled = TenantState.ACTIVE if tenants is not None and name in tenants.by_name else TenantState.ABSENT
        return TenantStatus(_STATES.get(placement.phase, settled), placement.generation)

    def put(self, name: bytes, placement: Placement) -> None:
        """Store the state of a tenant's move between clusters, and make the tenant writable, read-only or hidden."""
        self.by_name[name] = placement
        self.frozen.discard(name)
        self.hidden.discard(name)
        if placement.phase is not Phase.SETTLED:
            (self.frozen if placement.phase is Phase.FROZEN else self.hidden).add(name)

    def unfinished(self) -> list[bytes]:
        """Return the sorted names of the tenants that are in the middle of a move to or from this cluster."""
        return sorted(name for name, placement in self.by_name.items() if placement.is_unfinished)

    def oldest_revision(self, path: bytes, with_descendants: bool = False) -> int:
        """Return the revision before which a tenant's move left the history of `path` incomplete; 0 if none did."""
        if with_descendants and is_above_tenants(path):
            return max((placement.history_zxid for placement in self.by_name.values()), default=0)
        return self.at(path).history_zxid

    def meta(self) -> dict[bytes, bytes | None]:
        """Encode the state of tenants' moves between clusters for the checkpoint. A value of None deletes its key."""
        records = {name.decode(): placement._asdict() for name, placement in self.by_name.items()}
        return {
            b"moves": json.dumps(records, sort_keys=True).encode() if records else None,
            b"ending_sessions": encode_sessions(sorted(self.ending)) or None,
        }

    @classmethod
    def of_meta(cls, tree: Tree, meta: Mapping[bytes, bytes]) -> Moves:
        """Load the move state from the checkpoint's `meta` table."""
        moves = cls(tree)
        for name, fields in json.loads(meta.get(b"moves", b"{}")).items():
            moves.put(name.encode(), Placement.of_json(fields))
        moves.ending = set(decode_sessions(meta.get(b"ending_sessions", b"")))
        return moves


def roots_of(name: bytes) -> tuple[bytes, ...]:
    """Return the roots of all of a tenant's subtrees: its three kinds of settings in /zookeeper, and then /NAME.

    A move to another cluster loads them in this order, so that the policy and quotas count the data as it arrives.
    """
    return (*(b"/zookeeper/%s/%s" % (area, name) for area in _AREAS), b"/" + name)


def tenant_of(path: bytes) -> bytes:
    """Return the tenant name that `path` falls under, even if no such tenant exists. Empty for shared paths."""
    top, _, rest = path[1:].partition(b"/")
    if top != b"zookeeper":
        return top
    area, _, rest = rest.partition(b"/")
    return rest.partition(b"/")[0] if area in _AREAS else b""


def is_above_tenants(path: bytes) -> bool:
    """Return whether `path` is an ancestor of tenants' subtrees, such as / or /zookeeper/quota."""
    return path in (b"/", b"/zookeeper") or (path.startswith(b"/zookeeper/") and path[11:] in _AREAS)


def encode_sessions(session_ids: list[int]) -> bytes:
    """Encode session ids for a command or the checkpoint."""
    return struct.pack(f">{len(session_ids)}q", *session_ids)


def decode_sessions(record: bytes) -> tuple[int, ...]:
    """Decode packed session ids, ignoring an incomplete id at the end."""
    return struct.unpack_from(f">{len(record) // 8}q", record)
