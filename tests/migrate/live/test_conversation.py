"""A dialogue over one connection ends once, with its cause."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionRefusedError
from twisted.internet.task import Clock

from tests.server.harness import Transport
from znoded.migrate.live.conversation import REFUSED, Conversation


class Echo:
    """A dialogue that greets, echoes, and ends after its silence, in a conversation."""

    def __init__(self):
        self.has_ended, self.problem, self.output, self.age_ms = False, "", b"", 0
        self.clock, self.dialling, self.outcomes = Clock(), Deferred(), []
        self.conversation = Conversation(self.clock, lambda *_: self.dialling, "zk:2181", self)
        self.conversation.ended.addCallback(self.outcomes.append)

    def opened(self):
        self.output += b"hello "

    def received(self, data):
        self.output += data

    def tick(self, elapsed_ms, silence_ms):
        self.age_ms += elapsed_ms
        if self.age_ms >= silence_ms:
            self.end("silent")

    def take_output(self):
        output, self.output = self.output, b""
        return output

    def end(self, problem):
        self.has_ended, self.problem = True, self.problem or problem


def test_a_silence_of_ten_seconds_closes_the_connection():
    echo, wire = Echo(), Transport()
    echo.conversation.makeConnection(wire)
    assert wire.value() == b"hello "
    echo.conversation.dataReceived(b"you")
    assert wire.value() == b"hello you"
    echo.clock.pump([0.5] * 19)
    assert not wire.aborted
    echo.clock.advance(0.5)
    assert wire.aborted
    echo.conversation.connectionLost()
    assert (echo.outcomes, echo.clock.getDelayedCalls()) == (["silent"], [])


def test_only_a_refusal_counts_as_a_closed_port():
    refused, unreachable, slow = Echo(), Echo(), Echo()
    refused.dialling.errback(ConnectionRefusedError())
    unreachable.dialling.errback(OSError("No route."))
    slow.clock.pump([0.5] * 5)
    assert [each.outcomes for each in (refused, unreachable, slow)] == [[REFUSED], ["No route"], []]
    (dropped := Echo()).conversation.connectionLost()
    assert dropped.outcomes[0] not in ("", REFUSED)
    slow.clock.advance(0.5)
    assert (slow.outcomes[0] in ("", REFUSED), slow.dialling.called) == (False, True)
