"""How many packets some TCP connections have lost lately, as Linux counts them. Other systems report none."""

from __future__ import annotations

import socket
import sys
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from math import sqrt
from struct import Struct, error
from typing import Any

from znoded.net.socket_options import tcp_socket_of

#: The loss is measured over so many samples.
WINDOW_SAMPLES = 25
#: Fewer retransmissions, or a smaller share, are normal on a busy link.
LEAST_PACKETS = 4
LEAST_PERCENT = 5
#: From this loss on, connections keep only one small packet in flight.
HEAVY_PERCENT = 15
#: A loss that is surely above this share is severe: TCP falls seconds behind. It is looked for in so many samples too.
SEVERE_SHARE = 0.25
RECENT_SAMPLES = 8

#: Of `struct tcp_info`: total_retrans, data_segs_out and dsack_dups.
_COUNTERS = Struct("=100xI52xI56xI")
_WRAP = 1 << 32


class LossMeter:
    """`percent` is the share of packets that had to be sent again; 0 while that is normal. `packets` counts them.

    Under heavy loss it turns Nagle's algorithm on. With several small packets in flight, TCP counts the time of its
    retransmissions as round trip, waits longer for each one, and falls behind for good.
    """

    def __init__(self) -> None:
        self.percent = self.packets = 0
        self.is_severe = False
        self._samples: deque[tuple[int, int]] = deque(maxlen=WINDOW_SAMPLES)

    def sample(self, transports: Sequence[Any]) -> None:
        """Read the counters, each time of the same transports."""
        counts = [_counts(transport) for transport in transports]
        self._samples.append((sum(lost for lost, _ in counts), sum(sent for _, sent in counts)))
        lost, sent = self._in_last(WINDOW_SAMPLES)
        self.packets = lost
        self.is_severe = _is_severe(lost, sent) or _is_severe(*self._in_last(RECENT_SAMPLES))
        percent = 100 * lost // sent if LEAST_PACKETS <= lost <= sent else 0
        if (percent >= HEAVY_PERCENT) != (self.percent >= HEAVY_PERCENT):
            for connection in filter(None, map(tcp_socket_of, transports)):
                with suppress(OSError):
                    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, percent < HEAVY_PERCENT)
        self.percent = percent if percent >= LEAST_PERCENT else 0

    def _in_last(self, count: int) -> tuple[int, int]:
        (lost_before, sent_before), (lost, sent) = self._samples[-min(count, len(self._samples))], self._samples[-1]
        return max(0, lost - lost_before), (sent - sent_before) % _WRAP


def _is_severe(lost: int, sent: int) -> bool:
    """Two standard deviations are taken off, so that a few unlucky packets are not enough."""
    return lost - 2 * sqrt(lost) > SEVERE_SHARE * sent


def _counts(transport: Any) -> tuple[int, int]:
    """Packets lost and sent. A retransmission that the other end reports as a duplicate was no loss."""
    connection = tcp_socket_of(transport)
    if connection is not None and sys.platform == "linux":
        with suppress(AttributeError, OSError, error):
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _COUNTERS.size)
            retransmitted, sent, duplicates = _COUNTERS.unpack(info)
            return retransmitted - duplicates, sent
    return 0, 0
