"""Sends what a transport has buffered without returning to the reactor."""

from __future__ import annotations

from typing import Any

from twisted.internet.tcp import Connection as TcpConnection


def push(transport: Any) -> None:
    """Write as much as the socket takes now. The reactor finds a broken connection later by itself."""
    tcp = getattr(transport, "transport", transport)
    if isinstance(tcp, TcpConnection) and tcp.connected and not tcp.disconnecting:
        tcp.doWrite()
