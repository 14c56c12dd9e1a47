"""Decides when a proxy replaces its upstream, and by which server.

A late upstream (see `liveness.py`) is replaced once another server proves to have a leader. In the same way a proxy
moves to a member that is healthier or in its own zone, or else to the leader.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from znoded.common.backoff import Backoff
from znoded.config import ConfigError
from znoded.net.reactor.interface import Reactor
from znoded.proxy.copy import Copy
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Welcome
from znoded.proxy.leader_search import LeaderSearch
from znoded.proxy.link import Link, Route
from znoded.proxy.liveness import Liveness
from znoded.proxy.proposals import Proposals
from znoded.proxy.reads import Reads
from znoded.proxy.search import SPARE_S, Addresses, Search
from znoded.proxy.subscription import Subscription
from znoded.server.limiter import MIN_WINDOW_WRITES
from znoded.server.state import ServerState
from znoded.zab_raft.replica.fitness.ranking import FAR, FIT, UNFIT
from znoded.zab_raft.replica.fitness.report import LASTING_S, WINDOW_S

#: A snapshot may stall for this many election timeouts before the proxy searches for another upstream.
SNAPSHOT_ELECTIONS = 5
#: The longest grace period of a new upstream, in election timeouts. It starts at 1 and doubles after each switch that
#: did not help. Sessions must outlast it if the upstream hangs. Progress of a large frame restarts the period.
MAX_BACKOFF_ELECTIONS = 4


class FailoverListener(Protocol):
    """What failover needs from the part of a proxy that serves clients."""

    @property
    def has_storm(self) -> bool: ...

    def inherit(self, settings: Mapping[str, Any]) -> None:
        """Apply the settings received from an upstream. Raises ConfigError."""


class Failover:
    """Searches for a server when the proxy's upstream is missing, failing or inferior, and moves `subscription` to it.

    `on_switch(link)` is called just before the proxy subscribes to a new upstream.
    """

    def __init__(
        self,
        *,
        state: ServerState,
        reactor: Reactor,
        route: Route,
        addresses: Addresses,
        shuffle: Callable[[list[str]], None],
        subscription: Subscription,
        liveness: Liveness,
        copy: Copy,
        proposals: Proposals,
        reads: Reads,
        on_switch: Callable[[Link], None],
    ) -> None:
        self._state = state
        self._reactor = reactor
        self._addresses = addresses
        self._shuffle = shuffle
        self._subscription = subscription
        self._liveness = liveness
        self._copy = copy
        self._proposals = proposals
        self._reads = reads
        self._on_switch = on_switch
        #: The search among all addresses. It knows why each of them last failed.
        self.search = Search(reactor, route, self._shuffled_addresses(), self._choose, self._lost)
        self._leader_search = LeaderSearch(
            reactor, route, addresses.configured, is_suitable=self._is_no_worse, move=self._follow, on_lost=self._lost
        )
        self._grade: int = FIT  # the upstream's health, as it reported it
        self._grace_until_s = 0.0  # the end of the upstream's grace period
        self._failed_switches = 0  # upstreams abandoned since one last worked well
        self._search_backoff = Backoff(LASTING_S, 4 * LASTING_S)  # between searches for a better upstream
        self._search_until_s = 0.0

    def start(self, listener: FailoverListener) -> None:
        self._listener = listener

    def tick(self, now_s: float, was_busy: bool) -> None:
        """Start, continue or end the searches for another upstream. Call this periodically.

        `was_busy` means that the proxy was overloaded since the last call, which rules out a move to the leader.
        """
        link = self._subscription.link
        if link is not None and link.is_receiving_frame():
            self.frame_advanced(link)
        if any(self._drawbacks) and len(self._addresses.all) > 1 and self._search_backoff.is_due(now_s):
            self._search_until_s = now_s + WINDOW_S
        if self._should_switch or self._leader_is_silent or now_s < self._search_until_s:
            self.search.dial_next()
            self._choose()
        else:
            self.search.stop()
            if self._reads.fresh_s > self._grace_until_s:
                self._failed_switches = 0
        if self._is_calm and not was_busy:
            self._leader_search.tick(self._state.tree.term, self._liveness.election_s)
        else:
            self._leader_search.interrupt()

    def stop(self) -> None:
        """End the searches, and close their connections. The current upstream is left alone."""
        self.search.stop()
        self._leader_search.interrupt()

    def addresses_changed(self) -> None:
        """Search the current list of addresses from now on."""
        self.search.set_addresses(self._shuffled_addresses())

    def record_grade(self, grade: int) -> int:
        """Record the health grade that the upstream reports, and return the grade that this proxy takes on.

        A proxy caps it at UNFIT, which makes it look for another upstream. The worst grade, FAILING, also sends clients
        away. Only a worker process takes that on: it has no other upstream.
        """
        if self._grade < min(grade, UNFIT):  # an upstream that has become worse may now have a better rival
            self._search_backoff.reset()
        self._grade = grade
        return grade if self._state.is_worker else min(grade, UNFIT)

    def _shuffled_addresses(self) -> list[str]:
        """Return the upstream addresses in random order, so that proxies spread over the members."""
        order = self._addresses.all
        self._shuffle(order)
        return order

    # ---- when to leave the upstream

    @property
    def _should_switch(self) -> bool:
        if self._subscription.link is None:
            return True
        # In a reconnect storm every upstream is slow, and a change would interrupt the reports of resumed sessions.
        is_slow = self._reads.took_s > self._liveness.election_s and not self._listener.has_storm
        lacks_writes = not (self._subscription.accepts_writes or self._subscription.is_closing)
        is_poor = self._liveness.is_late or is_slow or lacks_writes
        return is_poor and self._reactor.seconds() > self._grace_until_s

    @property
    def _leader_is_silent(self) -> bool:
        """Whether the upstream is the leader, and has sent no answer and no command for half an election timeout.

        The proxy then dials the others already, so that it can switch as soon as one of them reports a later term.
        """
        since_s = self._reads.unanswered_since_s
        is_leader = self._leader_search.leading_term == self._state.tree.term
        if since_s is None or not is_leader or len(self._addresses.all) == 1:
            return False
        return self._reactor.seconds() - max(since_s, self._liveness.committed_s) > self._liveness.election_s / 2

    @property
    def _is_writable(self) -> bool:
        return self._subscription.accepts_writes and not self._subscription.is_closing

    @property
    def _is_calm(self) -> bool:
        """Whether the upstream accepts writes and answers promptly, and this proxy is not overloaded."""
        is_prompt = not self._liveness.is_late and self._liveness.lag_ms < 1000 * self._liveness.probe_s
        is_overloaded = len(self._proposals) >= MIN_WINDOW_WRITES or self._listener.has_storm
        return is_prompt and self._is_writable and not is_overloaded

    @property
    def _drawbacks(self) -> tuple[bool, ...]:
        """Whether the current upstream is (unhealthy, in another zone, far from a quorum); empty if it is silent."""
        welcome = None if self._liveness.is_late or self._subscription.link is None else self._subscription.link.welcome
        return self._drawbacks_of(self._grade, welcome.zone) if welcome else ()

    def _drawbacks_of(self, grade: int, zone: str) -> tuple[bool, ...]:
        """Return whether a server is (unhealthy, in another zone, slow to reach a quorum), to rank it as upstream."""
        return grade >= UNFIT, self._state.config.zone not in ("", zone), grade == FAR

    def extend_grace(self) -> None:
        """Restart the grace period in which the current upstream is not replaced.

        A switch discards a frame in transit, so without this a large frame would never get through a slow link.
        """
        backoff = min(1 << max(0, self._failed_switches - 1), MAX_BACKOFF_ELECTIONS)
        elections = max(backoff, SNAPSHOT_ELECTIONS if self._copy.awaits_snapshot else 1)
        self._grace_until_s = self._reactor.seconds() + elections * self._liveness.election_s

    def frame_advanced(self, link: Link) -> None:
        """Keep the current upstream for longer while a large frame is in transit, since a switch would discard it.

        The exception is the first switch, which is worth trying because another server may be faster, provided that
        another address is known and no snapshot is loading.
        """
        if self._failed_switches or self._copy.awaits_snapshot or len(self._addresses.all) == 1:
            self.extend_grace()
        if self._copy.awaits_snapshot:  # an empty report as a keepalive: the upstream drops a silent proxy
            link.send(wire.encode(wire.Kind.TELL))

    # ---- which server to follow

    def _choose(self) -> None:
        """Switch to the first dialled server that is a suitable upstream, preferring one that needs no snapshot."""
        now_s = self._reactor.seconds()
        is_alone = len(self._addresses.all) == 1
        for link in self.search.candidates:
            assert link.welcome is not None
            is_seamless = self._is_seamless(link.welcome)
            is_last_resort = not self._copy.cluster or is_alone or now_s - link.welcomed_s > SPARE_S / 2
            if why := self._why_not_cluster(link.welcome):
                self.search.reject(link, why)
            elif not self._should_switch:
                is_better = self._drawbacks_of(link.welcome.grade, link.welcome.zone) < self._drawbacks
                is_better |= self._leader_is_silent and link.welcome.term > self._state.tree.term
                may_be_below = link.welcome.proxy_id and self._state.config.proxy.listen
                if is_better and is_seamless and link.welcome.writable and not may_be_below:
                    self._subscribe(link, link.welcome)
                    return
            elif self._is_as_busy(link, now_s):
                continue
            elif (is_seamless or is_last_resort) if self._liveness.is_late else (is_seamless and link.welcome.writable):
                self._subscribe(link, link.welcome)
                return

    def _is_seamless(self, welcome: Welcome) -> bool:
        """Return whether a server can resume this proxy's stream of commands without a snapshot."""
        return welcome.cluster == self._copy.cluster and welcome.oldest_index <= self._copy.position.log_index

    def _is_no_worse(self, welcome: Welcome) -> bool:
        """Return whether a server ranks at least as well as the upstream, and clients would not notice a move to it."""
        current = self._subscription.link.welcome if self._subscription.link and self._is_calm else None
        return (
            current is not None
            and self._drawbacks_of(welcome.grade, welcome.zone) <= self._drawbacks
            and self._is_seamless(welcome)
            and welcome.writable
            and welcome.settings == current.settings
        )

    def _is_as_busy(self, candidate: Link, now_s: float) -> bool:
        """Return whether `candidate` answered about as slowly as the current upstream, so failover would not help."""
        has_commits = now_s - self._liveness.committed_s < self._liveness.election_s
        is_streaming = self._subscription.is_started and self._is_writable and has_commits
        assert candidate.opened_s is not None
        return is_streaming and 3 * (candidate.welcomed_s - candidate.opened_s) > now_s - self._reads.fresh_s

    def _why_not_cluster(self, welcome: Welcome) -> str:
        """Return why an upstream from a different cluster is rejected, or "" if its cluster is acceptable.

        Alternating between two clusters would grant each lock twice. So the proxy changes clusters only if a majority
        of its configured addresses lead to the new one, which can hold for only one cluster.
        """
        own, configured = self._copy.cluster, self._addresses.configured
        count = sum(self.search.clusters.get(address) == welcome.cluster for address in configured)
        if own in ("", welcome.cluster) or 2 * count > len(configured):
            return ""
        return (
            f"it belongs to cluster {welcome.cluster}, and this proxy follows cluster {own} until a majority of "
            "proxy.upstream belongs to another, or it is restarted"
        )

    def _subscribe(self, link: Link, welcome: Welcome) -> None:
        try:
            self._listener.inherit(welcome.settings)
        except ConfigError as error:
            self.search.reject(link, " ".join(str(error).split()))
            return
        self.search.take(link)
        self._follow(link)

    def _follow(self, link: Link) -> None:
        """Leave the current upstream, and follow the server at `link`."""
        welcome = link.welcome
        assert welcome is not None
        was_silent = self._leader_is_silent
        self.search.dial_last(link.address)
        self._leader_search.followed(link)
        if welcome.members:
            self._addresses.met_member()
        self._addresses.avoid(welcome.left_behind)
        if old := self._subscription.leave(is_moving=not (self._liveness.is_late or self._should_switch or was_silent)):
            old.close()
            self._failed_switches += 1
        self._grade, self._search_until_s = FIT, 0.0
        self._on_switch(link)
        self._subscription.follow(link)
        self.extend_grace()

    def _lost(self, link: Link, why: str) -> None:
        if link is self._subscription.link:
            if self._state.config.proxy.listen and not self._liveness.is_late:
                self.search.stop()  # a candidate may have reached the leader through this proxy
            self._subscription.leave()
            self._leader_search.interrupt()
            self.search.failed(link.address, why)
            self.search.dial_next()
