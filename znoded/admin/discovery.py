"""The routes by which a command learns whom it talks to, and who it is there."""

from __future__ import annotations

from znoded.http.route import Answer, Call
from znoded.status.directory import Directory
from znoded.tree.acl import shown_id


class DiscoveryRoutes:
    """Of one member or proxy. No route needs a quorum."""

    def __init__(self, directory: Directory) -> None:
        self._directory = directory

    async def identity(self, call: Call) -> Answer:
        """The cluster's id, which a command checks before it sends a credential."""
        return self._directory.identity()

    async def listeners(self, call: Call) -> Answer:
        """Where this server and the other members listen."""
        return await self._directory.describe(with_members=True)

    async def caller(self, call: Call) -> Answer:
        """The caller's identities at this listener, and whether it may change the cluster."""
        shown = (scheme + b":" + shown_id(scheme, name) for scheme, name in call.viewer.identities)
        return {"identities": [each.decode(errors="replace") for each in shown], "operator": call.is_operator}
