"""Stands in for `kazoo.testing.common`: the servers that Kazoo's own tests start and stop are znoded members.

Kazoo's module of that name runs Java servers and makes their key stores; its harness uses only what is here.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess, free_port
from znoded.testing.certificates import Certificates, make_certificates
from znoded.testing.kazoo_cluster import ManagedCluster, ManagedServer
from znoded.testing.ports import HOST

#: When this environment variable is set, the address of each member is that of its TLS listener.
TLS_VARIABLE = "KAZOO_SUITE_OVER_TLS"
#: When this one is set, each server is a member and a proxy, and clients know only the proxy.
PROXIES_VARIABLE = "KAZOO_SUITE_THROUGH_PROXIES"
#: What a KazooClient needs for the cluster that was made last.
tls_options: dict[str, object] = {}
#: The one that was made last, if any, for the plugin to stop at the end.
clusters: list[ZookeeperCluster] = []

# The settings of the servers that Kazoo's cluster starts, in our terms: the superuser is super:test, no limit on
# connections from one address, every four-letter word, reconfig on; the SASL users are those of its JAAS file.
# A proxy inherits all but these.
PROXY_CONFIGURATION = """\
[auth.sasl_users]
super = "super_secret"
jaasuser = "jaas_password"
[limits]
connections_per_address = 0
"""
MEMBER_CONFIGURATION = f"""\
tick_ms = 2000
[auth]
super_digest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="
{PROXY_CONFIGURATION}\
[tree]
ttl_nodes = true
reconfig = true
[words]
allow = ["*"]
"""
TLS = """\
[client.tls]
listen = ["tcp:{tls_port}:interface={host}"]
certificate = "{certificates.server_certificate}"
private_key = "{certificates.server_key}"
client_ca = "{certificates.ca_certificate}"
"""


class ManagedMember(ManagedServer):
    """Its log must hold no traceback."""

    def __init__(self, processes: Sequence[ServerProcess], secure_client_port: int) -> None:
        super().__init__(processes, secure_client_port)
        if os.environ.get(TLS_VARIABLE):
            self.address = self.secure_address

    def stop(self) -> None:
        if any(process.launched for process in self.processes):
            super().stop()
            self.expect_no_traceback()

    def expect_no_traceback(self) -> None:
        if "Traceback" in (log := "".join(process.log() for process in self.processes)):
            raise RuntimeError(f"a traceback in the log of znoded:\n{log}")


class ZookeeperCluster(ManagedCluster[ManagedMember]):
    """A member that stands alone, or a cell of `size`. What else Kazoo's harness passes is for its Java servers."""

    def __init__(self, size: int, **_for_java_servers: object) -> None:
        self._directory = tempfile.TemporaryDirectory(prefix="kazoo-suite-")
        directory = Path(self._directory.name)
        certificates = make_certificates(directory)
        tls_options.update(
            use_ssl=True,
            ca=str(certificates.ca_certificate),
            certfile=str(certificates.client_certificate),
            keyfile=str(certificates.client_key),
        )
        secure_ports = [free_port() for _ in range(size)]
        configurations = [configuration(port, certificates) for port in secure_ports]
        servers: list[list[ServerProcess]]
        if size == 1:
            servers = [[ServerProcess(directory, configurations[0])]]
        elif os.environ.get(PROXIES_VARIABLE):
            servers = _members_with_proxies(directory, configurations)
        else:
            servers = [[each] for each in CellProcesses(directory, lambda number: configurations[number - 1], size)]
        super().__init__([ManagedMember(*pair) for pair in zip(servers, secure_ports, strict=True)], certificates)
        for earlier in clusters:
            earlier.stop()
        clusters[:] = [self]

    def terminate(self) -> None:
        """Kazoo calls this after each class of tests. The cluster stays, since each test has a chroot of its own."""
        for member in self:
            member.expect_no_traceback()


def _members_with_proxies(directory: Path, proxy_configurations: list[str]) -> list[list[ServerProcess]]:
    """Each proxy may follow any member, so stopping a pair also makes other proxies change their upstream."""
    cell = CellProcesses(directory, lambda _number: MEMBER_CONFIGURATION, len(proxy_configurations))
    return [
        [member, ProxyProcess(directory / f"proxy-{member.port}", cell.peer_addresses, toml)]
        for member, toml in zip(cell, proxy_configurations, strict=True)
    ]


def configuration(tls_port: int, certificates: Certificates) -> str:
    """That of a process to which clients connect."""
    tls = TLS.format(host=HOST, tls_port=tls_port, certificates=certificates)
    return (PROXY_CONFIGURATION if os.environ.get(PROXIES_VARIABLE) else MEMBER_CONFIGURATION) + tls
