"""A proxy's second connection to its upstream, which keeps sessions alive while large frames delay the main one.

It carries only the reports of which sessions are active, and the leader's acknowledgements. An acknowledgement does not
prove that the proxy's tree is current. But it suffices to keep serving a session that has not timed out, since the
leader cannot have expired a session that was reported in time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred

from znoded.jute.primitives import LONG, JuteError, Reader
from znoded.net.reactor.interface import Reactor
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind
from znoded.proxy.link import Link, Route
from znoded.proxy.reads import ReadCallback, Reads

#: How long the connection stays open after the main stream was last delayed.
LINGER_S = 5.0
#: Multiplies the timeout while connecting, which takes several round trips.
DIAL_TIMEOUTS = 3


class ReportLink:
    """A proxy's second connection to its upstream, for reporting active sessions. `report_again()` resends them."""

    def __init__(self, reactor: Reactor, route: Route, report_again: Callable[[], None]) -> None:
        self._reactor = reactor
        self._route = route
        self._report_again = report_again
        self._link: Link | None = None
        self._dialling: Deferred[Any] | None = None
        self._cluster = ""
        self._proxy_id = 0  # the id of the main stream's upstream when this connection was dialled
        self._reads = Reads(reactor.seconds())
        self._needed_s = self._retry_s = 0.0
        #: Whether the WELCOME has arrived, and whether a report has been confirmed since.
        self.is_open = self.confirms = False

    def tick(self, stream: Link | None, is_delayed: bool, timeout_s: float) -> None:
        """Open this second connection while the proxy's main one, `stream`, is slow. Call this periodically.

        It is closed `LINGER_S` after the main one was last slow, or if the upstream does not answer within `timeout_s`.
        """
        now_s = self._reactor.seconds()
        if is_delayed:
            self._needed_s = now_s
        if self._link is not None:
            since_s = self._reads.unanswered_since_s
            timeout_s *= 1 if self.is_open else DIAL_TIMEOUTS
            if now_s - self._needed_s > LINGER_S or (since_s is not None and now_s - since_s > timeout_s):
                self.close()
        elif is_delayed and now_s >= self._retry_s and stream and stream.welcome:
            self._cluster, self._retry_s = stream.welcome.cluster, now_s + timeout_s
            self._proxy_id = stream.welcome.proxy_id
            self._reads = Reads(now_s)
            self._link = link = Link(self._reactor, self._route, stream.address, self)
            link.on_frame = self._received
            self._dialling = dialling = link.dial()
            dialling.addCallbacks(lambda _link: None, lambda _failure: self.lost(link, ""))

    def stream_started(self, stream: Link) -> None:
        """Close this second connection if the proxy's main one, `stream`, now leads to a different upstream.

        The former upstream may become a downstream of this proxy, and messages sent to it would then travel in a loop.
        """
        assert stream.welcome is not None
        if self._link is not None and (self._link.address, self._proxy_id) != (stream.address, stream.welcome.proxy_id):
            self.close()

    def close(self) -> None:
        """Close the connection, and call the callbacks that still wait in `confirm` with False."""
        link, self._link = self._link, None
        self.is_open = self.confirms = False
        if link is not None and link.transport is not None:
            link.close()
        elif self._dialling is not None:
            self._dialling.cancel()
        self._reads.fail_all()

    def report(self, payload: bytes) -> None:
        """Send a session report if the connection is open."""
        self._send(wire.encode(Kind.TELL, payload))

    def _send(self, frame: bytes) -> None:
        if self.is_open and self._link is not None and not self._link.send(frame):
            self.close()

    def confirm(self, then: ReadCallback) -> None:
        """Call `then(True)` once the leader has all reports of active sessions sent so far, and still has a quorum.

        The connection must be open. If it closes first, `then(False)` is called.
        """
        self._reads.collected.append(then)
        number = self._reads.start_round(self._reactor.seconds(), with_collected=True)
        self._send(wire.encode(Kind.READ, LONG.pack(number)))

    def welcomed(self, link: Link) -> None:
        """Start using this second connection once the server has greeted it, or close it if the server is unsuitable.

        A load balancer may have picked another server than for the main connection. A member of the same cluster is
        fine. A different proxy is not, since it could be this proxy itself or one of its downstreams.
        """
        welcome = link.welcome
        assert welcome is not None
        if welcome.cluster != self._cluster or welcome.proxy_id not in (0, self._proxy_id):
            self.close()
            return
        self.is_open = True
        self._reads = Reads(self._reactor.seconds())
        self._report_again()

    def lost(self, link: Link, why: str) -> None:
        """Clean up after this second connection is lost. Upstream failures are logged by the main connection only."""
        if link is self._link:
            self.close()

    def _received(self, kind: int, reader: Reader) -> None:
        if kind == Kind.RETELL:
            self._reads.withdraw()
            self._report_again()
        elif kind == Kind.CONFIRMED:
            for then in self._reads.confirmed(reader.long(), self._reactor.seconds()) or ():
                self.confirms = True
                then(True)
        else:
            raise JuteError(f"an unexpected frame of kind {kind} on the connection for reports")


def first_success(then: ReadCallback) -> ReadCallback:
    """Return one callback for two parallel attempts. It calls `then` once: on the first success, or when both fail."""
    answers: list[bool] = []

    def answered(is_confirmed: bool) -> None:
        if not any(answers) and (is_confirmed or answers):
            then(is_confirmed)
        answers.append(is_confirmed)

    return answered
