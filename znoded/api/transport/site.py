"""The HTTP API's Twisted site. It owns what all connections share: the handlers, watch delivery and memory limits."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from znoded.access.requirements import why_api_is_closed
from znoded.access.tls import with_tls
from znoded.api import errors
from znoded.api.backend import Backend
from znoded.api.calls import Channel
from znoded.api.locks.locks import Locks
from znoded.api.transport.connections import ApiChannel, ApiRequest
from znoded.api.transport.dispatch import Api
from znoded.api.transport.large_calls import LargeCalls
from znoded.api.transport.reservations import Reservations
from znoded.api.watches.feed import Feed
from znoded.common.metrics.metric import PARENT, Metric, counter, gauge
from znoded.config.memory import client_bytes
from znoded.net.balancers import Balancers
from znoded.net.http.backpressure import Unread
from znoded.net.http.channel import LimitedSite, Refusal
from znoded.net.listen import Listener, listen

#: Requests may be this many times as large as the command that they become: base64, escapes, names of fields.
BODY_FACTOR = 3
#: How long a stopping member waits for the withdrawal of the lock waiters that cannot keep their place.
STOP_TIMEOUT_S = 3.0

log = Logger()


class ApiSite(LimitedSite):
    """One member's HTTP API server. It dispatches calls, serves watches and locks, and limits connections."""

    name = "API"
    balancers_key = "api.proxy_protocol_from"
    protocol = ApiChannel  # type: ignore[assignment]
    open_channels: set[ApiChannel]  # type: ignore[assignment]

    def __init__(self, backend: Backend, unread: Unread | None = None, large_calls: LargeCalls | None = None) -> None:
        """Create the site. A proxy's sites, one per cluster, share their memory limits: `unread` and `large_calls`."""
        self.backend = backend
        reactor = backend.reactor
        self.unread = unread or Unread(reactor, backend.state.limits.api_unread_bytes, self._on_readers_cut)
        self.feed = Feed(
            state=backend.state,
            availability=backend.availability,
            limiter=backend.limiter,
            reactor=reactor,
            reads=backend.reads,
            waiting=backend.waiting,
            explain=backend.tenants.explain,
            unread=self.unread,
        )
        self.value_limit_bytes = self.backend.value_limit_bytes
        self._connections: dict[str, int] = {}
        self.connections_count = 0
        capacity_bytes = client_bytes(backend.state.config) // 2  # half for lock waits and streams, half for the rest
        self.reservations = Reservations(capacity_bytes)
        self.large_calls = large_calls or LargeCalls(
            backend.state.config, reactor, backend.waiting, backend.reads.turns, self.value_limit_bytes
        )
        #: The number of finished requests, by operation (`none` if not routed) and result.
        self.requests: Counter[tuple[str, str]] = Counter()
        #: The running requests. One that waits for a lock or an election maps to its connection, any other to None.
        self.in_flight: dict[Deferred[Any], Channel | None] = {}
        self.locks = Locks(self.backend)
        self.api = Api(
            backend=self.backend,
            feed=self.feed,
            locks=self.locks,
            large_calls=self.large_calls,
            reservations=self.reservations,
            requests=self.requests,
            in_flight=self.in_flight,
        )
        super().__init__(self.api, ApiRequest, reactor, BODY_FACTOR * backend.state.limits.frame_bytes)
        self.bodies_limit_bytes = min(self.bodies_limit_bytes, max(capacity_bytes, self.body_limit_bytes))

    def _on_readers_cut(self, count: int) -> None:
        self.backend.limiter.hit("api_unread_bytes", "API clients", "the slowest readers are cut off", count)

    def start(self) -> None:
        """Start following the tree's changes, for waiting calls and watches. Call this once the member is serving."""
        if why := why_api_is_closed(self.backend.state.config):
            log.error("the HTTP API refuses its callers, because {why}", why=why)
        self.backend.start()
        self.feed.start()

    async def listen(self, endpoint: str) -> Listener:
        """Open the API's port with its TLS and PROXY protocol settings. Raises CannotListenError or TlsFilesError."""
        balancers = Balancers(
            self.reactor,
            self.balancers_key,
            self.backend.state.config.api.proxy_protocol_from,
            self.backend.state.limits.handshake_timeout_ms,
            lambda: self.backend.state.api_connections - self.connections_count,
        )
        factory = with_tls(self.backend.state.config.api.tls, self, self.reactor)
        return await listen(self.reactor, endpoint, factory, balancers=balancers)

    async def stop(self) -> None:
        """End all streams and calls, wait for pending withdrawals from locks, and stop following the tree."""
        self.feed.stop()
        for task in list(self.in_flight):
            task.cancel()
        await self.backend.waiting.idle(STOP_TIMEOUT_S)
        self.backend.stop()

    def movable(self) -> list[ApiChannel]:
        """Return the connections on which no call waits for a lock, and which can thus be closed to rebalance load."""
        return list(self.open_channels.difference(self.in_flight.values()))

    def enter(self, channel: ApiChannel) -> bool:
        """Register a new connection. Return False if the total or per-address connection limit rejects it."""
        host = channel.host
        count = self._connections.get(host, 0)
        is_full = self.connections_count >= self.backend.state.api_connections
        if is_full or 0 < self.backend.state.limits.api_connections_per_address <= count:
            limit = "api_connections" if is_full else "api_connections_per_address"
            self.backend.limiter.hit(limit, host, "a connection is refused")
            return False
        self.connections_count += 1
        self._connections[host] = count + 1
        return True

    def leave(self, channel: ApiChannel) -> None:
        """Unregister a connection that `enter` accepted."""
        host = channel.host
        self.connections_count -= 1
        self._connections[host] -= 1
        if not self._connections[host]:
            del self._connections[host]

    def refused(self, channel: ApiChannel, refusal: Refusal, why: str) -> tuple[int, str, bytes]:
        if refusal is Refusal.BAD_TARGET:
            error = errors.bad_request(why)
        elif refusal is Refusal.LINE_TOO_LONG:
            error = errors.line_too_long()
        else:
            error = errors.busy() if refusal is Refusal.BUSY else errors.value_too_large(self.value_limit_bytes)
        if refusal is Refusal.BODY_TOO_LARGE:
            self.backend.limiter.hit("frame_bytes", channel.host, "an API request is refused")
        self.api.count_refusal(channel, error)
        return error.status, error.code, error.encoded

    def metrics(self) -> Iterator[Metric]:
        """Yield all the API's metrics. docs/reference/metrics.md lists each with its unit."""
        yield from self.request_metrics()
        yield from self.connection_metrics()
        yield from self.stream_metrics()

    def request_metrics(self) -> Iterator[Metric]:
        """Yield the counts of finished requests, by operation and result."""
        for (operation, result), count in sorted(self.requests.items()):
            yield counter("api_requests", count, "requests", "Answered", PARENT, operation=operation, result=result)

    def connection_metrics(self) -> Iterator[Metric]:
        """Yield the metrics of connections and unread output. A proxy counts these over all clusters that it serves."""
        yield counter("api_slow_readers_cut", self.unread.cut_count, "clients", "Cut off for unread output", PARENT)
        yield gauge("api_connections", self.connections_count, "connections", "Open connections", PARENT)
        yield gauge("api_unread_bytes", self.unread.total_bytes, "bytes", "Output that clients have not read", PARENT)

    def stream_metrics(self) -> Iterator[Metric]:
        """Yield the metrics of long-running calls: streams and lock waits."""
        yield gauge("api_streams", len(self.feed), "streams", "Open watches and observers", PARENT)
        yield gauge("api_stream_lag", self.feed.lag, "revisions", "Lag of the stream furthest behind", PARENT)
        yield gauge(
            "api_waiting_acquires", self.locks.waiting_count, "requests", "Waiting for a lock or an election", PARENT
        )
