"""Periodic cleanup: sweeps (deletes) expired container and TTL znodes, ends lock-delays, and times out handshakes."""

from __future__ import annotations

from functools import partial

from twisted.internet.interfaces import IDelayedCall

from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.net.reactor.periodic import Periodic
from znoded.net.tls.shared_lists import revocations_of
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.delivery.receipts import Receipts
from znoded.server.limiter import Limiter
from znoded.server.monitors.tree import TreeMonitor
from znoded.server.state import ServerState
from znoded.tree.ages import SKEW_MS, Ages
from znoded.tree.lock_delay import Delays
from znoded.tree.proposals import sweep_node
from znoded.tree.sweep import sweep_candidates

#: The maximum number of znodes deleted per round, so that sweeps do not hold up clients' writes.
SWEEPS_PER_ROUND = 10_000
#: A round checks this many container and TTL znodes at a time, and then briefly yields to the reactor.
SWEEP_STEP_NODES = 1_000
SWEEP_PAUSE_S = 0.002
CHECK_INTERVAL_S = 1.0
#: The interval between checks for ended lock-delays, and between samples of the applied zxid. It is short, because
#: clients are waiting for those locks, and a TTL znode may outlive its TTL by this much.
DELAYS_CHECK_S = 0.2


class Housekeeping:
    """Runs a server's periodic cleanup. Deletions are proposed as commands, and take effect when they are applied."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        limiter: Limiter,
        receipts: Receipts,
        backend: Backend,
        reactor: Reactor,
    ) -> None:
        self._state = state
        self._availability = availability
        self._limiter = limiter
        self._receipts = receipts
        self._backend = backend
        self._reactor = reactor
        self._delays = Delays()
        self.tree_monitor = TreeMonitor(state.tree, lambda: state.monotonic_ms())
        self._ages: Ages
        self._sampled_zxid = 0
        self._next_sweep_step: IDelayedCall | None = None
        self._wall_offset_ms = 0  # the wall clock minus the monotonic clock, at startup
        tree = state.config.tree
        self._timers = (
            (Periodic(reactor, self._tick), DELAYS_CHECK_S),
            (Periodic(reactor, self._sweep), tree.sweep_interval_ms / 1000),
            (Periodic(reactor, self._run_checks), CHECK_INTERVAL_S),
        )

    def start(self) -> None:
        now_ms = self._state.monotonic_ms()
        self._wall_offset_ms = wall_ms() - now_ms
        self._ages = Ages(self._state.tree.zxid, now_ms, 0 if self._backend.standalone else SKEW_MS)
        for timer, interval_s in self._timers:
            timer.start(interval_s, now=False)
        self._sample_ages()
        self._check_tree()

    def stop(self) -> None:
        for timer, _ in self._timers:
            timer.stop()
        if self._next_sweep_step:
            self._next_sweep_step.cancel()
            self._next_sweep_step = None

    def _tick(self) -> None:
        """End lock-delays, note the time of new changes, and record which clients have all their events."""
        self._end_delays()
        if self._state.tree.zxid != self._sampled_zxid:
            self._sample_ages()
        self._receipts.renew()

    def _end_delays(self) -> None:
        """At the leader, delete the lock znodes that were kept for a delay after their holder's session expired.

        Followers time these delays too, in case they become leader.
        """
        over = self._delays.expired(self._state.tree, self._state.monotonic_ms(), SWEEPS_PER_ROUND)
        if over and self._availability.ends_sessions:
            self._propose_sweeps(over)

    def _sample_ages(self) -> None:
        """Note when the current zxid was reached, and drop old history.

        Every member notes this on its monotonic clock, so that a new leader can age TTL znodes without a wall clock.
        """
        state = self._state
        ages = self._ages
        now_ms = state.monotonic_ms()
        self._sampled_zxid = state.tree.zxid
        ages.sample(state.tree.zxid, now_ms)
        aged = ages.newest_older_than(state.config.history.retention_ms, now_ms)
        state.tree.history.expire(max(wall_ms(), state.tree.time_ms), aged)
        # Otherwise a server that restarts more often than the retention would never drop a change for its age.
        state.tree.history.expire(self._cautious_wall_ms(now_ms) - ages.skew_ms, ages.recovered_zxid)

    def _cautious_wall_ms(self, now_ms: int) -> int:
        """Return the wall clock's time, less whatever it was set forward since startup. `now_ms` is monotonic."""
        return min(wall_ms(), now_ms + self._wall_offset_ms)

    def _sweep(self) -> None:
        """Start a round of deleting expired container and TTL znodes, if this member leads and no round is running."""
        if self._availability.ends_sessions and not self._next_sweep_step:
            self._sweep_step(list(reversed(self._state.tree.kinds)), SWEEPS_PER_ROUND)

    def _sweep_step(self, unseen: list[bytes], limit: int) -> None:
        """Check a chunk of the container and TTL znodes in `unseen`, and propose to delete up to `limit` expired ones.

        Schedules itself for the next chunk. A TTL does not end early if the wall clock is set forward after startup.
        """
        self._next_sweep_step = None
        if not self._availability.ends_sessions:
            return
        now_ms = self._state.monotonic_ms()
        is_older = partial(self._ages.is_older, now_ms, self._cautious_wall_ms(now_ms))
        found = sweep_candidates(self._state.tree, reversed(unseen[-SWEEP_STEP_NODES:]), is_older)
        del unseen[-SWEEP_STEP_NODES:]
        if self._propose_sweeps(found[:limit]) and unseen and len(found) < limit:
            self._next_sweep_step = self._reactor.callLater(SWEEP_PAUSE_S, self._sweep_step, unseen, limit - len(found))

    def _propose_sweeps(self, candidates: list[tuple[bytes, int, int]]) -> bool:
        """Propose to delete each expired znode, given as (path, mzxid, pzxid). Return False at the first failure."""
        time_ms = wall_ms()
        return all(self._backend.propose([sweep_node(time_ms, *candidate)]) for candidate in candidates)

    def _check_tree(self) -> None:
        if not self._state.is_worker:  # the parent process logs the warnings
            self.tree_monitor.check()

    def _run_checks(self) -> None:
        """Log exceeded limits and quotas, and close the connections that timed out or whose login was revoked."""
        state = self._state
        state.client_log.end_period()
        self._limiter.report()
        revocations_of(self._reactor).close_revoked()
        for connection, login in state.admission.revoked_logins():
            self._limiter.cut_off(connection, f"its login with {login} is no longer valid")
        self._check_tree()
        self._sample_ages()  # the history of a quiet tree expires too
        for connection in state.admission.overstayed(state.monotonic_ms()):
            if connection.has_ended:
                connection.abort()  # it is closing, but the client does not read the remaining output
            else:
                limit_ms = state.limits.handshake_timeout_ms
                why = f"sent no connect request within {limit_ms} ms (limits.handshake_timeout_ms)"
                self._limiter.cut_off(connection, why, "handshake_timeout_ms")
