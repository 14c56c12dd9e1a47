"""Maintains the outgoing connection to one member, and reconnects with backoff when it is lost."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.python.failure import Failure

from znoded.common.backoff import Backoff
from znoded.net.rate_limited_log import RateLimitedLog
from znoded.zab_raft.causes import Cause
from znoded.zab_raft.peers.handshake import Refused
from znoded.zab_raft.peers.lanes import LaneDialler, Lanes
from znoded.zab_raft.peers.placement import Placement

FIRST_PAUSE_S = 0.05
LONGEST_PAUSE_S = 1.0


class LinkEvents(Protocol):
    """Callbacks for a link's state changes. They never run from within a call to the link."""

    def link_opened(self, raft_id: int) -> None:
        """Called when the link to a member has connected, so that frames can be sent."""

    def link_lost(self, raft_id: int, by_other: bool) -> None:
        """Called when the link drops (`by_other`: not closed by us) and starts to redial. Sent frames may be lost."""


class Link:
    """A reconnecting channel to one member. Log entries stay in order, and so do heartbeats and votes, separately.

    `address` is the "host:port" in the membership, and `dialled` the address tried last. The member may have moved, so
    the link also tries its configured address and the one that it announced. The handshake verifies the peer.
    """

    def __init__(
        self,
        dialler: LaneDialler,
        raft_id: int,
        number: int,
        *,
        address: str,
        events: LinkEvents,
        random: Callable[[], float],
        log: RateLimitedLog,
        placement: Placement,
    ) -> None:
        self.number = number
        self.address = self.dialled = address
        self._placement = placement
        self._announced = ""
        self._next_address = ""
        self._dialler = dialler
        self._raft_id = raft_id
        self._events = events
        self._log = log
        self._backoff = Backoff(FIRST_PAUSE_S, LONGEST_PAUSE_S, random)
        #: The connections that frames are sent through, or None while there are none.
        self.lanes: Lanes | None = None
        self._dialling: Deferred[Any] | None = None
        self._pause: IDelayedCall | None = None
        #: The feature level that the member supports; 0 without a connection. No property, since each report reads it.
        self.level = 0
        self._opened_s = 0.0
        self._stopped = False
        self._peer_unjoined = False
        self._reported_unreachable: set[str] = set()

    @property
    def connected(self) -> bool:
        return self.lanes is not None and not self.lanes.closing

    @property
    def allowed_level(self) -> int:
        """The member's supported feature level, capped by its operator's limit; 0 without a connection."""
        return self.lanes.versions.allowed if self.lanes is not None and self.connected else 0

    @property
    def fault(self) -> str:
        """A description of the connection's problem, or of why there is no connection; "" if none is known."""
        if self.lanes is not None:
            return self.lanes.fault
        return "it runs without this cluster's data, and waits to join" if self._peer_unjoined else ""

    @property
    def has_severe_loss(self) -> bool:
        return self.lanes is not None and self.lanes.loss.is_severe

    @property
    def has_any_loss(self) -> bool:
        return self.lanes is not None and self.lanes.loss.packets > 0

    def start(self) -> None:
        """Connect to the member, and keep reconnecting until `stop` is called."""
        self._pause = None
        if not (known := self._addresses()):
            self._try_again()
            return
        wanted, self._next_address = self._next_address or self.dialled, ""
        self.dialled = wanted if wanted in known else known[0]
        self._dialling = self._dialler.dial(self.dialled)
        self._dialling.addCallbacks(self._opened, self._failed)

    def retry_now(self, announced: str = "") -> None:
        """Skip the reconnect backoff, as the member is known to be up. Try its `announced` address first, if any."""
        self._announced = announced
        if not self.connected:
            self._next_address = announced
        if self._pause is not None:
            self._pause.cancel()
            self._backoff.reset()
            self.start()

    def push(self) -> None:
        """Flush buffered frames to the socket now, without waiting for the reactor."""
        if self.lanes is not None:
            self.lanes.push()

    def break_off(self) -> None:
        """Close the current connection, which makes the link reconnect."""
        if self.lanes is not None:
            self.lanes.close()

    def stop(self) -> None:
        """Close the link permanently. No callbacks follow."""
        self._stopped = True
        if self._pause is not None:
            self._pause.cancel()
            self._pause = None
        if self._dialling is not None:
            self._dialling.cancel()
        if self.lanes is not None:
            self.lanes.close()
            self.lanes = None

    def _addresses(self) -> list[str]:
        return self._placement.addresses(self.number, self.address, self._announced)

    def _opened(self, connection: Lanes) -> None:
        self._dialling = None
        connection.on_ended = self._lost
        self.lanes, self._peer_unjoined = connection, False
        self.level = connection.versions.supported
        self._opened_s = self._dialler.reactor.seconds()
        self._reported_unreachable.clear()
        self._next_address = ""
        self._log.info("connected to member {number} at {address}", number=self.number, address=self.dialled)
        self._events.link_opened(self._raft_id)

    def _failed(self, failure: Failure) -> None:
        self._dialling = None
        if self._stopped:
            return
        self._peer_unjoined = isinstance(failure.value, Refused) and failure.value.cause is Cause.NOT_JOINED_YET
        if self.dialled not in self._reported_unreachable and not failure.check(Refused):
            self._reported_unreachable.add(self.dialled)
            self._log.info(
                "no connection to member {number} at {address}: {why}; retrying",
                number=self.number,
                address=self.dialled,
                why=failure.getErrorMessage(),
            )
        known = self._addresses()
        if known and self._next_address in ("", self.dialled):
            self._next_address = known[(known.index(self.dialled) + 1) % len(known) if self.dialled in known else 0]
        self._try_again()

    def _lost(self, by_other: bool, why: str) -> None:
        fault, self.lanes, self.level = self.fault, None, 0
        if self._stopped:
            return
        self._log.warn(
            "lost the connection to member {number} at {address}: {why}; reconnecting",
            event="peer_lost",
            number=self.number,
            address=self.dialled,
            why=fault or (why.rstrip(".") if by_other else "this member closed it"),
        )
        if self._dialler.reactor.seconds() - self._opened_s >= LONGEST_PAUSE_S:
            self._backoff.reset()
        self._try_again()
        self._events.link_lost(self._raft_id, by_other)

    def _try_again(self) -> None:
        self._pause = self._dialler.reactor.callLater(self._backoff.next(), self.start)
