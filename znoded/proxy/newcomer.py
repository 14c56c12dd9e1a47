"""Lets a server that is configured as a member, but is not in the cluster's membership yet, run as a proxy meanwhile.

It is a member or a proxy, never both: as a proxy it has no peer port and no Raft, and its data directory is untouched.
So it joins afterwards by the same rules as any new or removed member.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from znoded.access.requirements import why_not_anonymous_proxy
from znoded.common.addresses import host_of, is_loopback
from znoded.config import Config
from znoded.config.proxy_file import history_in_memory
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.proxy.link import route_of
from znoded.proxy.search import Search
from znoded.proxy.upstream import Upstream
from znoded.tree.tree import Tree
from znoded.zab_raft.membership.members import Membership

CHECK_S = 0.2
#: The delay before switching to proxy mode. A server that is added within it joins directly.
WAIT_S = 5.0
#: After this long without an upstream, switch back to member mode: the others may need this server to bootstrap.
STRANDED_S = 10.0


def as_proxy(config: Config) -> Config:
    """Return a member's configuration as that of a proxy whose upstreams are the other configured members."""
    return replace(
        config,
        proxy=replace(config.proxy, upstream=_others(config), zone=config.zone),
        history=history_in_memory(config.history),
        migrate=None,
    )


def may_follow(config: Config) -> bool:
    """Return whether the other members would take this server as a proxy, judging by its own configuration."""
    cell = config.cluster
    if config.proxy.secret_file or cell.secret_file or cell.secret or cell.tls:
        return True
    hosts = {host_of(each.peer) for each in cell.members.values()}
    return not why_not_anonymous_proxy(config, is_local=len(hosts) == 1 or all(map(is_loopback, hosts)))


def _others(config: Config) -> tuple[str, ...]:
    return tuple(each.peer for number, each in config.cluster.members.items() if number != config.member)


class UnlistedMonitor:
    """Detects that this server is missing from the cluster's membership, and then calls `then()`.

    While `is_waiting()` says that this server has yet to join, it asks the other members for their member lists. It
    stops once `has_leader()` is true.
    """

    def __init__(
        self,
        config: Config,
        reactor: Reactor,
        is_waiting: Callable[[], bool],
        has_leader: Callable[[], bool],
        then: Callable[[], None],
    ) -> None:
        self._has_leader = has_leader
        self._config = config
        self._reactor = reactor
        self._is_waiting = is_waiting
        self._then = then
        self._since_s = reactor.seconds()
        self._search: Search | None = None
        self._timer = Periodic(reactor, self._check)

    def start(self) -> None:
        self._timer.start(CHECK_S, now=False)

    def stop(self) -> None:
        self._timer.stop()
        self._end_search()

    def _end_search(self) -> None:
        if search := self._search:
            self._search = None
            search.stop()

    def _check(self) -> None:
        config, now_s = self._config, self._reactor.seconds()
        if self._has_leader():
            self.stop()
            return
        if not self._is_waiting():
            self._since_s = now_s
            self._end_search()
        if now_s - self._since_s < WAIT_S:
            return
        if self._search is None:
            route = route_of(config, self._reactor)
            self._search = Search(self._reactor, route, _others(config), lambda: None, lambda *_: None, is_quiet=True)
        lists = [link.welcome.members for link in self._search.candidates if link.welcome and link.welcome.members]
        if lists and not any(config.member in members for members in lists):
            self.stop()
            self._then()
        else:
            self._search.dial_next()


class RejoinMonitor:
    """Tells a new member that runs as a proxy until it is added when to switch to member mode, by `then(why)`.

    It switches once the membership lists it. It also switches if it has long reached no member with a leader, because
    the others may need this server to bootstrap the cluster.
    """

    def __init__(
        self, number: int, reactor: Reactor, tree: Tree, upstream: Upstream, then: Callable[[str], None]
    ) -> None:
        self._number = number
        self._reactor = reactor
        self._tree = tree
        self._upstream = upstream
        self._then = then
        self._reached_s = reactor.seconds()
        self._timer = Periodic(reactor, self._check)

    def start(self) -> None:
        self._timer.start(CHECK_S, now=False)

    def stop(self) -> None:
        self._timer.stop()

    def _check(self) -> None:
        now_s, membership = self._reactor.seconds(), self._tree.membership
        if self._upstream.reaches_leader or (self._upstream.address and self._upstream.stall):
            self._reached_s = now_s
        if membership and self._number in Membership.decode(membership).by_number:
            self._then("this server was added to the cluster, and joins it as a member")
        elif now_s - self._reached_s > STRANDED_S:
            self._then(f"no member with a leader was reached for {STRANDED_S:g} s; waiting as a new member again")
