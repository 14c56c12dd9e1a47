"""Detects peer connections that deliver no data although TCP keeps them open.

A relay or service mesh acknowledges TCP segments itself, so only bytes from the peer prove that a connection works. The
dialler watches for receipts (acknowledged byte counts), and the acceptor for keep-alives. Any byte counts, so a slow
link is not closed.
"""

from __future__ import annotations

from collections.abc import Callable
from math import ceil

from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.zab_raft.peers.connection import SILENCE_S, PeerConnection

#: A connection may be silent for this many election timeouts, if that is longer than `SILENCE_S`.
SILENCE_ELECTIONS = 5
#: The check interval. The timeout counts checks, not seconds, so that a local stall is not blamed on the network.
CHECK_S = 1.0


def silence_s(election_s: float) -> float:
    """Return how long a connection may deliver no data before it is closed."""
    return max(SILENCE_S, SILENCE_ELECTIONS * election_s)


class SilenceWatch:
    """Watches an incoming connection, and calls `on_silent(why)` if no data arrives within the timeout."""

    def __init__(
        self, reactor: Reactor, connection: PeerConnection, election_s: float, on_silent: Callable[[str], None]
    ) -> None:
        self._connection = connection
        self._timeout_s = silence_s(election_s)
        self._on_silent = on_silent
        self._seen_bytes = connection.received_bytes
        self._silent_checks = 0
        self._timer = Periodic(reactor, self._check, fixed_delay=True)
        self._timer.start(CHECK_S, now=False)

    def _check(self) -> None:
        if self._connection.closing:
            self._timer.stop()
            return
        before, self._seen_bytes = self._seen_bytes, self._connection.received_bytes
        self._silent_checks = self._silent_checks + 1 if before == self._seen_bytes else 0
        if self._silent_checks >= ceil(self._timeout_s / CHECK_S):
            self._timer.stop()
            self._on_silent(f"nothing has arrived on it for {self._timeout_s:g} s")
