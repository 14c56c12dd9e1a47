"""Moves a proxy from a follower to the leader, which saves its clients a round trip, if the leader has few proxies.

The move is optional, so any doubt stops it: overload, a recent election, or a leader that is worse in some other way.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf

from znoded.common.backoff import Backoff
from znoded.net.reactor.interface import Reactor
from znoded.proxy.feed.wire import FEW_PROXIES, Welcome
from znoded.proxy.link import Link, Route
from znoded.proxy.search import Search
from znoded.zab_raft.replica.fitness.ranking import DISTANCE_MARGIN_MS
from znoded.zab_raft.replica.fitness.report import LASTING_S, WINDOW_S

#: For how many election timeouts the leader must be unchanged, and the proxy not overloaded, before a move.
STABLE_ELECTIONS = 5


class LeaderSearch:
    """Looks for the leader among the configured `addresses`, and calls `move(link)` if the proxy should follow it.

    `is_suitable(welcome)` tells whether a server is at least as good as the current upstream, and needs no snapshot.
    `on_lost(link, why)` is called when a link that was passed to `move` closes.
    """

    def __init__(
        self,
        reactor: Reactor,
        route: Route,
        addresses: Sequence[str],
        *,
        is_suitable: Callable[[Welcome], bool],
        move: Callable[[Link], None],
        on_lost: Callable[[Link, str], None],
    ) -> None:
        self._reactor = reactor
        self._addresses = addresses
        self._is_suitable = is_suitable
        self._move = move
        self._search = Search(reactor, route, addresses, self._choose, on_lost, is_quiet=True)
        self._backoff = Backoff(LASTING_S, 4 * LASTING_S)
        self._upstream: Link | None = None
        self._term = 0
        #: The last term whose leader the proxy has followed. If it left that leader, it had a reason not to return.
        self._followed_term = 0
        #: The term in which the current upstream is known to have led; 0 if there is none.
        self.leading_term = 0
        self._stable_since_s = self._until_s = -inf

    def followed(self, link: Link) -> None:
        """Note that `link` is the proxy's new upstream, whoever chose it."""
        assert link.welcome is not None
        self._upstream, self.leading_term = link, 0
        if link.welcome.leads:
            self._followed_term = self.leading_term = link.welcome.term
        self.interrupt()

    def interrupt(self) -> None:
        """End any search, and start the wait for a stable leadership again."""
        self._stable_since_s = self._reactor.seconds()
        self._end()

    def tick(self, term: int, election_s: float) -> None:
        """Start, continue or end a search. Call this periodically while the upstream answers promptly."""
        now_s = self._reactor.seconds()
        if term != self._term:
            self._term = term
            self.interrupt()
        is_stable = now_s - self._stable_since_s >= STABLE_ELECTIONS * election_s
        if is_stable and self._may_gain and self._backoff.is_due(now_s):
            self._until_s = now_s + WINDOW_S
        if now_s < self._until_s:
            self._search.dial_next()
        else:
            self._end()

    @property
    def _may_gain(self) -> bool:
        """Whether a search is worth its connections.

        Only the first few proxies of each member search. They are enough to fill the leader, and it is spared the
        handshakes of all the others. A proxy that follows another proxy stays in its chain.
        """
        link = self._upstream
        if link is None or link.welcome is None or self._term == self._followed_term:
            return False
        has_choice = any(address != link.address for address in self._addresses)
        return has_choice and not link.welcome.proxy_id and link.welcome.proxies < FEW_PROXIES

    def _end(self) -> None:
        self._until_s = -inf
        self._search.stop()

    def _choose(self) -> None:
        """End the search once the leader has answered, and move to it if it invites the proxy and is no worse."""
        current = self._upstream
        assert current is not None
        for link in self._search.candidates:
            welcome = link.welcome
            assert welcome is not None
            if not welcome.leads or welcome.term != self._term:
                continue
            if link.address == current.address:
                self._followed_term = self.leading_term = welcome.term
            elif welcome.invites and self._is_suitable(welcome) and not _is_farther(link, current):
                self._search.take(link)
                self._move(link)
            self._end()
            return


def _is_farther(link: Link, other: Link) -> bool:
    """Return whether `link` has a clearly longer round trip than `other`, which would make reads slower."""
    return link.round_trip_s > 2 * other.round_trip_s + DISTANCE_MARGIN_MS / 1000
