"""One process of a worker as its parent sees it, from its start to its end."""

from __future__ import annotations

import json
import os
import signal
import socket
import sys
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any, Protocol

from twisted.internet.error import ProcessExitedAlready
from twisted.internet.protocol import ProcessProtocol
from twisted.logger import Logger, LogLevel
from twisted.python.failure import Failure

from znoded import __version__
from znoded.net.mailbox import Mailbox
from znoded.net.rate_limited_log import printable
from znoded.net.reactor.interface import Reactor
from znoded.proxy.workers.messages import CHANNEL_DESCRIPTOR, MAILBOX_DESCRIPTOR, MEMORY_DESCRIPTOR, Channel, Heartbeat

#: What systemd tells the main process, and is not meant for its children.
SYSTEMD_VARIABLES = ("NOTIFY_SOCKET", "LISTEN_FDS", "LISTEN_FDNAMES", "LISTEN_PID", "WATCHDOG_PID", "WATCHDOG_USEC")
STDOUT, STDERR = 1, 2

log = Logger()


class ChildEvents(Protocol):
    def received(self, child: Child, message: object) -> None: ...

    def ended(self, child: Child, how: str) -> None:
        """The process is gone. Its mailboxes are closed after this call."""


class Child(ProcessProtocol):
    """Sockets for the worker are sent at `mailbox`, and wait at `inbox` until the worker or its parent takes them."""

    transport: Any

    def __init__(self, reactor: Reactor, number: int, mark: int, memory: int, events: ChildEvents) -> None:
        """Starts the process. `memory` is the descriptor of the shared memory. Raises OSError."""
        self.number, self.mark = number, mark
        self.started_s: float = reactor.seconds()
        #: For each cell, whether it serves clients. Empty before its first heartbeat.
        self.serves: list[bool] = []
        #: It has left connections or a survey waiting since its last heartbeat.
        self.is_stalled = False
        #: How often its parent has looked since its last heartbeat.
        self.silent_looks = 0
        #: Its open connections at its last heartbeat, and those that it was sent since.
        self.load = 0
        self.is_killed = False
        self._sent_count = 0
        self._events = events
        self._has_ended = False
        self._unfinished = {STDOUT: b"", STDERR: b""}
        self._channel = Channel(self._received, self.mark_stalled)
        with ExitStack() as at_failure:
            self.mailbox, self.inbox = Mailbox.pair()
            at_failure.callback(self._close_mailboxes)
            own, other = socket.socketpair()
            with own, other:
                self._channel.adopt(reactor, own.fileno(), own.family)
                sockets = {CHANNEL_DESCRIPTOR: other.fileno(), MAILBOX_DESCRIPTOR: self.inbox.fileno()}
                self._spawn(reactor, {**sockets, MEMORY_DESCRIPTOR: memory})
            at_failure.pop_all()
        self.pid: int = self.transport.pid

    def _spawn(self, reactor: Reactor, descriptors: dict[int, int]) -> None:
        """It imports from where its parent did, and inherits no descriptor but these."""
        environment = {name: value for name, value in os.environ.items() if name not in SYSTEMD_VARIABLES}
        environment["PYTHONPATH"] = os.pathsep.join(map(os.path.abspath, sys.path))
        arguments = [sys.executable, "-P", "-m", "znoded.daemon.worker_main", str(self.number), __version__]
        pipes: dict[int, int | str] = {0: "w", STDOUT: "r", STDERR: "r"}
        reactor.spawnProcess(self, sys.executable, arguments, environment, childFDs=pipes | descriptors)

    @property
    def is_responsive(self) -> bool:
        """Whether it can be expected to react at once."""
        return bool(self.serves) and not self.is_stalled and self.silent_looks <= 2

    def send(self, message: object) -> None:
        self._channel.send(message)

    def hand_over(self, label: str, clients: list[socket.socket]) -> bool:
        """Send it connections. False, and nothing done, if too many wait for it."""
        if not self.mailbox.send(label, clients):
            self.is_stalled = True
            return False
        self._sent_count += len(clients)
        return True

    def take_back(self, place: Callable[[str, list[socket.socket]], None]) -> None:
        """Call `place` with the connections that it has not taken."""
        self.is_stalled = True
        while (datagram := self.inbox.receive()) is not None:
            self._sent_count -= len(datagram[1])
            place(*datagram)

    def kill(self) -> None:
        self.is_killed = True
        with suppress(ProcessExitedAlready):
            self.transport.signalProcess("KILL")

    def _received(self, message: object) -> None:
        if self._has_ended:
            return
        if isinstance(message, Heartbeat):
            self.serves, self.is_stalled, self.silent_looks = message.serves, False, 0
            on_the_way = self._sent_count - message.taken_count
            self.load = sum(report.connection_count for report in message.reports) + on_the_way
        self._events.received(self, message)

    def mark_stalled(self) -> None:
        """Give it no connections and no questions until its next heartbeat."""
        self.is_stalled = True

    def childDataReceived(self, childFD: int, data: bytes) -> None:
        *lines, self._unfinished[childFD] = (self._unfinished[childFD] + data).split(b"\n")
        for line in lines:
            self._log(line.decode(errors="replace"))

    def childConnectionLost(self, childFD: int) -> None:
        if self._unfinished.get(childFD):
            self.childDataReceived(childFD, b"\n")

    def _log(self, line: str) -> None:
        """Its log is lines of JSON. Anything else is what Python or a library printed."""
        record: Any = None
        with suppress(ValueError):
            record = json.loads(line)
        match record:
            case {"level": str(level), "logger": str(namespace), "message": str(message)}:
                fields = {**record["fields"], "event": record["event"]} if "event" in record else {}
                text = "\n".join(filter(None, (message, record.get("traceback"))))
                event = {**fields, "worker": self.number, "log_worker_text": text}
                emit = Logger(namespace).emit
                emit(LogLevel.levelWithName(level), "worker {worker}: {log_worker_text}", **event)
            case _:
                log.error("worker {worker}: {line}", worker=self.number, line=printable(line))

    def processEnded(self, reason: Failure) -> None:
        self._has_ended = True
        status: Any = reason.value
        if status.signal:
            how = f"was ended by signal {status.signal} ({signal.strsignal(status.signal)})"
        else:
            how = f"exited with status {status.exitCode}"
        self._events.ended(self, how)
        self._close_mailboxes()

    def _close_mailboxes(self) -> None:
        self.mailbox.close()
        self.inbox.close()
