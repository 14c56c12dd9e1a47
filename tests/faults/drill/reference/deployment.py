"""Five voters in three zones and two proxies, with default timings, and mutual TLS on all but the admin ports."""

from __future__ import annotations

import json
import re
import ssl
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path

from kazoo.client import KazooClient

from tests.support.pki import Pki
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.testing.ports import HOST

VOTERS = {1: "a", 2: "a", 3: "b", 4: "b", 5: "c"}
PROXY_ZONES = ("a", "b")
SESSION_TIMEOUT_S = 10
PROBE_TIMEOUT_S = 1.0
PROBE_PAUSE_S = 0.05


def tls_context(directory: Path, identity: str) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=directory / "ca.crt")
    context.load_cert_chain(directory / f"{identity}.pem")
    return context


def started_kazoo(directory: Path, identity: str, hosts: str) -> KazooClient:
    pem, ca = str(directory / f"{identity}.pem"), str(directory / "ca.crt")
    retry = {"max_tries": -1, "max_delay": 1}
    client = KazooClient(
        hosts, SESSION_TIMEOUT_S, connection_retry=retry, use_ssl=True, certfile=pem, keyfile=pem, ca=ca
    )
    client.start()
    return client


class Deployment:
    """Runs the servers. `directory` gets their files, and certificates for the clients `admin` and `app`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._pki = Pki(directory)
        self._pki.issue("admin")
        self._pki.issue("app")
        peers = {number: f"{HOST}:{free_port()}" for number in VOTERS}
        # The tie-breaker does not lead, so that the leader's zone always has a proxy to lose.
        members = "".join(
            f'{number} = {{ peer = "{peers[number]}", zone = "{zone}", priority = {100 * (zone in PROXY_ZONES)} }}\n'
            for number, zone in VOTERS.items()
        )
        self.voters: dict[ServerProcess, str] = {}
        self.proxies: dict[ServerProcess, str] = {}
        for number, zone in VOTERS.items():
            home, port = directory / f"member-{number}", free_port()
            home.mkdir()
            toml = f'member = {number}\nproxy.hosts = ["localhost"]\nauth.superusers = ["x509:CN=admin"]\n'
            toml += f"{self._listeners(home.name, port)}[cluster.members]\n{members}"
            self.voters[ServerProcess(home, toml, port)] = zone
        for zone in PROXY_ZONES:
            home, port = directory / f"proxy-{zone}", free_port()
            toml = f'proxy.zone = "{zone}"\n{self._listeners(home.name, port)}'
            self.proxies[ProxyProcess(home, peers.values(), toml, port)] = zone
        self.servers = self.voters | self.proxies
        for server in self.servers:
            server.has_plain_port = False

    def _listeners(self, name: str, client_port: int) -> str:
        own, ca = f'certificate = "{self._pki.issue(name).pem}"', f'"{self._pki.ca}"'
        return (
            f'[client]\nlisten = []\ntls = {{ listen = ["{HOST}:{client_port}"], client_ca = {ca}, {own} }}\n'
            f'[api]\nlisten = "{HOST}:{free_port()}"\ntls = {{ client_ca = {ca}, {own} }}\n'
            f"[cluster.tls]\nca = {ca}\n{own}\n"
        )

    def close(self) -> None:
        for server in self.servers:
            server.kill()

    def in_zones(self, *zones: str) -> list[ServerProcess]:
        return [server for server, zone in self.servers.items() if zone in zones]

    def bring_up(self, *zones: str) -> None:
        """Start or resume the servers of these zones, and do not wait."""
        for server in self.in_zones(*zones):
            server.resume()
            if not server.launched:
                server.launch()

    def bring_all_up(self) -> None:
        """Return once every server serves."""
        self.bring_up(*VOTERS.values())
        for server in self.servers:
            server.wait_until_it_serves()

    def leader_zone(self) -> str:
        """Wait for a single leader outside the tie-breaker's zone, and return its zone."""

        def zone() -> str | None:
            zones = [
                zone
                for voter, zone in self.voters.items()
                if json.loads(_get(voter, "/commands/leader")).get("is_leader")
            ]
            return zones[0] if len(zones) == 1 and zones[0] in PROXY_ZONES else None

        return wait_until(zone, "no leader in a zone with a proxy", ignoring=TimeoutError)

    def throttled(self) -> float:
        """Count the requests that have waited for a tenant's rate at the proxies."""
        metrics = "".join(_get(proxy, "/metrics") for proxy in self.proxies)
        return sum(map(float, re.findall(r"^znoded_tenant_throttled_total\S* (\S+)", metrics, re.M)))

    def wait_for_quorum(self) -> float:
        """Return when a voter first acknowledged a write, made without a proxy, tenant, session or client library."""
        context, committed_s = tls_context(self.directory, "admin"), []
        body = json.dumps({"then": [{"op": "put", "key": "/quorum", "value": ""}]})

        def write(connection: HTTPSConnection) -> bool:
            try:
                connection.request("POST", "/v1/txn", body, {"Content-Type": "application/json"})
                if json.load(connection.getresponse()).get("succeeded"):
                    committed_s.append(time.monotonic())
            except (OSError, HTTPException):
                connection.close()
            return bool(committed_s)

        def probe(voter: ServerProcess) -> None:
            with closing(HTTPSConnection(HOST, voter.api_port, timeout=PROBE_TIMEOUT_S, context=context)) as connection:
                wait_until(lambda: write(connection), "the quorum did not return", min_pause_s=PROBE_PAUSE_S)

        with ThreadPoolExecutor(len(self.voters)) as pool:
            list(pool.map(probe, [voter for voter in self.voters if voter.launched and not voter.paused]))
        return min(committed_s)


def _get(server: ServerProcess, path: str) -> str:
    with closing(HTTPConnection(HOST, server.admin_port, timeout=SESSION_TIMEOUT_S)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()
