"""Runs the server of this repository, as `twistd -n znoded` with its ordinary settings."""

from __future__ import annotations

import json
import shutil
import sys
from http import HTTPStatus
from pathlib import Path

from bench.server import LOOPBACK, Server, ServerError, Tls

CONFIGURATION = """\
data_dir = {data_dir}
[client]
listen = ["tcp:{client_port}:interface={loopback}"]
[admin]
listen = "tcp:{admin_port}:interface={loopback}"
[limits]
connections_per_address = 0
{limits}"""
TLS_CONFIGURATION = """\
[client.tls]
listen = ["tcp:{port}:interface={loopback}"]
certificate = {key_store}
client_ca = {ca}
"""


class Znoded(Server):
    """One member. Only its addresses and directory are set, and that one address may bring any number of clients."""

    name = "znoded"
    checkpoint_pattern = "data/state/*"
    knows_serializable = True

    def __init__(self, directory: Path, client_port: int, admin_port: int) -> None:
        super().__init__(directory, client_port, admin_port)
        #: More lines for the table `[limits]`; other tables may follow them.
        self.limits = ""
        #: More options for the command line.
        self.arguments: list[str] = []

    def prepare(self) -> list[str]:
        self._config_path.write_text(self.configuration())
        return [twistd(), "--nodaemon", "--pidfile=", "znoded", "--config", str(self._config_path), *self.arguments]

    def wait_until_ready(self) -> None:
        """Return once `/readyz` passes. Unlike `srvr`, that waits for its workers."""
        self.wait_until(lambda: self.probe("/readyz") == HTTPStatus.OK)

    def configuration(self) -> str:
        """The text of its configuration file."""
        text = CONFIGURATION.format(
            data_dir=quoted(self.data_dir),
            client_port=self.port,
            admin_port=self.admin_port,
            loopback=LOOPBACK,
            limits=self.limits,
        )
        return text + client_tls_table(self.tls)


def client_tls_table(tls: Tls | None) -> str:
    """The configuration of mutual TLS for clients, if there is any."""
    if not tls:
        return ""
    return TLS_CONFIGURATION.format(
        port=tls.port, key_store=quoted(tls.key_store), ca=quoted(tls.ca), loopback=LOOPBACK
    )


def peer_tls_table(tls: Tls | None) -> str:
    """The configuration of mutual TLS between servers, if there is any."""
    return f"[cluster.tls]\ncertificate = {quoted(tls.key_store)}\nca = {quoted(tls.ca)}\n" if tls else ""


def quoted(path: Path) -> str:
    """As a TOML string."""
    return json.dumps(str(path))


def twistd() -> str:
    """The `twistd` of the Python that runs this, else the one on the PATH."""
    beside = Path(sys.executable).with_name("twistd")
    found = str(beside) if beside.exists() else shutil.which("twistd")
    if found is None:
        raise ServerError(
            "no `twistd` beside this Python and none on the PATH: install this package (pip install -e .)"
        )
    return found
