"""Transport tuning between servers: large reads and writes, and sending without a return to the reactor.

Twisted reads 64 KiB and writes 128 KiB of each connection in an iteration. When thousands of clients make iterations
long, the replication stream would fall behind by seconds.
"""

from __future__ import annotations

from typing import Any

from twisted.internet.tcp import Connection
from twisted.internet.tcp import Connection as TcpConnection


def push(transport: Any) -> None:
    """Write as much as the socket takes now. The reactor finds a broken connection later by itself."""
    tcp = getattr(transport, "transport", transport)
    if isinstance(tcp, TcpConnection) and tcp.connected and not tcp.disconnecting:
        tcp.doWrite()


BULK_BYTES = 1 << 20
USUAL_BYTES = Connection.bufferSize


def allow_bulk(transport: Any) -> None:
    """For a TCP transport, or TLS on one. `fit_reads` has to follow each read."""
    tcp = getattr(transport, "transport", transport)
    if isinstance(tcp, Connection):
        tcp.SEND_LIMIT = BULK_BYTES


def fit_reads(transport: Any, received_bytes: int) -> None:
    """Read into a large buffer only after a large read: allocating one takes longer than a small read does."""
    tcp = getattr(transport, "transport", transport)
    if isinstance(tcp, Connection):
        # With TLS, a full read may give up to one record less.
        tcp.bufferSize = BULK_BYTES if received_bytes >= USUAL_BYTES // 2 else USUAL_BYTES
