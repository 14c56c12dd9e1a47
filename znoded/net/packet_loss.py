"""Measures recent packet loss on TCP connections from Linux's counters. On other systems the loss is always 0."""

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

#: The number of samples over which the loss is measured.
WINDOW_SAMPLES = 25
#: Loss below either threshold is normal on a busy link, and is reported as 0 %.
MIN_PACKETS = 4
MIN_PERCENT = 5
#: At this loss or more, Nagle's algorithm keeps only one small packet in flight.
HEAVY_PERCENT = 15
#: Loss clearly above this fraction, in the window or its last `RECENT_SAMPLES`, is severe: TCP lags by seconds.
SEVERE_SHARE = 0.25
RECENT_SAMPLES = 8

#: The fields total_retrans, data_segs_out and dsack_dups of `struct tcp_info`.
_COUNTERS = Struct("=100xI52xI56xI")
_WRAP = 1 << 32


class LossMeter:
    """Measures the recent packet loss of some connections: `packets` lost, and their `percent` (0 if negligible).

    Under heavy loss it turns Nagle's algorithm on, so that only one small packet is in flight. With several, TCP counts
    retransmission time as round-trip time, waits longer for each retransmission, and never catches up.
    """

    def __init__(self) -> None:
        self.percent = self.packets = 0
        self.is_severe = False
        self._samples: deque[tuple[int, int]] = deque(maxlen=WINDOW_SAMPLES)

    def sample(self, transports: Sequence[Any]) -> None:
        """Read the kernel's counters and update the loss estimate. Pass the same transports on every call."""
        counts = [_counts(transport) for transport in transports]
        self._samples.append((sum(lost for lost, _ in counts), sum(sent for _, sent in counts)))
        lost, sent = self._recent_counts(WINDOW_SAMPLES)
        self.packets = lost
        self.is_severe = _is_severe(lost, sent) or _is_severe(*self._recent_counts(RECENT_SAMPLES))
        percent = 100 * lost // sent if MIN_PACKETS <= lost <= sent else 0
        if (percent >= HEAVY_PERCENT) != (self.percent >= HEAVY_PERCENT):
            for connection in filter(None, map(tcp_socket_of, transports)):
                with suppress(OSError):
                    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, percent < HEAVY_PERCENT)
        self.percent = percent if percent >= MIN_PERCENT else 0

    def skip_sample(self) -> None:
        """Repeat the last sample, so that the window keeps its length in time. The next sample catches up."""
        self._samples.append(self._samples[-1])

    def _recent_counts(self, count: int) -> tuple[int, int]:
        (lost_before, sent_before), (lost, sent) = self._samples[-min(count, len(self._samples))], self._samples[-1]
        return max(0, lost - lost_before), (sent - sent_before) % _WRAP


def _is_severe(lost: int, sent: int) -> bool:
    """Return whether the loss exceeds `SEVERE_SHARE` by two standard deviations, which rules out mere bad luck."""
    return lost - 2 * sqrt(lost) > SEVERE_SHARE * sent


def _counts(transport: Any) -> tuple[int, int]:
    """Return a connection's (lost, sent) packets. A retransmission that the peer reports as a duplicate is no loss."""
    connection = tcp_socket_of(transport)
    if connection is not None and sys.platform == "linux":
        with suppress(AttributeError, OSError, error):
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _COUNTERS.size)
            retransmitted, sent, duplicates = _COUNTERS.unpack(info)
            return retransmitted - duplicates, sent
    return 0, 0
