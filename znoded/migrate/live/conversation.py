"""Runs one exchange with a ZooKeeper server, such as reading its tree, for a state machine that does no I/O."""

from __future__ import annotations

from typing import Protocol as Interface

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionDone, ConnectionRefusedError
from twisted.internet.protocol import Protocol
from twisted.python.failure import Failure

from znoded.migrate.live.follower import Connect
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic

TICK_MS, CONNECT_MS, SILENCE_MS = 500, 3_000, 10_000
REFUSED = "the port is closed"


class Dialogue(Interface):
    """A sans-I/O client protocol that `Conversation` can drive. `problem` says why it failed, or is empty."""

    problem: str

    @property
    def has_ended(self) -> bool: ...
    def opened(self) -> None: ...
    def received(self, data: bytes) -> None: ...
    def tick(self, elapsed_ms: int, silence_ms: int) -> None: ...
    def take_output(self) -> bytes: ...
    def end(self, problem: str) -> None: ...


class Conversation(Protocol):
    """Connects to `address`, and relays bytes for the state machine `dialogue`. `ended` fires with an error, or ""."""

    def __init__(self, reactor: Reactor, connect: Connect, address: str, dialogue: Dialogue) -> None:
        self.ended: Deferred[str] = Deferred()
        self._dialogue, self._age_ms = dialogue, 0
        self._timer = Periodic(reactor, self._tick)
        self._timer.start(TICK_MS / 1000, now=False)
        self._dialling = connect(address, self).addErrback(self._dial_failed)

    def connectionMade(self) -> None:
        self._dialogue.opened()
        self._flush()

    def dataReceived(self, data: bytes) -> None:
        self._dialogue.received(data)
        self._flush()

    def connectionLost(self, reason: Failure = Failure(ConnectionDone())) -> None:
        self._end("it closed the connection")

    def _dial_failed(self, failure: Failure) -> None:
        self._end(REFUSED if failure.check(ConnectionRefusedError) else failure.getErrorMessage().rstrip("."))

    def _tick(self) -> None:
        self._age_ms += TICK_MS
        if self.transport is not None:
            self._dialogue.tick(TICK_MS, SILENCE_MS)
            self._flush()
        elif self._age_ms >= CONNECT_MS:
            self._end("it does not answer")
            self._dialling.cancel()

    def _end(self, problem: str) -> None:
        self._dialogue.end(problem)
        self._flush()

    def _flush(self) -> None:
        """Send the state machine's pending output or, if it has finished, close the connection and fire `ended`."""
        if not self._dialogue.has_ended:
            if (output := self._dialogue.take_output()) and self.transport is not None:
                self.transport.write(output)
        elif self._timer.running:
            self._timer.stop()
            if self.transport is not None:
                self.transport.abortConnection()  # type: ignore[attr-defined]
            self.ended.callback(self._dialogue.problem)
