"""The responses about a cluster's members, proxies, leader and alarms."""

from typing import Any, NotRequired, TypedDict, final

from znoded.admin.responses.endpoint import Endpoint
from znoded.status.rows import CellRow, MemberList, MemberRow, OwnProxy, ProxyRow, ServerRow

# ---- members


@final
class ServerLines(TypedDict):
    """The members' `server.N` lines after a change."""

    servers: list[str]


class LeaderTransfer(TypedDict):
    """The leader before and after a transfer of leadership."""

    previous: int
    leader: int
    term: int


MEMBERS: Endpoint[MemberList] = Endpoint("GET", "/members")
CHANGE_MEMBERS: Endpoint[ServerLines] = Endpoint("POST", "/members")
TRANSFER_LEADER: Endpoint[LeaderTransfer] = Endpoint("POST", "/leader/transfer")

# ---- the status of all servers


class WarningRow(TypedDict):
    """A health warning."""

    kind: str
    message: str


class ClusterStatus(TypedDict):
    """Every server's status, and the keys of `MemberList` if the responding server has one."""

    member: NotRequired[int]
    leader: NotRequired[int]
    term: NotRequired[int]
    members: NotRequired[list[MemberRow]]
    files_lost: NotRequired[bool]
    published: NotRequired[str]
    servers: list[ServerRow]
    warnings: list[WarningRow]


CLUSTER: Endpoint[ClusterStatus] = Endpoint("GET", "/cluster")

# ---- proxies


class ProxyList(TypedDict):
    """The proxies that a server knows, and the responding server itself if it is a proxy."""

    proxy: NotRequired[OwnProxy]
    proxies: list[ProxyRow]


class CellList(TypedDict):
    """The clusters behind a proxy. `conflicts` names the tenants that exist in several of them."""

    default: str
    cells: list[CellRow]
    conflicts: list[str]


PROXIES: Endpoint[ProxyList] = Endpoint("GET", "/proxies")
CELLS: Endpoint[CellList] = Endpoint("GET", "/cells")

# ---- alarms


class AlarmRow(TypedDict):
    """An alarm about a server, the `subject`, whose state has diverged."""

    subject: str
    log_index: int
    time_ms: int


class AlarmList(TypedDict):
    """The alarms that are raised."""

    alarms: list[AlarmRow]


class ClearedAlarms(TypedDict):
    """The alarms that a request has cleared."""

    cleared: list[AlarmRow]


ALARMS: Endpoint[AlarmList] = Endpoint("GET", "/alarms")
CLEAR_ALARMS: Endpoint[ClearedAlarms] = Endpoint("POST", "/alarms/clear")

# ---- ZooKeeper's admin commands. Their keys are ZooKeeper's metrics and settings, which are not a fixed set.

MONITOR: Endpoint[dict[str, Any]] = Endpoint("GET", "/commands/monitor")
SRVR: Endpoint[dict[str, Any]] = Endpoint("GET", "/commands/srvr")
CONF: Endpoint[dict[str, Any]] = Endpoint("GET", "/commands/conf")
ENVI: Endpoint[dict[str, Any]] = Endpoint("GET", "/commands/envi")
