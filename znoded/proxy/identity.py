"""How a proxy is named in the log, and in the list of proxies that it reports to its upstream."""

from __future__ import annotations

import socket

from znoded.status.server_status import first_port
from znoded.status.server_view import ListenersView, StateView


class ProxyIdentity:
    """How a proxy is named in the log and in `/proxies`."""

    def __init__(self, state: StateView, listeners: ListenersView) -> None:
        self._state = state
        self._listeners = listeners
        self.host_name = socket.gethostname()

    @property
    def name(self) -> str:
        """The name has no control characters, since `mntr` has it on a line."""
        return "".join(filter(str.isprintable, self._state.config.proxy.name or "")) or self.address

    @property
    def address(self) -> str:
        """Where clients reach it, as far as it knows."""
        port = max(first_port(self._listeners.plain_addresses), first_port(self._listeners.tls_addresses))
        return f"{self.host_name}:{port}"
