"""The responses about a cluster's clients: their sessions, their load, and their spread over the members."""

from typing import NotRequired, TypedDict

from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.responses.znodes import AuthorFields

# ---- sessions


class SessionFields(TypedDict):
    """A session's id, member and timeout. `identities` are sent only on request."""

    id: str
    member: int | None
    at_proxy: bool
    timeout_ms: int
    ephemeral_count: int
    #: Whether a server has opened the session for itself. Release 0.10 may leave it out.
    internal: NotRequired[bool]
    identities: NotRequired[str | None]


class SessionLock(TypedDict):
    """A lock, election or semaphore that a session `holds` or `waits` for, with the path of its znode there."""

    lock: str
    state: str
    token: int
    #: Whether the lock passed to it after its client's last request.
    was_silent: bool
    path: str


class SessionRow(SessionFields):
    """A session, with its client's address and the first of its ephemerals that the caller may see."""

    address: str | None
    ephemerals: list[str]


class SessionPage(TypedDict):
    """A page of the `count` sessions. `unanswered` has the error of each process that gave no client addresses."""

    member: int | None
    count: int
    sessions: list[SessionRow]
    more: bool
    unanswered: dict[str, str]


class EndedSession(TypedDict):
    """The end of a session, and those of its ephemerals that the caller may see. What is not known is None."""

    id: str
    revision: int
    time_ms: int
    #: Has the cause and, for an operator, the logins.
    author: AuthorFields
    #: Only for an operator.
    address: str | None
    server: str | None
    timeout_ms: int | None
    locks: list[SessionLock]
    ephemerals: list[str]
    has_hidden: bool
    has_more: bool


class ExpiredSession(TypedDict):
    """The id of a session that a request has expired, and how many ephemerals it had."""

    expired: str
    ephemeral_count: int


SESSIONS: Endpoint[SessionPage] = Endpoint("GET", "/sessions")
ENDED_SESSION: Endpoint[EndedSession] = Endpoint("GET", "/sessions/ended")
EXPIRE_SESSION: Endpoint[ExpiredSession] = Endpoint("POST", "/sessions/expire")

# ---- load


class LoadCounts(TypedDict):
    """The load during the measured interval, as counts and not as rates."""

    reads: int
    writes: int
    bytes: int
    events: int


class PathLoad(LoadCounts):
    """The load of one path, or of several that are folded under a `*`."""

    path: str


class ClientLoad(LoadCounts):
    """The load of one client."""

    session: str | None
    login: str | None
    address: str | None
    process: str


class ProcessLoad(LoadCounts):
    """The load of one member, proxy or worker. `error` says why it was not counted."""

    name: str
    error: str | None


class LoadReport(TypedDict):
    """The busiest paths and clients at and below `path`. `hidden` sums the paths that the caller may not see."""

    interval_ms: int
    path: str
    sort: str
    operator: bool
    path_hidden: bool
    total: LoadCounts
    paths: list[PathLoad]
    clients: list[ClientLoad]
    hidden: LoadCounts | None
    processes: list[ProcessLoad]


LOAD: Endpoint[LoadReport] = Endpoint("GET", "/load")

# ---- rebalancing


class MemberConnections(TypedDict):
    """A member's client connections. A member with a `problem` has no counts."""

    member: int
    problem: str | None
    connections: NotRequired[int]
    #: None if the member does not serve the HTTP API.
    api_connections: NotRequired[int | None]
    #: A sample of the sessions that can be moved, each with what it holds: "nothing", "ephemerals" or "locks".
    movable: NotRequired[dict[str, str]]


class ConnectionCounts(TypedDict):
    """The client connections of every member."""

    members: list[MemberConnections]


class Reconnects(TypedDict):
    """What became of disconnected sessions. `back` gives the member of each that reconnected, or None for a proxy."""

    back: dict[str, int | None]
    missing: list[str]


class MovedConnections(Reconnects):
    """The outcome of one step of rebalancing. `api_connections` counts the closed connections of the HTTP API."""

    api_connections: int


COUNT_CONNECTIONS: Endpoint[ConnectionCounts] = Endpoint("POST", "/rebalance/count")
MOVE_CONNECTIONS: Endpoint[MovedConnections] = Endpoint("POST", "/rebalance/move")
