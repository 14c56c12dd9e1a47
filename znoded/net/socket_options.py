"""Tuning of the connections between servers: socket options that not every system has, and large reads and writes."""

from __future__ import annotations

import socket
import sys
from contextlib import suppress
from typing import Any, cast

from twisted.internet.tcp import Connection

#: Linux's numbers, which Python does not name. The last two came with Linux 6.15.
TCP_THIN_LINEAR_TIMEOUTS, TCP_RTO_MAX_MS, TCP_RTO_MIN_US = 16, 44, 45
#: The minimum time that TCP adds to the round trip before it retransmits; the default is 200 ms. Both values are set in
#: order: a kernel with a coarse timer rejects the second and keeps the first.
MIN_RETRANSMIT_MS = (20, 8)
#: The longest pause between two retransmissions; the default is two minutes.
MAX_RETRANSMIT_MS = 1_000
#: The read and write size for replication. Twisted reads 64 KiB and writes 128 KiB per connection and iteration, so
#: replication would lag by seconds when thousands of clients make the iterations long.
BULK_BYTES = 1 << 20
USUAL_BYTES = Connection.bufferSize
#: The size of a read that counts as full. With TLS, it may yield up to one record less than the buffer holds.
BULK_READ_BYTES = USUAL_BYTES // 2


def tcp_socket_of(transport: Any) -> socket.socket | None:
    """The TCP socket under a transport, with or without TLS; None if there is none."""
    tcp = getattr(transport, "transport", transport)
    handle = tcp.getHandle() if hasattr(tcp, "getHandle") else None
    is_tcp = isinstance(handle, socket.SocketType) and handle.family in (socket.AF_INET, socket.AF_INET6)
    return cast(socket.socket, handle) if is_tcp else None  # a poller's sockets are of the base type


def retransmit_quickly(connection: socket.socket) -> None:
    """Make Linux retransmit lost packets within milliseconds. By default, 20 % loss stalls a connection for seconds.

    BBR mistakes steady loss for a rate limit and throttles a quiet connection, so it is replaced by CUBIC, or else by
    Reno, which needs no privilege. Options that the system lacks or refuses are skipped.
    """
    if sys.platform != "linux":
        return
    minimums = [(TCP_RTO_MIN_US, min_ms * 1000) for min_ms in MIN_RETRANSMIT_MS]
    for option, value in [(TCP_THIN_LINEAR_TIMEOUTS, 1), (TCP_RTO_MAX_MS, MAX_RETRANSMIT_MS), *minimums]:
        with suppress(OSError):
            connection.setsockopt(socket.IPPROTO_TCP, option, value)
    for algorithm in (b"cubic", b"reno"):
        with suppress(AttributeError, OSError):
            if connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).startswith(b"bbr"):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, algorithm)


def detect_dead_peer(connection: socket.socket, timeout_s: int) -> None:
    """Make the kernel close a TCP connection, idle or not, whose peer is unresponsive for about `timeout_s`.

    A replaced pod does not close its connections, and comes back at another address. Options that the system lacks or
    refuses are skipped: the connection then ends after TCP's own, longer timeouts.
    """
    with suppress(OSError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    idle_s = max(1, timeout_s // 2)  # the rest of the timeout must allow for several probes
    options = {
        "TCP_USER_TIMEOUT": timeout_s * 1000,
        "TCP_KEEPIDLE": idle_s,
        "TCP_KEEPALIVE": idle_s,  # macOS's name for TCP_KEEPIDLE
        "TCP_KEEPINTVL": 1,
        "TCP_KEEPCNT": timeout_s,
    }
    for name, value in options.items():
        with suppress(AttributeError, OSError):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def push(transport: Any) -> None:
    """Flush as much buffered output as the socket accepts now. The reactor detects a broken connection later."""
    tcp = getattr(transport, "transport", transport)
    if isinstance(tcp, Connection) and tcp.connected and not tcp.disconnecting:
        tcp.doWrite()


def allow_bulk(transport: Any) -> None:
    """Let a TCP or TLS transport write up to `BULK_BYTES` per system call."""
    tcp = getattr(transport, "transport", transport)
    if isinstance(tcp, Connection):
        tcp.SEND_LIMIT = BULK_BYTES


def fit_reads(transport: Any, is_bulk: bool) -> None:
    """Choose the read buffer. Use the large one only after `BULK_READ_BYTES`: allocating it slows a small read."""
    tcp = getattr(transport, "transport", transport)
    if isinstance(tcp, Connection):
        tcp.bufferSize = BULK_BYTES if is_bulk else USUAL_BYTES
