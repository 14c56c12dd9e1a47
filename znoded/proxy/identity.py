"""How a proxy is named in the log, and in the list of proxies that it reports to its upstream."""

from __future__ import annotations

import socket
from collections.abc import Callable

from znoded import __version__
from znoded.proxy.feed.feed import Feed
from znoded.proxy.feed.wire import ProxyStatus
from znoded.proxy.settings import InheritedSettings
from znoded.proxy.upstream import Upstream
from znoded.server.state import ServerState
from znoded.status.clients import Clients
from znoded.status.server_status import ServerStatus


class ProxyIdentity:
    """`status()` knows the client ports."""

    def __init__(
        self,
        state: ServerState,
        upstream: Upstream,
        settings: InheritedSettings,
        feed: Feed,
        clients: Clients,
        status: Callable[[], ServerStatus],
    ) -> None:
        self._state = state
        self._upstream = upstream
        self._settings = settings
        self._feed = feed
        self._clients = clients
        self._status = status
        self.host_name = socket.gethostname()

    @property
    def name(self) -> str:
        """Without control characters, since `mntr` has it on a line."""
        return "".join(filter(str.isprintable, self._state.config.proxy.name or "")) or self.address

    @property
    def address(self) -> str:
        """Where clients reach it, as far as it knows."""
        return f"{self.host_name}:{max(self._status().client_port, self._status().secure_client_port)}"

    def statuses(self) -> list[ProxyStatus]:
        """Of this proxy, and of those below it."""
        connections = len(self._clients.connections())
        lag_ms, warning = self._upstream.lag_ms, self._upstream.addresses.warning
        own = ProxyStatus(self.name, self.address, __version__, connections, lag_ms, "", self._settings.laxer, warning)
        return [own, *(each._replace(via=each.via or own.name) for each in self._feed.proxies())]
