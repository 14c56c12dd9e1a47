"""The responses from which a command learns a server's cluster, its listeners, and the caller's identities."""

from typing import NotRequired, TypedDict

from znoded.responses.endpoint import Endpoint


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


class Caller(TypedDict):
    """The caller's identities at an admin listener."""

    identities: list[str]
    operator: bool


CLUSTER_ID: Endpoint[ServerEntry] = Endpoint("GET", "/cluster/id")
LISTENERS: Endpoint[ServerEntry] = Endpoint("GET", "/cluster/listeners")
WHOAMI: Endpoint[Caller] = Endpoint("GET", "/whoami")
