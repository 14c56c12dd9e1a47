"""A proxy's failure detector: tells from the answers to read-index requests whether its upstream reaches a leader.

An upstream that answers no such request for an election timeout is "late". A new upstream is late until its first
answer. While the upstream is late, reads are held back.
"""

from __future__ import annotations

from znoded.common.metrics.histogram import Histogram
from znoded.net.reactor.interface import Reactor
from znoded.proxy.reads import Reads
from znoded.server.state import ServerState

#: The number of heartbeat reads that an idle proxy sends per election timeout.
PROBES_PER_ELECTION = 4
#: Reads fail after this many election timeouts without an upstream. Until then they wait for the next upstream.
FAIL_READS_ELECTIONS = 3


class Liveness:
    """Tracks whether a proxy's upstream is late, how far the proxy lags behind its cluster, and the outages so far."""

    def __init__(self, state: ServerState, reactor: Reactor, reads: Reads) -> None:
        self._state = state
        self._reactor = reactor
        self._reads = reads
        #: Whether no read was confirmed for an election timeout, or none yet by the current upstream.
        self.is_late = True
        #: Whether the upstream is late only because the proxy has just left a working one for it.
        self.is_moving = False
        #: Whether any upstream has confirmed a read since startup.
        self.was_current = False
        #: When committed commands last arrived.
        self.committed_s = 0.0
        #: The number and the durations of the periods without a working upstream. Startup counts as one.
        self.outage_count = 1
        self.outages = Histogram()
        self._ticked_s = self._late_since_s = reactor.seconds()

    @property
    def election_s(self) -> float:
        """The cluster's election timeout, which is the unit of a proxy's timeouts."""
        return self._state.config.cluster.election_ms / 1000

    @property
    def probe_s(self) -> float:
        """The interval between the heartbeat reads of an idle proxy."""
        return self.election_s / PROBES_PER_ELECTION

    @property
    def leader_silent_ms(self) -> int:
        """The ms since a leader was last known to be reachable. The proxy has applied all commits older than that."""
        return int((self._reactor.seconds() - self._reads.fresh_s) * 1000)

    @property
    def is_too_old(self) -> bool:
        """Whether the proxy's copy of the tree may be more than `proxy.max_lag_ms` behind the cluster."""
        return self.leader_silent_ms > self._state.config.proxy.max_lag_ms

    @property
    def lag_ms(self) -> int:
        """The estimated lag behind the cluster: the last read-index round trip, growing while answers are overdue."""
        if self.is_late:
            return self.leader_silent_ms
        return max(int(self._reads.took_s * 1000), self.leader_silent_ms - 2 * int(self.probe_s * 1000))

    def begin_tick(self, now_s: float, has_storm: bool) -> bool:
        """Record a tick of the proxy's timer. Return True if the proxy was too busy to judge its upstream's silence.

        If this process stalled, answers may be unread. In a reconnect storm, they may be queued after commands.
        """
        has_stalled = now_s - self._ticked_s > 2 * self.probe_s
        self._ticked_s = now_s
        return has_stalled or (has_storm and now_s - self.committed_s < self.election_s)

    def check_timeouts(self, now_s: float, was_busy: bool) -> bool:
        """Mark a silent upstream as late, and fail the reads after a long outage. Return True if it turned late."""
        since_s = self._reads.unanswered_since_s
        if not was_busy and not self.is_late and since_s is not None and now_s - since_s > self.election_s:
            self.become_late()
            return True
        if self.is_moving and now_s - self._late_since_s > self.election_s:
            self.become_late()
        if self.is_late and now_s - self._late_since_s > FAIL_READS_ELECTIONS * self.election_s:
            self._reads.fail_all()
        return False

    def become_late(self, *, is_moving: bool = False) -> None:
        """Hold reads back until an upstream confirms one. That is an outage, unless it is a move that succeeds."""
        if not self.is_late:
            self._late_since_s = self._reactor.seconds()
        has_outage = self.is_late and not self.is_moving
        if not (has_outage or is_moving):
            self.outage_count += 1
        self.is_late, self.is_moving = True, is_moving

    def recover(self) -> None:
        """End the outage or the move, because the late upstream has confirmed a read."""
        if not self.is_moving:
            self.outages.observe(self._reactor.seconds() - self._late_since_s)
        self.is_late, self.is_moving, self.was_current = False, False, True
