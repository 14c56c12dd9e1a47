"""Asks the other members for this member's address, when its own configuration gives only 0.0.0.0 or localhost.

A new cluster's membership needs addresses that other members can dial. The request is sent in place of a join request.
The response is this member's `server.N` line in the peer's configuration, or empty if there is none.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.task import deferLater
from twisted.logger import Logger

from znoded.zab_raft.peers.dialler import Dialled, Dialler
from znoded.zab_raft.peers.handshake import Purpose
from znoded.zab_raft.peers.identity import NO_RAFT_ID
from znoded.zab_raft.peers.join_wire import Query

PAUSE_S = 0.2
WAITS_FOR_LINE = "own host is a wildcard or loopback: waiting for another member whose file names this one"

log = Logger()


class Listing(NamedTuple):
    """One entry of the configured member list: the member's peer address and its full `server.N` line."""

    address: str
    line: str


class OwnLineQuery:
    """Asks peers for this member's `server.N` line, to learn the address at which they can reach it.

    `result` fires with the line, or with "" if a peer is already in a cluster: only a bootstrap needs the line.
    """

    def __init__(self, dialler: Dialler, configured: Mapping[int, Listing]) -> None:
        self._step: Deferred[Any] = Deferred()
        self.result: Deferred[str] = Deferred(lambda _: self._step.cancel())
        self._dialler = dialler
        own = dialler.gate.identity.number
        self._others = [(number, each.address) for number, each in configured.items() if number != own]
        self._attempts = 0

    def start(self) -> None:
        """Request this member's server line from the next peer, round-robin."""
        if not self._others:
            self.result.callback("")
            return
        if self._attempts == len(self._others):
            log.info(WAITS_FOR_LINE)
        number, address = self._others[self._attempts % len(self._others)]
        self._attempts += 1
        self._step = self._dialler.dial(Purpose.ENTER, NO_RAFT_ID, number, address)
        self._step.addCallback(_request_line)
        self._step.addBoth(self._ended)

    def _ended(self, result: object) -> None:
        """Handle the end of a request to one peer: fire `self.result` with its answer, or else ask the next peer."""
        self._step = deferLater(
            self._dialler.reactor, 0 if isinstance(result, str) else PAUSE_S, self._finish_or_retry, result
        )
        self._step.addErrback(lambda failure: failure.trap(CancelledError))

    def _finish_or_retry(self, result: object) -> None:
        if self.result.called:
            return
        if isinstance(result, str):
            self.result.callback(result)
        else:
            self.start()


def _request_line(connection: Dialled) -> Deferred[str | None]:
    if connection.other.unjoined:
        return connection.request(Query.OWN_LINE).addCallback(lambda line: line or None)
    connection.close()
    return succeed("")
