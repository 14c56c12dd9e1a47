"""The responses of the routes that move a tenant to another cluster."""

from typing import Any, TypedDict

from znoded.admin.responses.endpoint import Endpoint


class MoveState(TypedDict):
    """A cluster's record of a tenant's move. Both sides convert `placement` with the class `Placement`."""

    placement: dict[str, Any]


class MoveStatus(MoveState):
    """The state of a tenant's move at the cluster with the id `cell`, and what could prevent a move."""

    cell: str
    obstacle: str
    has_policy: bool
    occupied: str
    zxid: int
    lead: int
    room_bytes: int
    is_restored: bool


class TenantSurvey(TypedDict):
    """A tenant's size, its largest znode and its checksum."""

    znodes: int
    bytes: int
    largest_bytes: int
    largest_path: str
    checksum: str


class TenantPiece(TypedDict):
    """A batch of a tenant's znodes in base64, and their number."""

    payload: str
    znodes: int


class DrainState(TypedDict):
    """The sessions and lock-delays that a move still waits for. `timeout_ms` is the longest of the sessions'."""

    sessions: int
    timeout_ms: int
    delayed_locks: int


STATUS: Endpoint[MoveStatus] = Endpoint("POST", "/tenant-move/status")
SURVEY: Endpoint[TenantSurvey] = Endpoint("POST", "/tenant-move/survey")
PIECE: Endpoint[TenantPiece] = Endpoint("POST", "/tenant-move/piece")
DRAIN: Endpoint[DrainState] = Endpoint("POST", "/tenant-move/drain")
FREEZE: Endpoint[MoveState] = Endpoint("POST", "/tenant-move/freeze")
THAW: Endpoint[MoveState] = Endpoint("POST", "/tenant-move/thaw")
RELEASE: Endpoint[MoveState] = Endpoint("POST", "/tenant-move/release")
RECEIVE: Endpoint[MoveState] = Endpoint("POST", "/tenant-move/receive")
LOAD: Endpoint[MoveState] = Endpoint("POST", "/tenant-move/load")
ACTIVATE: Endpoint[MoveState] = Endpoint("POST", "/tenant-move/activate")
PURGE: Endpoint[MoveState] = Endpoint("POST", "/tenant-move/purge")
FORGET: Endpoint[MoveState] = Endpoint("POST", "/tenant-move/forget")
