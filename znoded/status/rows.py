"""The types of what a server reports about itself and its cluster. The admin routes send them as JSON."""

from collections.abc import Mapping
from typing import NotRequired, TypedDict, final


@final
class Empty(TypedDict):
    """A JSON object without keys."""


class ServerEntry(TypedDict):
    """A server's identity and addresses. `/cluster/id` sends only the required keys. A client port sends this too."""

    cluster_id: str
    #: None at a proxy.
    member: int | None
    has_leader: bool
    is_migrating: bool
    history_limit_bytes: NotRequired[int]
    names: NotRequired[list[str]]
    admin_path: NotRequired[str]
    #: The interface and the port, by the kind of listener.
    listeners: NotRequired[dict[str, tuple[str, int]]]
    not_serving: NotRequired[str]
    members: NotRequired[list["ServerEntry"]]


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
    incarnation: str
    zone: str
    priority: int | None
    unfit: str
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


class ProxyRow(TypedDict):
    """A proxy that follows `member`, or the responding server if that is None. `ProxyStatus` explains the rest."""

    name: str
    address: str
    version: str
    connections: int
    lag_ms: int
    via: str
    laxer: str
    warning: str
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
    warning: str
    lag_ms: int
    changes: int
    fault: str
    cell: NotRequired[str]
    cells: NotRequired[list[CellRow]]


class Overview(TypedDict, total=False):
    """A back end's state, of which `/cluster`, `/proxies` and the web page show parts. A proxy has only `proxy`."""

    member: int
    standalone: bool
    cluster: MemberList | NoMemberList | Empty
    fault: str
    leader_changes: int
    proxy: OwnProxy
