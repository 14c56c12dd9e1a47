"""The parent's handle on one worker process, from spawn to exit."""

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

#: The environment variables that systemd sets for the main process, and that children must not inherit.
SYSTEMD_VARIABLES = ("NOTIFY_SOCKET", "LISTEN_FDS", "LISTEN_FDNAMES", "LISTEN_PID", "WATCHDOG_PID", "WATCHDOG_USEC")
STDOUT, STDERR = 1, 2

log = Logger()


class ChildEvents(Protocol):
    def received(self, child: Child, message: object) -> None: ...

    def ended(self, child: Child, how: str) -> None:
        """Called when the worker process has exited. Its mailboxes are closed after this call."""


class Child(ProcessProtocol):
    """Spawns one worker process, passes client sockets to it, and receives its heartbeats and log output.

    The parent keeps both ends of the pair that carries the sockets, so it can take back those that the worker ignores.
    """

    transport: Any

    def __init__(self, reactor: Reactor, number: int, mark: int, memory: int, events: ChildEvents) -> None:
        """Spawn worker `number`, with the random id `mark`. It inherits the descriptor `memory`. Raises OSError."""
        self.number, self.mark = number, mark
        self.started_s: float = reactor.seconds()
        #: For each cell, whether the worker is serving it. Empty before the first heartbeat.
        self.serves: list[bool] = []
        #: Whether the worker has failed to take a connection or answer a query since its last heartbeat.
        self.is_stalled = False
        #: The number of the parent's periodic checks since the worker's last heartbeat.
        self.silent_checks = 0
        #: The worker's open connections at its last heartbeat, plus those sent to it since.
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
        """Start the worker with the parent's import path. It inherits only `descriptors` and its stdio pipes."""
        environment = {name: value for name, value in os.environ.items() if name not in SYSTEMD_VARIABLES}
        environment["PYTHONPATH"] = os.pathsep.join(map(os.path.abspath, sys.path))
        arguments = [sys.executable, "-P", "-m", "znoded.daemon.worker_main", str(self.number), __version__]
        pipes: dict[int, int | str] = {0: "w", STDOUT: "r", STDERR: "r"}
        reactor.spawnProcess(self, sys.executable, arguments, environment, childFDs=pipes | descriptors)

    @property
    def is_responsive(self) -> bool:
        """Whether the worker has sent a recent heartbeat and is not stalled."""
        return bool(self.serves) and not self.is_stalled and self.silent_checks <= 2

    def send(self, message: object) -> None:
        self._channel.send(message)

    def hand_over(self, label: str, clients: list[socket.socket]) -> bool:
        """Pass client sockets to the worker. If its mailbox is full, send none, mark it stalled and return False."""
        if not self.mailbox.send(label, clients):
            self.is_stalled = True
            return False
        self._sent_count += len(clients)
        return True

    def take_back(self, dispatch: Callable[[str, list[socket.socket]], None]) -> None:
        """Reclaim the sockets that the worker has not picked up, and pass them to `dispatch`."""
        self.is_stalled = True
        while (datagram := self.inbox.receive()) is not None:
            self._sent_count -= len(datagram[1])
            dispatch(*datagram)

    def kill(self) -> None:
        self.is_killed = True
        with suppress(ProcessExitedAlready):
            self.transport.signalProcess("KILL")

    def _received(self, message: object) -> None:
        if self._has_ended:
            return
        if isinstance(message, Heartbeat):
            self.serves, self.is_stalled, self.silent_checks = message.serves, False, 0
            in_transit = self._sent_count - message.taken_count
            self.load = sum(report.connection_count for report in message.reports) + in_transit
        self._events.received(self, message)

    def mark_stalled(self) -> None:
        """Send the worker no connections or queries until its next heartbeat."""
        self.is_stalled = True

    def childDataReceived(self, childFD: int, data: bytes) -> None:
        *lines, self._unfinished[childFD] = (self._unfinished[childFD] + data).split(b"\n")
        for line in lines:
            self._log(line.decode(errors="replace"))

    def childConnectionLost(self, childFD: int) -> None:
        if self._unfinished.get(childFD):
            self.childDataReceived(childFD, b"\n")

    def _log(self, line: str) -> None:
        """Copy a line of the worker's output to the parent's log. Anything but a JSON record is logged as an error."""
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
