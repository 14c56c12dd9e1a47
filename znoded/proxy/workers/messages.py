"""The control messages between a parent process and its workers.

Messages are pickled. Both ends are the same program of the same user, and the socket pair has no name that another
process could connect to. A `cell` field is the index of a cluster among those that the process serves.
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
#: The interval between a worker's heartbeats, and between the parent's checks for them.
HEARTBEAT_S = 0.5


class Start(NamedTuple):
    """The first message to a worker. `member_number` and the random id `mark` identify it as the owner of a session."""

    config: Config
    member_number: int
    mark: int
    log_level: str
    #: The current certificate revocation lists by file name. The files may be missing or corrupt by now.
    revocation_lists: dict[str, list[RevocationList]]


class Settings(NamedTuple):
    """Updates a worker's SASL users, its log level, and the configuration that it inherits for each cluster served."""

    sasl_users: dict[str, str]
    inherited: list[dict[str, Any]]
    log_level: str


class Stop(NamedTuple):
    """Tells a worker to stop: after shedding its clients gradually if `with_drain` is true, and otherwise at once."""

    with_drain: bool


class Heartbeat(NamedTuple):
    """A worker's periodic status. `serves` and `reports` are per cluster; `taken_count` counts all sockets received."""

    serves: list[bool]
    reports: list[Report]
    taken_count: int
    #: The CPU time that the worker has used since its last heartbeat.
    cpu_s: float


class Survey(NamedTuple):
    """Asks a worker for the data that a four-letter word needs. `message` is the encoded query."""

    cell: int
    message: bytes


class SurveyAnswer(NamedTuple):
    cell: int
    number: int
    report: Report
    lists: Lists


class Word(NamedTuple):
    """Forwards a four-letter word from a worker's client to the parent, which replies with a `WordAnswer`."""

    cell: int
    number: int
    word: bytes
    argument: bytes


class WordAnswer(NamedTuple):
    number: int
    text: bytes


class Channel(Int32StringReceiver):
    """Either end of the control connection between a parent and a worker. It carries pickled messages."""

    MAX_LENGTH = (1 << 31) - 1

    def __init__(self, on_message: Callable[[object], None], on_lost: Callable[[], None]) -> None:
        self._on_message = on_message
        self._on_lost = on_lost

    def adopt(self, reactor: Reactor, descriptor: int, family: int) -> None:
        """Run this channel on a duplicate of the socket `descriptor`."""
        factory = Factory.forProtocol(lambda: self)
        reactor.adoptStreamConnection(descriptor, family, factory)

    def send(self, message: object) -> None:
        self.sendString(pickle.dumps(message))  # type: ignore[no-untyped-call]

    def stringReceived(self, string: bytes) -> None:
        self._on_message(pickle.loads(string))

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._on_lost()
