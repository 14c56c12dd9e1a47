"""Runs a real etcd member, to measure beside."""

from __future__ import annotations

import http.client
import re
import shutil
import subprocess
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from bench.server import LOOPBACK, Server, ServerError
from znoded.testing.process import PROBE_TIMEOUT_S


class EtcdMember(Server):
    """One member of an etcd cluster on the loopback interface. Only its name, directory and addresses are set.

    It listens for the others at `peer_port`. They dial `advertised_ports`, which has a port for each member.
    """

    name = "etcd"
    knows_serializable = True

    def __init__(
        self, directory: Path, number: int, client_port: int, peer_port: int, advertised_ports: Sequence[int]
    ) -> None:
        super().__init__(directory, client_port)
        self._number = number
        self._peer_port = peer_port
        self._advertised_ports = advertised_ports

    def prepare(self) -> list[str]:
        members = ",".join(f"m{number}={_url(port)}" for number, port in enumerate(self._advertised_ports, 1))
        return [
            etcd(),
            f"--name=m{self._number}",
            f"--data-dir={self.data_dir}",
            f"--listen-client-urls={_url(self.port)}",
            f"--advertise-client-urls={_url(self.port)}",
            f"--listen-peer-urls={_url(self._peer_port)}",
            f"--initial-advertise-peer-urls={_url(self._advertised_ports[self._number - 1])}",
            f"--initial-cluster={members}",
        ]

    def mode(self) -> str:
        """Return `leader` or `follower`, or "" while it knows no leader."""
        metrics = self.metrics()
        if not metrics.get("etcd_server_has_leader"):
            return ""
        return "leader" if metrics["etcd_server_is_leader"] else "follower"

    def metrics(self) -> dict[str, float]:
        """Return its Prometheus metrics by name and labels; none while it does not answer."""
        try:
            with closing(http.client.HTTPConnection(LOOPBACK, self.port, timeout=PROBE_TIMEOUT_S)) as connection:
                connection.request("GET", "/metrics")
                text = connection.getresponse().read().decode()
        except (OSError, http.client.HTTPException):
            return {}
        return {name: float(value) for name, value in re.findall(r"^((?:etcd|grpc)_.*) (\S+)$", text, re.MULTILINE)}


def etcd() -> str:
    """The path of the etcd server."""
    found = shutil.which("etcd")
    if found is None:
        raise ServerError("no `etcd` on the PATH: install the etcd server (Debian: etcd-server)")
    return found


def etcd_version() -> str:
    """Return the version of the etcd server, such as 3.4.23."""
    output = subprocess.run([etcd(), "--version"], capture_output=True, text=True, check=True).stdout
    return output.splitlines()[0].split()[-1]


def _url(port: int) -> str:
    return f"http://{LOOPBACK}:{port}"
