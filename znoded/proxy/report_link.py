"""A second connection to the upstream, on which session reports and their confirmations wait behind no large frame.

It is opened while the stream is delayed. It subscribes to nothing, so its confirmations do not say that the copy is
current, only that the leader has the reports. That is enough to extend a lease that has not lapsed: the leader cannot
have expired a session of which it was told in time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred, maybeDeferred

from znoded.jute.primitives import LONG, JuteError, Reader
from znoded.net.reactor.interface import Reactor
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind
from znoded.proxy.link import Link, LinkFactory, Route
from znoded.proxy.reads import Reads, Then

#: It stays open for so long after the stream was last delayed.
LINGER_S = 5.0
#: Connecting takes several round trips, so it is given this many timeouts.
DIAL_TIMEOUTS = 3


class ReportLink:
    """`report_again()` is called when it has opened, and whenever the upstream says that reports may be lost."""

    def __init__(self, reactor: Reactor, route: Route, report_again: Callable[[], None]) -> None:
        self._reactor = reactor
        self._route = route
        self._report_again = report_again
        self._link: Link | None = None
        self._dialling: Deferred[Any] | None = None
        self._cluster = ""
        self._proxy_id = 0  # of the stream's upstream when this was dialled
        self._reads = Reads(reactor.seconds())
        self._needed_s = self._retry_s = 0.0
        #: Whether the upstream has welcomed it, and whether it has confirmed a report since.
        self.is_open = self.confirms = False

    def tick(self, stream: Link | None, is_delayed: bool, timeout_s: float) -> None:
        """Open or close it, as the stream needs. One that answers nothing for `timeout_s` is dialled anew."""
        now_s = self._reactor.seconds()
        if is_delayed:
            self._needed_s = now_s
        if self._link is not None:
            since_s = self._reads.unanswered_since_s
            timeout_s *= 1 if self.is_open else DIAL_TIMEOUTS
            if now_s - self._needed_s > LINGER_S or (since_s is not None and now_s - since_s > timeout_s):
                self.close()
        elif is_delayed and now_s >= self._retry_s and stream and stream.welcome and stream.welcome.takes_reports:
            self._cluster, self._retry_s = stream.welcome.cluster, now_s + timeout_s
            self._proxy_id = stream.welcome.proxy_id
            self._reads = Reads(now_s)
            self._link = link = Link(self._reactor, self._route, stream.address, self)
            link.on_frame = self._received
            self._dialling = dialling = maybeDeferred(self._route.connect, stream.address, LinkFactory(link))
            dialling.addCallbacks(lambda _link: None, lambda _failure: self.lost(link, ""))

    def stream_started(self, stream: Link) -> None:
        """Leave a former upstream: it may come to follow this proxy, and reports would then go round in a circle."""
        assert stream.welcome is not None
        if self._link is not None and (self._link.address, self._proxy_id) != (stream.address, stream.welcome.proxy_id):
            self.close()

    def close(self) -> None:
        """Whoever waits for a confirmation is told that none comes."""
        link, self._link = self._link, None
        self.is_open = self.confirms = False
        if link is not None and link.transport is not None:
            link.close()
        elif self._dialling is not None:
            self._dialling.cancel()
        self._reads.fail_all()

    def tell(self, frame: bytes) -> None:
        """Send a TELL frame, if it is open."""
        if self.is_open and self._link is not None and not self._link.send(frame):
            self.close()

    def confirm(self, then: Then) -> None:
        """While it is open: call `then(True)` when the leader, with a quorum, has all that was told before."""
        self._reads.collected.append(then)
        number = self._reads.ask(self._reactor.seconds(), with_collected=True)
        self.tell(wire.encode(Kind.READ, LONG.pack(number)))

    def welcomed(self, link: Link) -> None:
        """LinkEvents. A balancer may have led it to another upstream than the stream's.

        Any member of the cluster will do, but no other proxy: that may be this one, or one that follows it.
        """
        welcome = link.welcome
        assert welcome is not None
        if welcome.cluster != self._cluster or not welcome.takes_reports or welcome.proxy_id not in (0, self._proxy_id):
            self.close()
            return
        self.is_open = True
        self._reads = Reads(self._reactor.seconds())
        self._report_again()

    def lost(self, link: Link, why: str) -> None:
        """LinkEvents. The stream's own connection logs what is wrong with the upstream."""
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


def either(then: Then) -> Then:
    """A callback to give to two askers: `then` gets the first confirmation, or else the second failure."""
    answers: list[bool] = []

    def answered(is_confirmed: bool) -> None:
        if not any(answers) and (is_confirmed or answers):
            then(is_confirmed)
        answers.append(is_confirmed)

    return answered
