"""The routes by which the CLI discovers a server's cluster, its listeners, and the caller's own identities."""

from __future__ import annotations

from znoded.admin.listener.route import Call
from znoded.admin.responses.discovery import Caller
from znoded.status.directory import Directory
from znoded.status.rows import ServerEntry
from znoded.tree.acl import shown_id


class DiscoveryRoutes:
    """The HTTP handlers that tell the CLI a server's cluster id and addresses. They work even without a quorum."""

    def __init__(self, directory: Directory) -> None:
        self._directory = directory

    async def identity(self, call: Call) -> ServerEntry:
        """Return the cluster id and this server's basic state. The CLI checks the id before it sends credentials."""
        return self._directory.identity()

    async def listeners(self, call: Call) -> ServerEntry:
        """Return the listen addresses of this server and of the other members."""
        return await self._directory.describe(with_members=True)

    async def caller(self, call: Call) -> Caller:
        """Return the caller's identities at this listener, and whether the caller is an operator."""
        shown = (scheme + b":" + shown_id(scheme, name) for scheme, name in call.viewer.identities)
        return {"identities": [each.decode(errors="replace") for each in shown], "operator": call.is_operator}
