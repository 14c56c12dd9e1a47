"""The responses about a cluster's members, proxies, leader and alarms."""

from collections.abc import Mapping
from typing import Any, NotRequired, TypedDict, final

from znoded.responses.endpoint import Empty, Endpoint

# ---- members


class MemberRow(TypedDict):
    """One member in a member list. `MemberStatus` explains the keys up to `unfit`; only `/cluster` sends the rest."""

    number: int
    raft_id: int
    role: str
    phase: str
    peer: str
    client: str
    leads: bool
    connected: bool
    match_index: int | None
    lag_entries: int | None
    blocks: str
    incarnation: NotRequired[str]
    zone: NotRequired[str]
    priority: NotRequired[int | None]
    unfit: NotRequired[str]
    not_serving: NotRequired[str]
    admin_url: NotRequired[str]
    client_addresses: NotRequired[list[str]]
    secure_client_addresses: NotRequired[list[str]]


@final
class MemberList(TypedDict):
    """The membership as the responding `member` sees it. `leader` is 0 both for no leader and for member 0."""

    member: int
    leader: int
    term: int
    members: list[MemberRow]
    files_lost: NotRequired[bool]
    #: The text of /zookeeper/config. Only `/cluster` adds it.
    published: NotRequired[str]


@final
class NoMemberList(TypedDict):
    """The reason why there is no member list."""

    error: str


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


class ServerFacts(TypedDict, total=False):
    """What a member or proxy reports about itself. `metrics` has the keys of `mntr`, and is empty unless it serves."""

    release: str
    admin_url: str
    client_addresses: list[str]
    client_addresses_take_tls: bool
    secure_client_addresses: list[str]
    metrics: Mapping[str, object]
    expiring: Mapping[str, float]
    not_serving: str


class ServerRow(ServerFacts):
    """One member or proxy in the cluster's status. It has the server's facts only if `state` is "answered"."""

    name: str
    member: int | None
    state: str
    error: str | None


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


class ProxyRow(TypedDict):
    """A proxy that follows `member`, or the responding server if that is None. `ProxyStatus` explains the rest."""

    name: str
    address: str
    version: str
    connections: int
    lag_ms: int
    via: str
    laxer: NotRequired[str]
    warning: NotRequired[str]
    member: int | None


class CellRow(TypedDict):
    """One of the clusters behind a proxy. `cluster` is its id."""

    name: str
    cluster: str
    fault: str
    upstream: str
    lag_ms: int
    tenants: int
    znodes: int
    connections: int


class OwnProxy(TypedDict):
    """What a proxy reports about itself. Only a proxy for several clusters sends `cell` and `cells`."""

    name: str
    upstream: str
    upstreams: list[str]
    warning: NotRequired[str]
    lag_ms: int
    changes: int
    fault: str
    cell: NotRequired[str]
    cells: NotRequired[list[CellRow]]


class ProxyList(TypedDict):
    """The proxies that a server knows, and the responding server itself if it is a proxy."""

    proxy: NotRequired[OwnProxy]
    proxies: list[ProxyRow]


class CellList(TypedDict):
    """The clusters behind a proxy. `conflicts` names the tenants that exist in several of them."""

    default: str
    cells: list[CellRow]
    conflicts: list[str]


class Overview(TypedDict, total=False):
    """A back end's state, of which `/cluster`, `/proxies` and the web page show parts. A proxy has only `proxy`."""

    member: int
    standalone: bool
    cluster: MemberList | NoMemberList | Empty
    fault: str
    leader_changes: int
    proxy: OwnProxy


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
