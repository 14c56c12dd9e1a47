"""`znoded serve --members N`: runs a local cluster of processes on loopback, and keeps its data between runs."""

from __future__ import annotations

import errno
import itertools
import os
import socket
import sys
import time
import tomllib
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, TextIO

import click

from znoded.cli.output import printable
from znoded.cli.signals import SIGNAL_CHECK_S, interrupted_by_sigterm, raise_if_terminated
from znoded.common.addresses import MAX_PORT, Address
from znoded.common.platforms import lock_file
from znoded.common.units import counted
from znoded.config import Config
from znoded.config.loading import read_toml
from znoded.config.toml_writing import to_toml
from znoded.config.values import bind_address
from znoded.config.znoded_data import MEMBER_FILES, is_znoded_directory
from znoded.process.output_queue import OutputQueue, write_to_stream
from znoded.testing.local_cluster import LocalCluster, Ports
from znoded.testing.ports import HOST, free_port
from znoded.testing.process import Process

#: The number of log lines shown for a member that fails to start.
LOG_LINES = 8


def run_cluster(count: int, config: Config, directory: Path) -> None:
    """Run `count` members until SIGINT or SIGTERM. `config` has the listeners of member 1. Raises ClickException."""
    _refuse_what_members_cannot_share(config)
    clients = _ports("--client", config.client.listen, count)
    admins = _ports("--admin", [config.admin.listen or ""], count)
    apis = _ports("--api", [config.api.listen], count) if config.api.listen else []
    listeners = {"--client": clients, "--admin": admins, "--api": apis}
    _refuse_overlap(listeners)
    with _locked(directory), interrupted_by_sigterm():
        peers = _stored_peer_ports(directory, count) or _unused_ports(count, [*clients, *admins, *apis])
        _check_free({**listeners, "": peers})
        ports = [Ports(clients[n], admins[n], peers[n], apis[n] if apis else None) for n in range(count)]
        output, errors = _Console(sys.stdout), _Console(sys.stderr)
        output.print(f"Starting {counted(count, 'member')}...")
        try:
            with (
                LocalCluster.on_ports(directory, ports, _common_settings(config)) as cluster,
                suppress(KeyboardInterrupt),
            ):
                output.print(*_description(cluster, apis, directory))
                _watch(cluster, output, errors)
        except RuntimeError as error:
            reason, *log = str(error).splitlines()
            raise click.ClickException(printable("\n".join([reason, *log[-LOG_LINES:]]), keep="\n")) from error


class _Console:
    """Prints to a stream from a thread, so that a stalled reader cannot hold up a stop."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._error: OSError | None = None
        self._queue = OutputQueue("console", self._write)
        self._queue.start()

    def print(self, *lines: str) -> None:
        """Print the lines in one write, since a reader may leave after any of them. Raises OSError."""
        self._queue.put("".join(printable(line) + "\n" for line in lines))
        self._queue.hand_over()
        self.raise_if_failed()

    def raise_if_failed(self) -> None:
        """Raise the OSError of a write that has failed, as when the reader has exited."""
        if self._error:
            raise self._error

    def _write(self, text: str, on_progress: Callable[[], None]) -> None:
        try:
            write_to_stream(self._stream, text, on_progress)
        except OSError as error:
            self._error = error


def _common_settings(config: Config) -> dict[str, Any]:
    """Return the settings that all members share. Paths are absolute, since each member runs in its own directory."""
    settings = tomllib.loads(to_toml(config))
    del settings["data_dir"]
    for table in ("client", "admin", "api"):
        settings.get(table, {}).pop("listen", None)
    return settings


def _refuse_what_members_cannot_share(config: Config) -> None:
    own = {
        "cluster.members": config.cluster.members,
        "cluster.listen": config.cluster.listen,
        "cluster.dynamic_file": config.cluster.dynamic_file,
        "client.tls.listen": config.client.tls_listen,
        "admin.tls": config.admin.tls,
        "metrics.listen": config.metrics.listen,
        "proxy.listen": config.proxy.listen,
        "log.dir": config.log.dir,
        "audit.file": config.audit.file,
        "migrate": config.migrate,
    }
    if keys := [key for key, value in own.items() if value]:
        raise click.ClickException(
            f"--members cannot be used with {', '.join(keys)}: give each member a file and a `znoded serve` of its own"
        )


def _ports(option: str, endpoints: Sequence[str], count: int) -> list[int]:
    """Return one port per member, counting up from the port of the single endpoint. Port 0 picks free ports."""
    place = bind_address(endpoints[0]) if len(endpoints) == 1 and endpoints[0].startswith("tcp:") else None
    if place is None or place.interface not in ("", HOST, "localhost") or place.port + count - 1 > MAX_PORT:
        raise click.ClickException(
            f"with --members, {option} must be one address {HOST}:PORT: the members take the ports from PORT upwards, "
            "or any free ones for 0"
        )
    return list(range(place.port, place.port + count)) if place.port else _unused_ports(count, [])


def _refuse_overlap(ports_by_option: dict[str, list[int]]) -> None:
    for (option, ports), (other, others) in itertools.combinations(ports_by_option.items(), 2):
        if set(ports) & set(others):
            raise click.ClickException(
                f"{option} takes ports {ports[0]} to {ports[-1]} and {other} {others[0]} to {others[-1]}, "
                "one for each member: choose ports that are further apart"
            )


def _unused_ports(count: int, taken: Sequence[int]) -> list[int]:
    ports: list[int] = []
    while len(ports) < count:
        if (port := free_port()) not in taken:
            ports.append(port)
    return ports


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    """Create and lock the cluster's directory, so that a second command cannot rewrite the running members' files."""
    if is_znoded_directory(str(directory)):
        raise click.ClickException(f"{directory} holds the data of a single server: give --members another --data-dir")
    if directory.exists() and not directory.is_dir():
        raise click.ClickException(f"{directory} is not a directory: give another --data-dir")
    directory.mkdir(0o700, parents=True, exist_ok=True)  # the members' files may have passwords
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        try:
            lock_file(descriptor)
        except BlockingIOError:
            advice = "stop it, or give this one another --data-dir, --client and --admin"
            raise click.ClickException(f"a cluster is already running in {directory}: {advice}") from None
        yield
    finally:
        os.close(descriptor)


def _stored_peer_ports(directory: Path, count: int) -> list[int]:
    """Return the peer ports of the previous run, or [] on a first run. The members' data requires the same ports."""
    path = min(directory.glob(MEMBER_FILES), default=None)
    if path is None:
        return []
    advice = f"remove {directory} to start an empty cluster"
    try:
        members = read_toml(str(path))["cluster"]["members"]  # type: ignore[index]
        ports = [Address.parse(members[str(number)]["peer"]).port for number in range(1, len(members) + 1)]
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise click.ClickException(f"cannot read the members' peer ports from {path}; {advice}") from error
    if len(ports) != count:
        raise click.ClickException(
            f"{directory} holds a cluster of {counted(len(ports), 'member')}: "
            f"give --members {len(ports)} or another --data-dir, or {advice}"
        )
    return ports


def _check_free(ports_by_option: dict[str, list[int]]) -> None:
    """Raise ClickException unless all ports are free. Another server on such a port could be mistaken for a member."""
    with ExitStack() as held:
        for option, ports in ports_by_option.items():
            for port in ports:
                try:
                    held.enter_context(socket.create_server((HOST, port)))
                except OSError as error:
                    why = "it is in use" if error.errno == errno.EADDRINUSE else os.strerror(error.errno or 0)
                    advice = f"choose other ports with {option} {HOST}:PORT" if option else "the members' data needs it"
                    raise click.ClickException(f"cannot listen on {HOST}:{port}: {why}; {advice}") from error


def _description(cluster: LocalCluster[Process], apis: Sequence[int], directory: Path) -> Iterator[str]:
    for number, member in enumerate(cluster, 1):
        api = f", API http://{HOST}:{apis[number - 1]}/" if apis else ""
        yield f"member {number}: pid {member.pid}, clients {member.address}, page {member.admin_url}/{api}"
    yield f"Data and logs are in {directory}"
    yield f"Clients connect to {cluster.hosts}"
    yield f"The web page is at {cluster[0].admin_url}/"
    yield "Ctrl-C stops the cluster."


def _watch(cluster: LocalCluster[Process], output: _Console, errors: _Console) -> None:
    """Report each member that exits, until all have. Members are not restarted, so that users can try a failover."""
    running = dict(enumerate(cluster, 1))
    while running:
        time.sleep(SIGNAL_CHECK_S)
        raise_if_terminated()
        output.raise_if_failed()
        errors.raise_if_failed()
        for number in [number for number, member in running.items() if not member.running]:
            exited = f"member {number} has exited, and stays down until this command is run again"
            errors.print(f"{exited}; its log is {running.pop(number).log_path}")
    raise click.ClickException("all members have exited")
