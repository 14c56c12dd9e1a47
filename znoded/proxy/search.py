"""Finds a server for a proxy to use as its upstream, by dialling addresses in turn without waiting for any that hang.

It tries the configured addresses, and the members' addresses from the proxy's copy of the tree. If no member's address
is among the configured ones, as behind a tunnel or load balancer, the members are dialled only after a membership
change, and never by a proxy that has only had other proxies as its upstream.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.common.addresses import is_wildcard
from znoded.common.backoff import Backoff
from znoded.net.rate_limited_log import printable
from znoded.net.reactor.interface import Reactor
from znoded.proxy.link import Link, Route
from znoded.zab_raft.membership.members import Membership


class Addresses:
    """The possible upstream addresses: those in `proxy.upstream`, and those learned from the membership."""

    def __init__(self, configured: Iterable[str]) -> None:
        self.configured = list(dict.fromkeys(configured))
        self.left_behind: frozenset[str] = frozenset()
        self._membership = b""
        self._members: list[str] = []
        self._has_met_member = False
        self._follows_members = False

    @property
    def all(self) -> list[str]:
        """The upstream addresses to try. The configured ones always stay, since a restored cluster may start there."""
        return list(dict.fromkeys([*self.configured, *(self._members if self._follows_members else ())]))

    @property
    def warning(self) -> str:
        """A warning if this proxy knows too few upstreams to fail over; else empty. Empty for a standalone upstream."""
        if not self._members:
            return ""
        findings = []
        if len(self._members if self._follows_members else self.configured) == 1:
            findings.append("it has a single upstream left")
        listed = len(set(self._members).intersection(self.configured))
        if self._follows_members and listed < min(2, len(self._members)):
            findings.append(
                f"proxy.upstream has {listed} of the {len(self._members)} peer addresses of the members, and a "
                "restarted proxy knows no others"
            )
        return "; ".join(findings)

    def met_member(self) -> None:
        """Record that this proxy has had a member as its upstream, rather than only other proxies."""
        self._has_met_member = True

    def avoid(self, left_behind: Iterable[str]) -> None:
        """Make `learn` ignore the addresses `left_behind`, where the cluster that this one was copied from may run."""
        if self.left_behind != (addresses := frozenset(left_behind)):
            self.left_behind, self._membership = addresses, b""

    def learn(self, membership: bytes) -> bool:
        """Update the members' addresses from an encoded membership. Return whether they changed."""
        if membership == self._membership:
            return False
        self._membership, before = membership, self._members
        members = Membership.decode(membership).members.values() if membership else ()
        self._members = sorted({each.peer for each in members if not is_wildcard(each.peer)} - self.left_behind)
        if self._members == before:
            return False
        is_direct = not set(self._members).isdisjoint(self.configured)
        self._follows_members |= is_direct or (self._has_met_member and bool(before))
        return True


log = Logger()

#: The bounds of the delay before a failed address is retried. It doubles with each consecutive failure.
MIN_RETRY_S = 0.05
MAX_RETRY_S = 1.0
#: A candidate that is not chosen within this time after its WELCOME is disconnected.
SPARE_S = 1.0
#: A link without a WELCOME after this time is redialled: DNS or a load balancer may lead to a better server.
WELCOME_S = 5.0
#: The minimum interval between identical warnings about one address.
LOG_AGAIN_S = 60.0


class Search:
    """Dials the servers that a proxy could use as its upstream, and holds the connections until one is chosen.

    `on_welcome()` is called when a connection becomes usable, and `on_lost(link, why)` when the chosen one closes.
    """

    def __init__(
        self,
        reactor: Reactor,
        route: Route,
        addresses: Sequence[str],
        on_welcome: Callable[[], None],
        on_lost: Callable[[Link, str], None],
        *,
        is_quiet: bool = False,
    ) -> None:
        """Prepare to look for an upstream server among `addresses`, in order. Failures are logged unless `is_quiet`."""
        self._is_quiet = is_quiet
        self._reactor = reactor
        self._route = route
        self._dial_order = list(addresses)
        self._on_welcome = on_welcome
        self._on_lost = on_lost
        self._links: dict[str, Link] = {}
        self._dialling: dict[Link, Deferred[Any]] = {}
        self._retry: dict[str, tuple[float, Backoff]] = {}  # address -> (next retry time, backoff)
        self._logged: dict[str, tuple[str, float]] = {}
        #: By address: the reason for the last failure, and the cluster id in the last WELCOME.
        self.failures: dict[str, str] = {}
        self.clusters: dict[str, str] = {}

    @property
    def candidates(self) -> list[Link]:
        """The open connections that the proxy can choose from: those whose server has reported that it has a leader."""
        return [link for link in self._links.values() if link.welcome is not None and not link.closing]

    def dial_next(self) -> None:
        """Close connections that stayed unused or unanswered too long, and dial the next address not in backoff.

        The current upstream's address is tried too, but last: DNS or a load balancer may now lead to a better server.
        """
        now_s = self._reactor.seconds()
        for link in self.candidates:
            if now_s - link.welcomed_s > SPARE_S:
                self.reject(link)
        for link in list(self._links.values()):
            if link.welcome is None and link.opened_s is not None and now_s - link.opened_s > WELCOME_S:
                self.reject(link, f"it confirmed no read within {WELCOME_S:g} s; it may have no leader")
                del self._retry[link.address]  # no backoff, so that the end of an election is noticed at once
        for address in self._dial_order:
            if address not in self._links and self._retry.get(address, (0.0,))[0] <= now_s:
                self.dial_last(address)
                link = self._links[address] = Link(self._reactor, self._route, address, self)
                self._dialling[link] = dialling = link.dial()
                dialling.addBoth(self._dialled, link)
                return

    def dial_last(self, address: str) -> None:
        """Move `address` to the end of the order in which addresses are dialled."""
        self._dial_order.sort(key=lambda each: each == address)

    def set_addresses(self, addresses: Sequence[str]) -> None:
        """Replace the addresses to search. New addresses are tried last, in the given order."""
        for gone in set(self._dial_order).difference(addresses):
            self._dial_order.remove(gone)
            for known in self._retry, self._logged, self.failures, self.clusters:
                known.pop(gone, None)
        self._dial_order += [address for address in addresses if address not in self._dial_order]

    def take(self, link: Link) -> None:
        """Hand `link` over to the caller as the chosen upstream, and close the other links."""
        del self._links[link.address]
        self.failures.pop(link.address, None)
        self.stop()

    def succeeded(self, address: str) -> None:
        """Reset the delay before `address` is dialled again, because its server has proved to be a working upstream."""
        self._retry.pop(address, None)

    def reject(self, link: Link, why: str = "") -> None:
        """Close the connection to a server that was not chosen as upstream, and back off from it. Log `why`, if any."""
        del self._links[link.address]
        link.close()
        self.failed(link.address, why)

    def failed(self, address: str, why: str) -> None:
        """Back off from dialling `address` after a failure, and log `why`, if any, at a limited rate."""
        now_s = self._reactor.seconds()
        backoff = self._retry[address][1] if address in self._retry else Backoff(MIN_RETRY_S, MAX_RETRY_S)
        self._retry[address] = now_s + backoff.next(), backoff
        if not why:
            return
        self.failures[address] = why = printable(why)
        logged, logged_s = self._logged.get(address, ("", 0.0))
        if not self._is_quiet and (why != logged or now_s - logged_s > LOG_AGAIN_S):
            self._logged[address] = why, now_s
            log.warn("cannot follow upstream {address}: {why}", address=address, why=why)

    def stop(self) -> None:
        """Stop looking for an upstream: cancel the dials, and close all connections except the one already chosen."""
        links, self._links = self._links, {}
        for link in links.values():
            if link in self._dialling:
                self._dialling[link].cancel()
            elif link.transport is not None:
                link.close()

    def _dialled(self, result: object, link: Link) -> None:
        del self._dialling[link]
        if isinstance(result, Failure):
            self.lost(link, result.getErrorMessage() or type(result.value).__name__)

    # ---- LinkEvents

    def welcomed(self, link: Link) -> None:
        if link.welcome is not None and self._links.get(link.address) is link:
            self.clusters[link.address] = link.welcome.cluster
            self._on_welcome()

    def lost(self, link: Link, why: str) -> None:
        if self._links.get(link.address) is not link:
            self._on_lost(link, why)
            return
        del self._links[link.address]
        self.failed(link.address, why)
        self.dial_next()
