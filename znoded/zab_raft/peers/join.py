"""Polls the other members in rounds, until a member without a cluster can bootstrap or join one."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.common.backoff import Backoff
from znoded.jute.frames import frame
from znoded.jute.primitives import JuteError
from znoded.zab_raft.causes import Cause, cause_of
from znoded.zab_raft.peers.bootstrap import (
    Bootstrap,
    Decision,
    Denied,
    Response,
    Table,
    Wait,
    decide,
)
from znoded.zab_raft.peers.dialler import Dialled, Dialler
from znoded.zab_raft.peers.handshake import Purpose, Refused
from znoded.zab_raft.peers.identity import NO_RAFT_ID
from znoded.zab_raft.peers.join_wire import RESPONSE_BYTES_LIMIT, Lines, decode_response, encode_request

#: The timeout of a round, which ends earlier if every member has responded or failed. After a timeout it doubles, up to
#: the maximum, because the network may be slow or a member busy.
ROUND_S = 2.0
MAX_ROUND_S = 8.0
#: The pause between rounds. Random jitter adds up to the same again.
PAUSE_S = 0.2
#: A sole voter could bootstrap at once. It waits this long, in case a cluster that has since grown dials it.
LISTEN_S = 2.0
#: How long voters without data wait for a learner, which may have data, before they bootstrap an empty cluster.
LEARNERS_S = 30.0

log = Logger()


class Joiner:
    """Polls the other members until this member can bootstrap or join, and fires `decided` with that decision.

    The callback `on_met` runs once if this member has no data and finds a running cluster that does not admit it yet. A
    lone member that no client has written to does not count as such a cluster: it will join the new one once its
    configuration lists the others.
    """

    def __init__(self, dialler: Dialler, table: Table, random: Callable[[], float], on_met: Callable[[], None]) -> None:
        self.decided: Deferred[Decision] = Deferred(lambda _: self.stop())
        self._dialler = dialler
        self._number = dialler.gate.identity.number
        self.table = table
        self._on_met = on_met
        self._addresses: dict[int, str] = {}
        self._has_met_cluster = False
        self._random = random
        self._responses: dict[int, Response] = {}
        self._incarnations: dict[int, bytes] = {}
        self._pending: dict[int, Deferred[Any]] = {}
        self._connections: list[Dialled] = []
        self._call: IDelayedCall | None = None
        #: Why the member is still waiting, as of the last round.
        self.why = ""
        #: Whether this process may take over its member number at a new address: it has no data, and in the last round
        #: no member reported contact with the old machine.
        self.may_take_over = False
        self._round = Backoff(ROUND_S, MAX_ROUND_S)
        self._learners_due_s: float | None = None
        self._logged: set[tuple[int, str]] = set()

    def start(self) -> None:
        """Start asking the other members for a cluster to join. A sole voter first waits in case one dials it."""
        if self.table.voters == {self._number}:
            self._call = self._dialler.reactor.callLater(LISTEN_S, self._begin_round)
        else:
            self._begin_round()

    def _begin_round(self) -> None:
        self._responses.clear()
        self._incarnations = {self._number: self._dialler.gate.identity.incarnation}
        self._call = self._dialler.reactor.callLater(self._round.delay, self._end_round)
        self._addresses = {**self._dialler.gate.callers, **self.table.addresses}  # the config may omit members
        others = {number: where for number, where in self._addresses.items() if number != self._number}
        for number, address in others.items():
            self._pending[number] = self._dialler.dial(Purpose.ENTER, NO_RAFT_ID, number, address)
        for number, pending in list(self._pending.items()):
            pending.addCallback(partial(self._send_request, number)).addErrback(partial(self._failed, number))
        if not others:
            self._end_round()

    def stop(self) -> None:
        """Stop polling: cancel the timer and pending dials, and close the connections."""
        if self._call is not None and self._call.active():
            self._call.cancel()
        self._call = None
        pending, self._pending = list(self._pending.values()), {}
        for each in pending:
            each.cancel()
        for connection in self._connections:
            connection.close()
        self._connections.clear()

    def _send_request(self, number: int, connection: Dialled) -> None:
        self._connections.append(connection)
        if not connection.other.unjoined and connection.other.cell == self.table.given_up:
            self._log_failure(number, "it is still in the cluster that was given up")
            self._member_done(number)
            return
        connection.open(
            RESPONSE_BYTES_LIMIT, RESPONSE_BYTES_LIMIT, partial(self._response_received, number, connection)
        )
        connection.on_ended = partial(self._ended, number)
        connection.send(frame(encode_request(self.table.request)))

    def _response_received(self, number: int, connection: Dialled, payload: bytes) -> None:
        response = decode_response(payload)
        if isinstance(response, Lines):
            raise JuteError("server lines in response to a join request")
        self._responses[number] = response
        is_unused = isinstance(response, Denied) and cause_of(response.reason) is Cause.UNUSED
        if not connection.other.unjoined and not is_unused:
            self._has_met_cluster = True
        self._incarnations[number] = connection.other.incarnation
        connection.close()
        self._member_done(number)

    def _ended(self, number: int, by_other: bool) -> None:
        if by_other:
            self._log_failure(number, "it closed the connection")
        self._member_done(number)

    def _failed(self, number: int, failure: Failure) -> None:
        if not failure.check(Refused):  # a rejection is already logged
            self._log_failure(number, failure.getErrorMessage())
        self._member_done(number)

    def _log_failure(self, number: int, why: str) -> None:
        """Log why a polled member did not respond, once per member and reason."""
        if number in self._pending and (number, why) not in self._logged:
            self._logged.add((number, why))
            log.info(
                "no answer from member {number} at {address}: {why}; retrying",
                number=number,
                address=self._addresses[number],
                why=why,
            )

    def _member_done(self, number: int) -> None:
        if self._pending.pop(number, None) is not None and not self._pending:
            self._end_round()

    def _wait_for_learners(self) -> Wait | None:
        missing = sorted(self.table.addresses.keys() - self._incarnations.keys())
        now_s = self._dialler.reactor.seconds()
        if self._learners_due_s is None:
            self._learners_due_s = now_s + LEARNERS_S
        if not missing or self.table.has_data or now_s >= self._learners_due_s:
            return None
        return Wait(f"learner {missing[0]} did not answer and may have data; going on without it in {LEARNERS_S:g} s")

    def _end_round(self) -> None:
        for number in self._pending:
            self._log_failure(number, "timed out")
        if self._pending:
            self._round.next()
        self.stop()
        self.table = self.table.after_round(self._incarnations, self._responses.values())
        callers = self._dialler.gate.callers
        has_met = (self._has_met_cluster or bool(callers)) and not (self.table.was_member or self.table.has_data)
        if has_met:
            self.table = self.table._replace(was_member=True)
        decision = decide(self._number, self.table, self._responses, callers)
        if isinstance(decision, Bootstrap):
            decision = self._wait_for_learners() or decision._replace(incarnations=self._incarnations)
        if not isinstance(decision, Wait):
            self.decided.callback(decision)
            return
        if has_met:
            self._on_met()
        causes = {cause_of(each.reason) for each in self._responses.values() if isinstance(each, Denied)}
        self.may_take_over = not (self.table.has_data or self.table.has_old_files or Cause.STILL_ANSWERS in causes)
        if decision.why != self.why:
            self.why = decision.why
            log.info("waiting to bootstrap or join the cluster: {why}", why=decision.why)
        self._call = self._dialler.reactor.callLater(PAUSE_S * (1 + self._random()), self._begin_round)
