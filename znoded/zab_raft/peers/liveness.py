"""Finds the connections between members that carry nothing, although TCP keeps them open.

A relay or a service mesh acknowledges bytes itself, so only the other member's own bytes prove a connection. Both ends
look for them: the dialler for receipts, the acceptor for fillers. Any byte counts, so a slow link is not cut.
"""

from __future__ import annotations

from collections.abc import Callable
from math import ceil

from znoded.common.backoff import Backoff
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.zab_raft.core.messages import HeartbeatResponse, ReadResponse, VoteResponse
from znoded.zab_raft.peers.connection import SILENCE_S, PeerConnection

#: With a long election timeout, a connection may be silent for so many of them.
SILENCE_ELECTIONS = 5
#: The acceptor counts time in checks, so that it does not blame the network for the time that it was busy itself.
CHECK_S = 1.0
#: The timeout of `Requests` grows to at most so many times its least value.
MAX_BACKOFF = 16
#: It is back at that value after a connection that has lasted for so many timeouts.
GOOD_TIMEOUTS = 4
#: The responses to what is sent as a control frame.
RESPONSES = (HeartbeatResponse, ReadResponse, VoteResponse)


def silence_s(election_s: float) -> float:
    """After so long, a connection that carries nothing is closed."""
    return max(SILENCE_S, SILENCE_ELECTIONS * election_s)


class SilenceWatch:
    """The acceptor's end of a lane: calls `on_silent(why)` if nothing arrives, not even a filler."""

    def __init__(
        self, reactor: Reactor, connection: PeerConnection, election_s: float, on_silent: Callable[[str], None]
    ) -> None:
        self._connection = connection
        self._timeout_s = silence_s(election_s)
        self._on_silent = on_silent
        self._seen_bytes = connection.received_bytes
        self._silent_checks = 0
        self._timer = Periodic(reactor, self._check, rests=True)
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


class Requests:
    """Heartbeats, votes and reads that a member does not answer. It outlives the connections to that member.

    Below `Level.HEALING` there is no other proof that control frames arrive. A response may also be waiting behind a
    large frame on a slow link, so the timeout doubles each time that it has ended a connection.
    """

    def __init__(self, election_s: float) -> None:
        self._timeout = Backoff(silence_s(election_s), MAX_BACKOFF * silence_s(election_s))
        self._first_s: float | None = None
        self._last_s = 0.0

    def sent(self, age_s: float) -> bool:
        """A request is sent on a connection of this age. True if that connection is to be given up.

        A single request may rightly be ignored, so only repeated ones count.
        """
        if self._first_s is None or age_s - self._last_s > self._timeout.delay:
            self._first_s = age_s
            if age_s > GOOD_TIMEOUTS * self._timeout.delay:
                self._timeout.reset()
        self._last_s = age_s
        if age_s - self._first_s < self._timeout.delay:
            return False
        self._timeout.next()
        return True

    def clear(self) -> None:
        """A response came, or the connection is new."""
        self._first_s = None
