"""The responses of the routes that migrate from ZooKeeper, and export to it."""

from typing import Any, NotRequired, TypedDict, final

from znoded.admin.responses.endpoint import Endpoint
from znoded.status.rows import Empty


class Waivers(TypedDict):
    """The problems that the caller has waived, by the name of their check."""

    waived_checks: NotRequired[dict[str, list[str]]]


class CheckResults(Waivers):
    """The problems that block the next step, and those that are waived, by the name of their check."""

    failed_checks: dict[str, list[str]]


# ---- status


class StragglerRow(TypedDict):
    """A session that blocks the cutover. `Straggler` explains the keys."""

    session: str
    address: str
    connected_at: str
    opened_at: str
    timeout_ms: int
    ephemerals_count: int
    ephemerals: list[str]


class MigrationStatus(CheckResults):
    """A migration's phase, its next step and what blocks that. `Status` explains the keys."""

    phase: str
    zxid: int
    step: str
    next: str
    blockers: list[str]
    warnings: list[str]
    link: str
    link_address: str
    lag_txns: int
    sessions: int
    sessions_elsewhere_count: int
    sessions_elsewhere: list[str]
    stragglers: list[StragglerRow]
    last_foreign_write_ms: int
    open_ports: list[str]
    stray_writes: int
    passwords_guessable: bool


STATUS: Endpoint[MigrationStatus] = Endpoint("GET", "/migration")

# ---- verification


class WriteLoad(TypedDict):
    """Statistics on the ZooKeeper writes that a member has seen. Times and rates use ZooKeeper's clock."""

    writes: int
    since_ms: int
    peak_writes_per_second: int
    largest_request_bytes: int
    largest_request_path: str


class ShortTimeout(TypedDict):
    """A session whose timeout may be too short for a restart of ZooKeeper's leader."""

    session: str
    timeout_ms: int
    address: str


class RehearsalStats(WriteLoad):
    """The writes and clients that the cluster has seen while it followed ZooKeeper."""

    #: The writes that the members would have refused, by limit. No command reads them.
    refused: dict[str, dict[str, Any]]
    clients_by_address: dict[str, int]
    addresses: int
    clients_without_address: int
    short_timeouts: list[ShortTimeout]
    short_timeouts_count: int


class Verification(CheckResults):
    """The result of comparing the cluster with ZooKeeper. `problems` block the cutover, and `notes` do not."""

    zxid: int
    znodes: int
    digest: str
    problems: list[str]
    notes: list[str]
    rehearsal: RehearsalStats | None


VERIFY: Endpoint[Verification] = Endpoint("GET", "/migration/verify")

# ---- steps


class CutoverResult(Waivers):
    """The zxid from which the cluster orders the writes, and how long the switch took."""

    zxid: int
    took_ms: int


class RetreatResult(Waivers):
    """ZooKeeper's client addresses, to which the clients are sent back."""

    addresses: list[str]


class ExportSummary(TypedDict):
    """The size of an export to ZooKeeper, and the lines of its report."""

    zxid: int
    znodes: int
    sessions: int
    report: list[str]


@final
class FreezeResult(ExportSummary, Waivers):
    """What a frozen cluster exports. `follows` says whether it is configured to follow ZooKeeper afterwards."""

    follows: bool


@final
class ThawResult(Waivers):
    """The zxid at which the cluster orders writes again."""

    zxid: int


CUTOVER: Endpoint[CutoverResult] = Endpoint("POST", "/migration/cutover")
RETREAT: Endpoint[RetreatResult] = Endpoint("POST", "/migration/retreat")
FOLLOW: Endpoint[Waivers] = Endpoint("POST", "/migration/follow")
FINISH: Endpoint[Waivers] = Endpoint("POST", "/migration/finish")
FREEZE: Endpoint[FreezeResult] = Endpoint("POST", "/migration/freeze")
THAW: Endpoint[ThawResult] = Endpoint("POST", "/migration/thaw")

# ---- the routes through which `znoded migrate run` drives its member


class ClusterFields(TypedDict):
    """The migration's state. `Cluster` explains the keys. `board` is encoded, in hexadecimal."""

    phase: str
    zxid: int
    is_linked: bool
    board: str


class InPlaceState(TypedDict):
    """The migration's state, or None if the member cannot read it."""

    cluster: ClusterFields | None


LOOK: Endpoint[InPlaceState] = Endpoint("POST", "/migration/in-place/look")
SET_BOARD: Endpoint[Empty] = Endpoint("POST", "/migration/in-place/board")
TAKE_PORTS: Endpoint[Empty] = Endpoint("POST", "/migration/in-place/take-ports")
RELEASE_PORTS: Endpoint[Empty] = Endpoint("POST", "/migration/in-place/release-ports")
STOP: Endpoint[Empty] = Endpoint("POST", "/migration/in-place/stop")
