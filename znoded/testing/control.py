"""Helpers to run a znoded module as a child process, and to send it JSON commands over a socket on its stdin."""

from __future__ import annotations

import json
import socket
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

_PACKAGE_PARENT = str(Path(__file__).resolve().parents[2])


def module_command(module: str) -> list[str]:
    """Return a command line that runs `module.main()`, even if znoded is only on the caller's `sys.path`."""
    program = f"import sys; sys.path.append({_PACKAGE_PARENT!r}); from {module} import main; sys.exit(main())"
    return [sys.executable, "-P", "-c", program]


def send_command(control: socket.socket, command: object, timeout_s: float) -> None:
    """Send a command to the child process, and wait until the child has executed it. Raises OSError."""
    control.settimeout(timeout_s)
    control.sendall(json.dumps(command).encode() + b"\n")
    if not control.recv(1):
        raise ConnectionResetError("the process has exited")


def commands(control: socket.socket) -> Iterator[Any]:
    """Yield the commands from the parent process. Each is acknowledged when the caller requests the next."""
    control.setblocking(True)  # gevent and eventlet make both ends of a pair non-blocking
    for line in control.makefile("rb"):
        yield json.loads(line)
        control.sendall(b"\n")
