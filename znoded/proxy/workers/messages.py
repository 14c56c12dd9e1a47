"""What a parent and its worker tell each other.

Messages are pickled. Both ends are the same program of the same user, and the socket pair has no name that another
process could connect to. A cell is given by its place among the front ends of the process.
"""

from __future__ import annotations

import pickle
from collections.abc import Callable
from typing import Any, NamedTuple

from twisted.internet.protocol import Factory, connectionDone
from twisted.protocols.basic import Int32StringReceiver
from twisted.python.failure import Failure

from znoded.config import Config
from znoded.net.reactor.interface import Reactor
from znoded.net.tls.revocation import RevocationList
from znoded.status.worker_report import Lists, Report

#: The descriptors at which a worker finds its `Channel`, its `Mailbox` and the shared memory.
CHANNEL_DESCRIPTOR = 3
MAILBOX_DESCRIPTOR = 4
MEMORY_DESCRIPTOR = 5
#: Between two heartbeats of a worker, and two looks of its parent.
HEARTBEAT_S = 0.5


class Start(NamedTuple):
    """The first message to a worker. Its connections attach to sessions with `member_number` and `mark`."""

    config: Config
    member_number: int
    mark: int
    log_level: str
    #: Those in force, by their files, which may be missing or damaged by now.
    revocation_lists: dict[str, list[RevocationList]]


class Settings(NamedTuple):
    """What changes while the parent runs: the SASL users, each cell's keys that a proxy inherits, the log level."""

    sasl_users: dict[str, str]
    inherited: list[dict[str, Any]]
    log_level: str


class Stop(NamedTuple):
    """To a worker. One without a drain ends a drain that is under way."""

    with_drain: bool


class Heartbeat(NamedTuple):
    """From a worker. `serves` and `reports` have an item for each cell; `taken_count` is of all sockets so far."""

    serves: list[bool]
    reports: list[Report]
    taken_count: int
    #: The CPU time that it has used since its last heartbeat.
    cpu_s: float


class Survey(NamedTuple):
    """To a worker: an encoded `Ask`, with one of the `QUESTIONS`."""

    cell: int
    message: bytes


class SurveyAnswer(NamedTuple):
    cell: int
    number: int
    report: Report
    lists: Lists


class Word(NamedTuple):
    """A client of a worker sent a four-letter word."""

    cell: int
    number: int
    word: bytes
    argument: bytes


class WordAnswer(NamedTuple):
    number: int
    text: bytes


class Channel(Int32StringReceiver):
    """Either end of the connection between the two."""

    MAX_LENGTH = (1 << 31) - 1

    def __init__(self, on_message: Callable[[object], None], on_lost: Callable[[], None]) -> None:
        self._on_message = on_message
        self._on_lost = on_lost

    def adopt(self, reactor: Reactor, descriptor: int, family: int) -> None:
        """Use a copy of this descriptor."""
        factory = Factory.forProtocol(lambda: self)
        reactor.adoptStreamConnection(descriptor, family, factory)

    def send(self, message: object) -> None:
        self.sendString(pickle.dumps(message))  # type: ignore[no-untyped-call]

    def stringReceived(self, string: bytes) -> None:
        self._on_message(pickle.loads(string))

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._on_lost()
