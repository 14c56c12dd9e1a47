"""The relays between the members of a test cluster, in a process of their own.

A thread would stop relaying whenever the test holds the interpreter lock, patches the clock, or runs under gevent.
"""

from __future__ import annotations

import asyncio
import socket
import subprocess
from collections.abc import Mapping

from znoded.library_core.forks import Origin
from znoded.testing.control import commands, module_command, send_command
from znoded.testing.network import Cut, Network
from znoded.testing.process import START_TIMEOUT_S
from znoded.testing.reaper import spawn


class Relays:
    """Controls the subprocess that relays the traffic between a test cluster's members.

    `routes` maps each member's number to (the port that its peers connect to, the port that it listens on).
    """

    def __init__(self, routes: Mapping[int, tuple[int, int]]) -> None:
        self._routes = routes
        self._origin = Origin()
        self._running: tuple[subprocess.Popen[bytes], socket.socket] | None = None

    def start(self) -> None:
        """Start the relay process if needed, and wait until it listens. Raises ForkError in a forked process."""
        self._origin.check("the cluster", "use only its addresses here, or make a new one")
        if self._running is None:
            control, theirs = socket.socketpair()
            with theirs:
                self._running = spawn(module_command(__name__), stdin=theirs, stdout=subprocess.DEVNULL), control
            self._send({"serve": [(number, *ports) for number, ports in self._routes.items()]})

    def cut(self, pairs: list[tuple[int, int]]) -> None:
        """Silently block the traffic of each (source, target) pair of members, replacing any earlier cut."""
        self.start()
        self._send({"cut": pairs})

    def close(self) -> None:
        if self._running is not None:
            (process, control), self._running = self._running, None
            process.kill()
            process.wait()
            control.close()

    def _send(self, command: object) -> None:
        assert self._running is not None
        try:
            send_command(self._running[1], command, START_TIMEOUT_S)
        except OSError as error:
            raise RuntimeError(f"the relays between the members failed: {error}; see standard error") from None


def main() -> None:
    asyncio.run(_relay(socket.socket(fileno=0)))


async def _relay(control: socket.socket) -> None:
    network, incoming = Network(), commands(control)
    while command := await asyncio.to_thread(next, incoming, None):
        for route in command.get("serve", ()):
            await network.serve(*route)
        if "cut" in command:
            network.cut([(source, target) for source, target in command["cut"]], Cut.SILENT)
