"""Queries the kernel for a TCP peer's last activity, for connections whose input is waiting unread in the socket."""

from __future__ import annotations

import socket
import struct
import sys
from contextlib import suppress
from typing import Any

from znoded.net.socket_options import tcp_socket_of

#: Fields of Linux's `tcp_info`: the ms since the last data sent, data received and ACK received; then the receive
#: window, which older kernels omit.
_INFO = struct.Struct("=44xI4xII172xI")
#: The peer cannot send if the window is below one packet or, on older kernels, if this share of the buffer is unread.
PACKET_BYTES = 1500
FULL_SHARE = 1 / 8


def silent_ms(transport: Any) -> int | None:
    """Return the time since data last arrived from the peer, or None if the system does not report it.

    A full receive window keeps the peer from sending. The peer's ACKs of this side's data then count as activity too.
    """
    if sys.platform == "linux" and (tcp := tcp_socket_of(transport)) is not None:
        import fcntl
        import termios

        with suppress(OSError):
            info = tcp.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _INFO.size)
            sent_ms, received_ms, acked_ms, window_bytes = _INFO.unpack(info.ljust(_INFO.size, b"\0"))
            is_full = window_bytes < PACKET_BYTES
            if len(info) < _INFO.size:
                unread_bytes = int.from_bytes(fcntl.ioctl(tcp, termios.FIONREAD, bytes(4)), sys.byteorder)
                is_full = unread_bytes >= tcp.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) * FULL_SHARE
            return int(min(received_ms, max(sent_ms, acked_ms)) if is_full else received_ms)
    return None


def has_closed(transport: Any) -> bool:
    """Return whether the next read of a TCP connection would find its end. This costs a system call."""
    try:
        tcp = tcp_socket_of(transport)
        return tcp is not None and not tcp.recv(1, socket.MSG_PEEK)
    except BlockingIOError:
        return False
    except OSError:
        return True
