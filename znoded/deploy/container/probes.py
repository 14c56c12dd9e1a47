"""The image's health check, and the `zkServer.sh` and `zkCli.sh` commands that Compose files use as health checks.

The server's addresses are saved at startup, because loading the configuration would make each check ten times slower.
"""

from __future__ import annotations

import json
import os
import re
import zlib
from contextlib import suppress
from typing import NamedTuple

from znoded.common.volume import CATCHING_UP_FILE
from znoded.common.word_client import parse_mode, send_word
from znoded.deploy.container import ContainerError

TIMEOUT_S = 4
_RECORD = "listeners.json"


class Listeners(NamedTuple):
    """The server's addresses, which the container saves at startup for its health checks. Port 0 means no listener."""

    client_host: str = "localhost"
    client_port: int = 2181
    is_tls: bool = False
    admin_host: str = "localhost"
    admin_port: int = 0
    is_standalone: bool = False
    data_dir: str = ""


def _scratch_directories() -> list[str]:
    """Return the candidate directories for files made at startup. /dev/shm is the fallback for a read-only root."""
    name = f"znoded-{zlib.crc32(os.fsencode(os.environ.get('ZOO_DATA_DIR', ''))):08x}"
    return [os.path.join(parent, name) for parent in (os.environ.get("TMPDIR") or "/tmp", "/dev/shm")]


def scratch_directory() -> str:
    """Create and return a directory for files that last as long as the container. Raises ContainerError."""
    for path in _scratch_directories():
        with suppress(OSError):
            os.makedirs(path, 0o700, exist_ok=True)
            if os.lstat(path).st_uid == os.geteuid():
                return path
    raise ContainerError("neither /tmp nor /dev/shm can be written: mount a tmpfs at /tmp")


def record(listeners: Listeners) -> None:
    """Save the server's addresses in the scratch directory, for later health checks."""
    with open(os.path.join(scratch_directory(), _RECORD), "w") as file:
        json.dump(listeners, file)


def _load_listeners() -> Listeners:
    for directory in _scratch_directories():
        with suppress(OSError, ValueError), open(os.path.join(directory, _RECORD)) as file:
            return Listeners(*json.load(file))
    return Listeners()


def _query(host: str, port: int, request: bytes) -> str:
    """Send `request`, and return the response up to end of stream. An empty request only tests the connection."""
    try:
        return send_word((host, port), request, TIMEOUT_S)
    except OSError as error:
        raise ContainerError(f"no answer from {host}:{port}: {error.strerror or error}") from error


def health() -> int:
    """Run the container's health check, and return its exit status. Raises ContainerError.

    The server must respond. A standalone server must also be serving, and a cluster member must have caught up. A
    member is healthy without a quorum, or a cluster could never form on Docker Swarm: Swarm gives a container its DNS
    name only once it is healthy, and restarts it otherwise.
    """
    server = _load_listeners()
    response = _query(server.client_host, server.client_port, b"" if server.is_tls else b"srvr")
    print(response, end="")
    if os.path.exists(os.path.join(server.data_dir or os.environ.get("ZOO_DATA_DIR", "/data"), CATCHING_UP_FILE)):
        raise ContainerError("the member has not caught up with its cluster yet, or does not vote yet")
    return 0 if server.is_tls or "\nMode: " in response or (response and not server.is_standalone) else 1


def status() -> int:
    """Emulate `zkServer.sh status`: print the mode and return 0. Raises ContainerError unless the server serves."""
    server = _load_listeners()
    if not server.is_tls:
        mode = parse_mode(_query(server.client_host, server.client_port, b"srvr"))
    elif server.admin_port:
        response = _query(
            server.admin_host, server.admin_port, b"GET /commands/srvr HTTP/1.0\r\nHost: localhost\r\n\r\n"
        )
        mode = found[1] if (found := re.search(r'"server_state": ?"([\w-]+)"', response)) else ""
    else:
        raise ContainerError("zkServer.sh status needs a client port or an admin port without TLS")
    if not mode:
        raise ContainerError("the server runs but does not serve clients")
    print(f"Mode: {mode}")
    return 0


def zk_cli_arguments(arguments: list[str]) -> list[str]:
    """Convert the arguments of `zkCli.sh ls|get|stat` to those of `znoded`. Raises ContainerError for other uses."""
    hosts = "localhost:2181"
    if len(arguments) > 1 and arguments[0] == "-server":
        hosts, arguments = arguments[1], arguments[2:]
    if len(arguments) != 2 or arguments[0] not in ("ls", "get", "stat"):
        raise ContainerError("zkCli.sh takes only [-server HOSTS] ls|get|stat PATH in this image; see `znoded --help`")
    return [*arguments, "--hosts", hosts]
