"""Restarts the members of a cluster on another release, and compares their state."""

from __future__ import annotations

import urllib.request
from contextlib import suppress
from pathlib import Path

from tests.support.server_process import ServerProcess


def metric(server: ServerProcess, name: str) -> float | None:
    with suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{server.admin_port}/metrics", timeout=5) as page:
        lines = page.read().decode().splitlines()
        return next((float(line.split()[1]) for line in lines if line.startswith(f"znoded_{name} ")), None)
    return None


def restart(server: ServerProcess, python: Path | None = None) -> None:
    if server.runs:
        server.stop()
    server.python = python
    server.start()


def have_one_digest(servers: list[ServerProcess]) -> bool:
    digests = {(metric(server, "state_digest_index"), metric(server, "state_digest")) for server in servers}
    return len(digests) == 1 and all(digests.pop())
