"""The responses from which a command learns a server's cluster, its listeners, and the caller's identities."""

from typing import TypedDict

from znoded.admin.responses.endpoint import Endpoint
from znoded.status.rows import ServerEntry


class Caller(TypedDict):
    """The caller's identities at an admin listener."""

    identities: list[str]
    operator: bool


CLUSTER_ID: Endpoint[ServerEntry] = Endpoint("GET", "/cluster/id")
LISTENERS: Endpoint[ServerEntry] = Endpoint("GET", "/cluster/listeners")
WHOAMI: Endpoint[Caller] = Endpoint("GET", "/whoami")
