"""Three members and a proxy, one on each host, with the default timeouts."""

from __future__ import annotations

import asyncio
import ipaddress
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from cryptography import x509

from tests.faults.partitions.network import Host
from tests.support.server_process import ROOT, TWISTD
from znoded.common.certificates import CA_CONSTRAINTS, END_CONSTRAINTS, certificate_pem, issue, key_pem
from znoded.testing.certificates import write

MEMBERS = 3
SERVERS = MEMBERS + 1
PEER_PORT, ADMIN_PORT = 2888, 8080
ANSWER_TIMEOUT_S = 5.0


class Server:
    """Each has a client port of its own, by which the clients know it."""

    def __init__(self, directory: Path, number: int, host: Host) -> None:
        self.number = number
        self.host = host
        self.port = 2180 + number
        self.directory = directory / f"server-{number}"
        self.directory.mkdir(parents=True)
        self.log_path = self.directory / "znoded.log"

    @contextmanager
    def running(self, plugin: str, toml: str, workers: int) -> Iterator[None]:
        (self.directory / "znoded.toml").write_text(toml)
        options = ["--config=znoded.toml", f"--client=tcp:{self.port}", f"--admin=tcp:{ADMIN_PORT}"]
        command = [sys.executable, "-c", TWISTD, "--nodaemon", "--pidfile=", plugin, *options, f"--workers={workers}"]
        with self.log_path.open("wb") as log:
            process = subprocess.Popen(
                [*self.host.enter, *command],
                cwd=self.directory,
                env={**os.environ, "PYTHONPATH": str(ROOT)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        try:
            yield
        finally:
            process.kill()
            process.wait()

    async def readiness(self) -> str:
        """The text of /readyz; empty without an answer."""
        answer = await self._ask(ADMIN_PORT, b"GET /readyz HTTP/1.0\r\n\r\n")
        return answer.partition("\r\n\r\n")[2].strip()

    async def leads(self) -> bool:
        return "Mode: leader" in await self._ask(self.port, b"srvr")

    async def _ask(self, port: int, request: bytes) -> str:
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                reader, writer = await asyncio.open_connection(self.host.ip, port)
                try:
                    writer.write(request)
                    return (await reader.read()).decode()
                finally:
                    writer.close()
        except OSError:
            return ""


@contextmanager
def running_cluster(directory: Path, hosts: Sequence[Host], workers: int, tls: bool) -> Iterator[list[Server]]:
    """The members, then the proxy. They have been started, and may not serve yet."""
    servers = [Server(directory, number, host) for number, host in enumerate(hosts, 1)]
    peers = {each.number: f"{each.host.ip}:{PEER_PORT}" for each in servers[:MEMBERS]}
    members = "".join(f'[cluster.members.{number}]\npeer = "{peer}"\n' for number, peer in peers.items())
    proof = _tls_table(directory, servers) if tls else '[cluster]\nsecret = "an-example-secret-for-members"\n'
    common = f"[limits]\nconnections_per_address = 0\n{proof}"
    with ExitStack() as stack:
        for each in servers[:MEMBERS]:
            toml = f'member = {each.number}\ndata_dir = "data"\n{common}{members}'
            stack.enter_context(each.running("znoded", toml, workers))
        toml = f"{common}[proxy]\nupstream = {list(peers.values())}\n"
        stack.enter_context(servers[-1].running("znoded-proxy", toml, workers))
        yield servers


def _tls_table(directory: Path, servers: Sequence[Server]) -> str:
    """One certificate for all hosts."""
    ca = issue("ca", None, CA_CONSTRAINTS)
    hosts = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(each.host.ip)) for each in servers])
    certificate, key = issue("server", ca, END_CONSTRAINTS, hosts)
    own = write(directory / "server.pem", key_pem(key) + certificate_pem(certificate))
    return (
        f'[cluster.tls]\ncertificate = "{own}"\nca = "{write(directory / "ca.crt", certificate_pem(ca.certificate))}"\n'
    )
