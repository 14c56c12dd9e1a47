"""The connection and size limits of the admin listener and the metrics port.

They allow few connections, because they share a small reserve of file descriptors with the Raft log. At the limit, a
new connection evicts an idle one, so that health probes get through even if a monitor leaks connections.
"""

from __future__ import annotations

import json
from collections import Counter as Tally
from collections.abc import Iterator
from http import HTTPStatus
from typing import Any

from twisted.python.failure import Failure
from twisted.web.resource import Resource

from znoded.access.tls import with_tls
from znoded.admin.listener.gate import Gate
from znoded.common.metrics.metric import PARENT, Metric, counter, gauge
from znoded.config.tls_tables import TlsTable
from znoded.net.http.backpressure import Unread
from znoded.net.http.channel import DONE, REQUEST_TIMEOUT_S, LimitedChannel, LimitedRequest, LimitedSite, Refusal
from znoded.net.listen import Listener, listen
from znoded.net.reactor.interface import Reactor

ADMIN_CONNECTIONS = 48
METRICS_CONNECTIONS = 16
BODY_BYTES = 64 * 1024
#: The body limit for operators: enough for the largest znode of a tenant move, in base64.
OPERATOR_BODY_BYTES = 12 * 1024 * 1024
#: The limit on unread response bytes, over all connections whose write buffer is full.
UNREAD_BYTES = 64 * 1024 * 1024
#: Connections accepted per reactor iteration. Twisted's 100 or more would use up the descriptors in one iteration, and
#: evict a probe before its request is read.
ACCEPTS_PER_ITERATION = 4
#: At the connection limit, a client that has not read its response for this long may be evicted.
STALLED_S = 2.0
CLOSE_REASONS = ("displaced", "busy", "body_too_large", "bad_target", "slow_reader")


class OperatorChannel(LimitedChannel):
    """A connection to the admin or metrics listener. It is closed if the client stops reading a response."""

    site: OperatorSite
    #: When the client connected, got its last response, or stopped reading.
    waits_since_s = 0.0
    _stall_timer: Any = None

    @property
    def is_evictable(self) -> bool:
        """Whether the client is idle, is still sending its request, or has stopped reading."""
        if self.is_blocked:
            return bool(self.site.reactor.seconds() - self.waits_since_s >= STALLED_S)
        return not self.is_answering

    def connectionMade(self) -> None:
        self.waits_since_s = self.site.reactor.seconds()
        super().connectionMade()

    def requestDone(self, request: LimitedRequest) -> None:
        self.waits_since_s = self.site.reactor.seconds()
        super().requestDone(request)

    def pauseProducing(self) -> None:
        if self._stall_timer is None:
            self.waits_since_s = self.site.reactor.seconds()
            self._stall_timer = self.callLater(REQUEST_TIMEOUT_S, self._cut_off)
        super().pauseProducing()

    def resumeProducing(self) -> None:
        self._stop_timer()
        super().resumeProducing()

    def loseConnection(self) -> None:
        self._stop_timer()  # closing has a deadline of its own
        super().loseConnection()

    def connectionLost(self, reason: Failure = DONE) -> None:
        self._stop_timer()
        super().connectionLost(reason)

    def written(self, size_bytes: int) -> None:
        """Count written bytes toward the limit on unread output, above which slow clients are disconnected.

        A single write is capped at half of the limit, so that one huge response, like a watch list, gets through.
        """
        super().written(min(size_bytes, self.site.unread_limit_bytes // 2))

    def cut(self) -> int:
        self.site.closed(self, "slow_reader", f"was the slowest while {self.site.unread_limit_bytes} bytes were unread")
        return super().cut()

    def _cut_off(self) -> None:
        self._stall_timer = None
        self.site.closed(self, "slow_reader", f"did not read its answer for {REQUEST_TIMEOUT_S:.0f} s")
        self.abort()

    def _stop_timer(self) -> None:
        if self._stall_timer is not None:
            self._stall_timer.cancel()
            self._stall_timer = None


class OperatorSite(LimitedSite):
    """The HTTP site of the admin or metrics listener. `name` identifies the listener in logs and metrics."""

    protocol = OperatorChannel  # type: ignore[assignment]

    def __init__(
        self,
        root: Resource,
        reactor: Reactor,
        name: str,
        max_connections: int,
        gate: Gate | None = None,
        unread_limit_bytes: int = UNREAD_BYTES,
    ) -> None:
        super().__init__(root, LimitedRequest, reactor, BODY_BYTES)
        self.unread_limit_bytes = unread_limit_bytes
        self.unread = Unread(reactor, unread_limit_bytes, lambda _count: None)
        self.name = name
        self._gate = gate
        self._max_connections = max_connections
        self._channels: dict[OperatorChannel, None] = {}
        self._closed = dict.fromkeys(CLOSE_REASONS, 0)
        self._listener = Listener(())

    async def open(self, endpoint: str, tls: TlsTable | None = None) -> Listener:
        """Listen at an endpoint."""
        self._listener = await listen(self.reactor, endpoint, with_tls(tls, self, self.reactor))
        self._pace_accepts()
        return self._listener

    def _pace_accepts(self) -> None:
        """Reset each port to ACCEPTS_PER_ITERATION accepts per reactor iteration, as Twisted keeps adjusting that."""
        for port in self._listener.ports:
            port.numberAccepts = ACCEPTS_PER_ITERATION  # type: ignore[attr-defined]

    def accepts_body(self, request: LimitedRequest, size_bytes: int) -> bool:
        """Return whether to accept a request body of this size. Only operators and web UI edits may send large ones."""
        if size_bytes <= BODY_BYTES or self._gate is None:
            return size_bytes <= BODY_BYTES
        is_edit = self._gate.accepts_edit(request.channel.raw_target, size_bytes)
        return is_edit or (size_bytes <= OPERATOR_BODY_BYTES and self._gate.is_operator(request))

    def enter(self, channel: OperatorChannel) -> bool:
        """Register a new connection. Return False if the listener is full and no connection can be evicted.

        The evicted connection is the longest-idle one of the address that has the most evictable connections.
        """
        self.reactor.callLater(0, self._pace_accepts)
        if len(self._channels) >= self._max_connections:
            waiting = [each for each in self._channels if each.is_evictable]
            if not waiting:
                return False
            by_host = Tally(each.host for each in waiting)
            displaced = min(waiting, key=lambda each: (-by_host[each.host], each.waits_since_s))
            self.closed(displaced, "displaced", f"was idle while all {self._max_connections} connections were in use")
            self.leave(displaced)
            displaced.abort()
        self._channels[channel] = None
        return True

    def leave(self, channel: OperatorChannel) -> None:
        self._channels.pop(channel, None)

    def refused(self, channel: OperatorChannel, refusal: Refusal, why: str) -> tuple[int, str, bytes]:
        if refusal is Refusal.BAD_TARGET:
            status = HTTPStatus.BAD_REQUEST
        elif refusal is Refusal.BUSY:
            status, why = HTTPStatus.SERVICE_UNAVAILABLE, f"all {self._max_connections} connections are busy; retry"
        else:
            status, why = HTTPStatus.REQUEST_ENTITY_TOO_LARGE, f"the request body is larger than {BODY_BYTES} bytes"
        self.closed(channel, refusal.name.lower(), why)
        return status, status.phrase, json.dumps({"error": why, "code": refusal.name.lower()}).encode() + b"\n"

    def closed(self, channel: OperatorChannel, reason: str, why: str) -> None:
        """Count a connection that hit a limit under the metric label `reason`, and log its closing with `why`."""
        self._closed[reason] += 1
        channel.log_close(why)

    def metrics(self) -> Iterator[Metric]:
        """Yield the number of open connections, and the number closed for exceeding a limit, by reason."""
        name, text = self.name, "Closed at a limit"
        yield gauge("admin_connections", len(self._channels), "connections", "Open connections", PARENT, listener=name)
        for reason, count in self._closed.items():
            yield counter("admin_connections_closed", count, "connections", text, PARENT, listener=name, reason=reason)
