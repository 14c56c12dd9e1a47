"""What a cell knows of the tenants that are moving or have moved. A tenant that never moved has no record.

    source   SETTLED -> FROZEN -> RELEASED -> PURGING -> AWAY        FROZEN -> SETTLED is the abort
    target   SETTLED or AWAY -> INCOMING -> SETTLED                  INCOMING -> DISCARDING -> as before, after an abort

The source alone decides between release and abort, and the target becomes writable only after the release.
"""

from __future__ import annotations

import json
import struct
from collections.abc import Mapping
from enum import Enum, StrEnum, auto
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: Has a read-only znode for each record, so that any client can see where a tenant is. Nothing is read back from it.
NOTICES = b"/zookeeper/moves"
#: The children of /zookeeper that have a part of a tenant, in the order in which they are copied.
_AREAS = (b"tenants", b"quota", b"lock_delay")


class Phase(StrEnum):
    """The values are stored, and shown to operators."""

    #: No move is under way, and the name is not blocked.
    SETTLED = "settled"
    #: Writes are refused.
    FROZEN = "frozen"
    #: Past the point of no return: everything is refused, and the sessions end. The data is still whole.
    RELEASED = "released"
    #: The target is writable, and the data here is being removed.
    PURGING = "purging"
    AWAY = "away"
    INCOMING = "incoming"
    DISCARDING = "discarding"


class Placement(NamedTuple):
    """The record of one tenant. Most of it describes the last move that this cell took part in."""

    phase: Phase = Phase.SETTLED
    #: Grows by one when the source freezes, again with the release, and by two in all from the freeze to an abort.
    generation: int = 0
    move_id: int = 0
    is_aborted: bool = False
    #: The other cell: its id, and the address that the operator gave for it.
    peer_cell: str = ""
    peer_url: str = ""
    #: Whether the tenant was AWAY before it was INCOMING.
    was_away: bool = False
    #: At the target, the znodes that have arrived and that will.
    loaded: int = 0
    total: int = 0
    #: At the source from the release on, the checksum of the copy.
    checksum: str = ""
    #: When the last move began here, and when the phase last changed.
    start_zxid: int = 0
    zxid: int = 0
    #: Loading and purging are not in the history, so it tells nothing of the tenant before this revision.
    history_zxid: int = 0
    #: The last release. A watch from before it belongs to a session that has to end.
    left_zxid: int = 0

    @classmethod
    def of_json(cls, fields: Mapping[str, Any]) -> Placement:
        """The opposite of `_asdict`. Keys of later versions are ignored."""
        known = cls(**{key: fields[key] for key in cls._fields})
        return known._replace(phase=Phase(known.phase))

    @property
    def has_left(self) -> bool:
        """Whether the tenant was released here and has not begun to come back."""
        return self.phase in (Phase.RELEASED, Phase.PURGING, Phase.AWAY)

    @property
    def is_unfinished(self) -> bool:
        """Whether an operator still has to resume or abort a move."""
        return self.phase not in (Phase.SETTLED, Phase.AWAY)


NEVER_MOVED = Placement()


class TenantState(Enum):
    """A tenant in one cell, as far as routing needs to know."""

    ABSENT = auto()
    ACTIVE = auto()
    FROZEN = auto()
    INCOMING = auto()
    MOVED = auto()


class Whereabouts(NamedTuple):
    """A tenant's home is the cell with the highest generation among those where it is ACTIVE or FROZEN.

    If it is MOVED in some cell with a still higher generation, it is between two cells.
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
    """The records of one tree, by the tenant's name."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self.by_name: dict[bytes, Placement] = {}
        #: The tenants that nobody may write to, and those that nobody may read either.
        self.frozen: set[bytes] = set()
        self.hidden: set[bytes] = set()
        #: Sessions that no connection may take over, so that they time out. Ending one at once would free its locks
        #: while its client, if that is cut off, still counts on the timeout.
        self.ending: set[int] = set()

    def of(self, name: bytes) -> Placement:
        """The record of a tenant."""
        return self.by_name.get(name, NEVER_MOVED)

    def at(self, path: bytes) -> Placement:
        """The record of the tenant that a path belongs to."""
        return self.of(tenant_of(path)) if self.by_name else NEVER_MOVED

    def whereabouts(self, name: bytes) -> Whereabouts:
        """The answer changes only together with `Tenants.changed_zxid`."""
        placement, tenants = self.of(name), self._tree.tenants
        settled = TenantState.ACTIVE if tenants is not None and name in tenants.by_name else TenantState.ABSENT
        return Whereabouts(_STATES.get(placement.phase, settled), placement.generation)

    def put(self, name: bytes, placement: Placement) -> None:
        """Put a record in force."""
        self.by_name[name] = placement
        self.frozen.discard(name)
        self.hidden.discard(name)
        if placement.phase is not Phase.SETTLED:
            (self.frozen if placement.phase is Phase.FROZEN else self.hidden).add(name)

    def unfinished(self) -> list[bytes]:
        """The tenants whose move is under way."""
        return sorted(name for name, placement in self.by_name.items() if placement.is_unfinished)

    def oldest_revision(self, path: bytes, with_descendants: bool = False) -> int:
        """Before this revision, the history lacks changes of `path`, or of the znodes below it."""
        if with_descendants and is_above_tenants(path):
            return max((placement.history_zxid for placement in self.by_name.values()), default=0)
        return self.at(path).history_zxid

    def meta(self) -> dict[bytes, bytes | None]:
        """The keys in the checkpoint's table `meta`, absent until they are used."""
        records = {name.decode(): placement._asdict() for name, placement in self.by_name.items()}
        return {
            b"moves": json.dumps(records, sort_keys=True).encode() if records else None,
            b"ending_sessions": encode_sessions(sorted(self.ending)) or None,
        }

    @classmethod
    def of_meta(cls, tree: Tree, meta: Mapping[bytes, bytes]) -> Moves:
        """The opposite of `meta`."""
        moves = cls(tree)
        for name, fields in json.loads(meta.get(b"moves", b"{}")).items():
            moves.put(name.encode(), Placement.of_json(fields))
        moves.ending = set(decode_sessions(meta.get(b"ending_sessions", b"")))
        return moves


def roots_of(name: bytes) -> tuple[bytes, ...]:
    """The subtrees of a tenant. The policy and the quotas come first, so that they count the data as it is loaded."""
    return (*(b"/zookeeper/%s/%s" % (area, name) for area in _AREAS), b"/" + name)


def tenant_of(path: bytes) -> bytes:
    """The name of the tenant whose subtrees would hold `path`; empty if there can be none."""
    top, _, rest = path[1:].partition(b"/")
    if top != b"zookeeper":
        return top
    area, _, rest = rest.partition(b"/")
    return rest.partition(b"/")[0] if area in _AREAS else b""


def is_above_tenants(path: bytes) -> bool:
    """Whether the subtrees of tenants lie below `path`."""
    return path in (b"/", b"/zookeeper") or (path.startswith(b"/zookeeper/") and path[11:] in _AREAS)


def encode_sessions(session_ids: list[int]) -> bytes:
    """Session ids, in a command or in the checkpoint."""
    return struct.pack(f">{len(session_ids)}q", *session_ids)


def decode_sessions(record: bytes) -> tuple[int, ...]:
    """Bytes after the last whole id are ignored."""
    return struct.unpack_from(f">{len(record) // 8}q", record)
