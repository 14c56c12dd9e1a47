"""Adapters that give znoded servers and clusters the interface of the ZooKeeper ones in Kazoo's test harness."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any, Generic, TypeVar

from znoded.testing.certificates import Certificates, make_certificates
from znoded.testing.cluster import Cluster
from znoded.testing.ports import HOST, endpoint, free_port
from znoded.testing.process import Process
from znoded.testing.reaper import temporary_directory
from znoded.testing.server import Server
from znoded.testing.settings import merged

#: The settings that Kazoo's harness gives ZooKeeper. The superuser is super:test.
SETTINGS = {"auth": {"super_digest": "super:D/InIHSb7yEEbrWz8b9l71RjZJU="}, "tree": {"reconfig": True}}
SASL_SETTINGS = {"auth": {"sasl_users": {"super": "super_secret", "jaasuser": "jaas_password"}}}


class ManagedServer:
    """A server for Kazoo's tests. Its `processes` start and stop together, and clients connect to the last process."""

    def __init__(self, processes: Sequence[Process], secure_client_port: int) -> None:
        self.processes = processes
        self.host = HOST
        self.client_port = processes[-1].port
        self.address = processes[-1].address
        self.secure_client_port = secure_client_port
        self.secure_address = f"{HOST}:{secure_client_port}"
        self.working_path = str(processes[0].directory)

    @property
    def running(self) -> bool:
        return all(process.launched for process in self.processes)

    def run(self) -> None:
        """Start the server, and wait until it serves clients."""
        _start(self.processes)

    def stop(self) -> None:
        """Shut down the server, keeping its data."""
        for process in reversed(self.processes):
            process.stop()

    def reset(self) -> None:
        """Shut down the server and delete its data. The server can be started again."""
        self.stop()
        shutil.rmtree(self.processes[0].data_dir, ignore_errors=True)

    destroy = reset

    def get_logs(self, num_lines: int = 100) -> list[str]:
        return "".join(process.log() for process in self.processes).splitlines(keepends=True)[-num_lines:]


S = TypeVar("S", bound=ManagedServer)


class ManagedCluster(Generic[S]):
    """A group of test servers with the interface of Kazoo's `ZookeeperCluster`."""

    def __init__(self, servers: Sequence[S], certificates: Certificates) -> None:
        self._servers = servers
        self._certificates = certificates

    def __getitem__(self, index: int) -> S:
        return self._servers[index]

    def __iter__(self) -> Iterator[S]:
        return iter(self._servers)

    def start(self) -> None:
        _start([process for server in self for process in server.processes])

    def stop(self) -> None:
        for server in self:
            server.stop()

    def reset(self) -> None:
        for server in self:
            server.reset()

    def terminate(self) -> None:
        self.reset()

    def get_logs(self) -> list[str]:
        return [line for server in self for line in server.get_logs()]

    def get_ssl_client_configuration(self) -> dict[str, bytes]:
        """Return the client's key, its certificate and the CA certificate for the TLS listeners, as PEM."""
        return {
            "client_key": self._certificates.client_key.read_bytes(),
            "client_cert": self._certificates.client_certificate.read_bytes(),
            "ca_cert": self._certificates.ca_certificate.read_bytes(),
        }


def _start(processes: Sequence[Process]) -> None:
    for process in processes:
        if not process.launched:
            process.launch()
    for process in processes:
        process.wait_until_it_serves()


#: Two views of one cluster: with Kazoo's interface, and with znoded's.
SharedCluster = tuple[ManagedCluster[ManagedServer], Server | Cluster]


def global_cluster() -> SharedCluster:
    """Return the process-wide cluster, configured by Kazoo's environment variables. A forked process gets its own."""
    login = os.environ.get("ZOOKEEPER_JAAS_AUTH", "")
    if login not in ("", "digest"):
        raise ValueError(f"ZOOKEEPER_JAAS_AUTH must be digest or unset, not {login!r}")
    size, first_observer = _number("ZOOKEEPER_CLUSTER_SIZE", 3), _number("ZOOKEEPER_OBSERVER_START_ID", -1)
    return _cluster(os.getpid(), size, first_observer, bool(login))


def _number(variable: str, default: int) -> int:
    try:
        return int(os.environ.get(variable, default))
    except ValueError:
        raise ValueError(f"{variable} must be a number, not {os.environ[variable]!r}") from None


@cache
def _cluster(_pid: int, size: int, first_observer: int, has_sasl: bool) -> SharedCluster:
    certificates = make_certificates(temporary_directory())
    secure_ports: dict[int, int] = {}
    learners = {str(number): {"role": "learner"} for number in range(first_observer, size + 1) if first_observer > 0}
    roles = {"cluster": {"members": learners}} if learners else {}

    def config(number: int) -> dict[str, Any]:
        secure_ports[number] = free_port()
        tls = {
            "listen": [endpoint(secure_ports[number])],
            "certificate": str(certificates.server_certificate),
            "private_key": str(certificates.server_key),
            "client_ca": str(certificates.ca_certificate),
        }
        return merged(SETTINGS, SASL_SETTINGS if has_sasl else {}, roles, {"client": {"tls": tls}})

    ours = Server(config(1)) if size == 1 else Cluster(size, config)
    processes: Sequence[Process] = [ours] if isinstance(ours, Server) else ours.members
    servers = [ManagedServer([each], secure_ports[number]) for number, each in enumerate(processes, 1)]
    return ManagedCluster(servers, certificates), ours
