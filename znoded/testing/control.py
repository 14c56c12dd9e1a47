"""A child process that runs one of our modules and takes commands: lines of JSON on a socket that is its stdin."""

from __future__ import annotations

import json
import socket
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

_PACKAGE_PARENT = str(Path(__file__).resolve().parents[2])


def module_command(module: str) -> list[str]:
    """Runs `module.main()`, also where znoded is not installed and only the caller's `sys.path` has it."""
    program = f"import sys; sys.path.append({_PACKAGE_PARENT!r}); from {module} import main; main()"
    return [sys.executable, "-P", "-c", program]


def send_command(control: socket.socket, command: object, timeout_s: float) -> None:
    """In the parent: return when the child has carried it out. Raises OSError."""
    control.settimeout(timeout_s)
    control.sendall(json.dumps(command).encode() + b"\n")
    if not control.recv(1):
        raise ConnectionResetError("the process has exited")


def commands(control: socket.socket) -> Iterator[Any]:
    """In the child. Each command is acknowledged when the next one is asked for."""
    control.setblocking(True)  # gevent and eventlet make both ends of a pair non-blocking
    for line in control.makefile("rb"):
        yield json.loads(line)
        control.sendall(b"\n")
