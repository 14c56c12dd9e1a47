"""Reports whether the start succeeded to systemd (`Type=notify`), or to the shell that ran `twistd`."""

from __future__ import annotations

import os
import socket
import sys
from collections.abc import Callable, MutableMapping
from contextlib import suppress
from functools import partial
from typing import Any

from twisted.logger import LogEvent, Logger, LogLevel, formatEvent, globalLogPublisher

from znoded.process.exit import GRACE_S, STOP_LIMIT_S
from znoded.process.output_queue import OutputQueue

#: How long a message waits for room in systemd's socket: the time that systemd allows for a start by default.
NOTIFY_TIMEOUT_S = 90.0
STDERR = 2

log = Logger()


class Supervisor:
    """Reports the service's start and stop to systemd and to a daemon's parent. Create it before twistd forks."""

    def __init__(self, twistd_options: MutableMapping[str, Any] | None = None) -> None:
        self._options = {} if twistd_options is None else twistd_options
        self._notify_address = os.environ.get("NOTIFY_SOCKET", "")
        is_daemon = not self._options.get("nodaemon", True) and sys.__stderr__ is not None
        #: A copy of the terminal's stderr, kept until the start succeeds or fails. A daemon's own is /dev/null.
        self._stderr = os.dup(STDERR) if is_daemon else None
        self._status_pipe: int | None = None
        self._failure = "znoded was stopped while it started"
        self._output = OutputQueue("supervisor") if is_daemon or self._notify_address else None

    def starting(self) -> None:
        """Make a daemon's parent process wait for `started`. Otherwise it exits with 0 before the service is up."""
        self._status_pipe = self._options.pop("statusPipe", None)
        if self._status_pipe is not None:
            globalLogPublisher.addObserver(self._remember_failure)  # type: ignore[arg-type]

    def started(self, status: str) -> None:
        """Tell systemd and a daemon's parent that startup is done, or only awaits other servers. May be repeated."""
        self._notify(f"READY=1\nSTATUS={status}")
        self._release_parent(b"0")

    def stopping(self, drain_s: float = 0.0) -> None:
        """Report that the process is stopping, and ask systemd to allow `drain_s` for draining clients.

        If a daemon never started, print the last critical log message to the terminal, and make twistd exit with 1.
        """
        extension = f"\nEXTEND_TIMEOUT_USEC={(drain_s + STOP_LIMIT_S + GRACE_S) * 1e6:.0f}" if drain_s else ""
        self._notify(f"STOPPING=1{extension}")
        if self._stderr is not None:
            self._send(partial(os.write, self._stderr, f"{self._failure}\n".encode(errors="backslashreplace")))
        self._release_parent(b"1 znoded did not start")

    def _remember_failure(self, event: LogEvent) -> None:
        if event.get("log_level") is LogLevel.critical:
            self._failure = formatEvent(event)

    def _release_parent(self, message: bytes) -> None:
        if self._stderr is not None:
            self._send(partial(os.close, self._stderr))
        if self._status_pipe is not None:
            globalLogPublisher.removeObserver(self._remember_failure)  # type: ignore[arg-type]
            with suppress(OSError):  # the parent was interrupted
                os.write(self._status_pipe, message)
            os.close(self._status_pipe)
        self._stderr = self._status_pipe = None

    def _send(self, call: Callable[[], object]) -> None:
        assert self._output is not None
        self._output.start()
        self._output.put(call)
        self._output.hand_over()

    def _notify(self, state: str) -> None:
        if self._notify_address:
            self._send(partial(self._send_datagram, state))

    def _send_datagram(self, state: str) -> None:
        """Send `state` to systemd in one sd_notify(3) datagram. An address starting with `@` is an abstract socket."""
        address = self._notify_address
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.settimeout(NOTIFY_TIMEOUT_S)
                sender.connect("\0" + address[1:] if address.startswith("@") else address)
                sender.send(state.encode())  # only a connected socket sleeps until there is room
        except OSError as error:
            log.warn("cannot notify systemd at {address}: {error}", address=address, error=error)
