"""The cell of the drill: real processes whose faults the drill makes, and the network between them."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Collection
from pathlib import Path

from tests.faults.drill.disk import Disk, build_library
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess
from znoded.testing.network import Network
from znoded.testing.ports import HOST

LEADER_TIMEOUT_S = 30.0
SUPER_CREDENTIAL = b"super:test"
TOML = """tick_ms = 500
[auth]
super_digest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="
[limits]
connections_per_address = 0
[tree]
reconfig = true
[cluster]
heartbeat_ms = 20
election_ms = 200
"""
PROXY_TOML = """[limits]
connections_per_address = 0
[client]
drain_ms = 1000
[proxy]
"""
#: Members have lower numbers.
FIRST_PROXY = 11


class Proxy(ProxyProcess):
    """One proxy. `relay_ports` lead to its upstreams, by their numbers, unless the network is cut."""

    def __init__(self, directory: Path, number: int, base_port: int, upstreams: Collection[int]) -> None:
        self.number = number
        self.listen_port = base_port + 200 + number
        self.relay_ports = {each: base_port + 400 + 20 * (number - FIRST_PROXY) + each for each in upstreams}
        toml = f'{PROXY_TOML}listen = "tcp:{self.listen_port}:interface={HOST}"\n'
        super().__init__(directory, [f"{HOST}:{port}" for port in self.relay_ports.values()], toml, base_port + number)
        self.admin_port = base_port + 100 + number


class Member(ServerProcess):
    """One member. Others reach it at `peer_port`, which leads to where it listens unless the network is cut."""

    def __init__(
        self,
        directory: Path,
        number: int,
        base_port: int,
        extra_toml: str,
        is_cuttable: bool,
        disk_library: Path | None,
    ) -> None:
        self.disk = Disk(directory, disk_library) if disk_library else None
        self.number = number
        self.listen_port = base_port + 200 + number
        self.peer_port = base_port + 300 + number if is_cuttable else self.listen_port
        directory.mkdir(parents=True, exist_ok=True)
        super().__init__(directory, port=base_port + number)
        self.admin_port = base_port + 100 + number
        self._toml = f'member = {number}\n{TOML}{extra_toml}listen = "tcp:{self.listen_port}:interface={HOST}"\n'

    @property
    def server_line(self) -> bytes:
        """This member as `reconfig` wants it."""
        return f"server.{self.number}={HOST}:{self.peer_port}:{self.peer_port};{HOST}:{self.port}".encode()

    def configure(self, members: Collection[Member]) -> None:
        """Write its file: who the members are when it starts without a disk."""
        tables = [
            f'[cluster.members.{each.number}]\npeer = "{HOST}:{each.peer_port}"\nclient = "{HOST}:{each.port}"\n'
            for each in members
        ]
        self._config_path.write_text(self._toml + "".join(tables))

    def _environment(self) -> dict[str, str]:
        return super()._environment() | (self.disk.environment if self.disk else {})

    def wipe(self) -> None:
        """Lose the disk."""
        shutil.rmtree(self.data_dir, ignore_errors=True)


class DrillCell:
    """`size` members that begin as a cell of `founders`. To be used as an asynchronous context manager.

    `extra_toml` goes on in their table `[cluster]`. What cannot be cut has no relays between its members. Each of
    the `proxies` may follow any member, or an earlier proxy. With `has_disk_faults`, each member has a `disk`.
    """

    def __init__(
        self,
        directory: Path,
        base_port: int,
        size: int = 3,
        founders: int = 3,
        extra_toml: str = "",
        is_cuttable: bool = True,
        proxies: int = 0,
        has_disk_faults: bool = False,
    ) -> None:
        disk_library = build_library(directory) if has_disk_faults else None
        numbers = range(1, size + 1)
        self.members = {
            number: Member(directory / f"member-{number}", number, base_port, extra_toml, is_cuttable, disk_library)
            for number in numbers
        }
        self.proxies: dict[int, Proxy] = {}
        for number in range(FIRST_PROXY, FIRST_PROXY + proxies):
            self.proxies[number] = Proxy(directory / f"proxy-{number}", number, base_port, [*numbers, *self.proxies])
        self.network = Network()
        self._founders = [self.members[number] for number in numbers[:founders]]

    @property
    def ports(self) -> list[int]:
        """Where clients reach the members and the proxies."""
        return [server.port for server in (*self.members.values(), *self.proxies.values())]

    @property
    def running(self) -> list[Member]:
        return [member for member in self.members.values() if member.runs]

    @property
    def running_servers(self) -> list[Member | Proxy]:
        """The members and the proxies that run."""
        return [*self.running, *(proxy for proxy in self.proxies.values() if proxy.runs)]

    async def __aenter__(self) -> DrillCell:
        for member in self.members.values():
            if member.peer_port != member.listen_port:
                await self.network.serve(member.number, member.peer_port, member.listen_port)
            member.configure(self._founders)
        upstreams: dict[int, Member | Proxy] = {**self.members, **self.proxies}
        for proxy in self.proxies.values():
            for number, port in proxy.relay_ports.items():
                await self.network.serve(number, port, upstreams[number].listen_port, proxy.number)
        try:
            for server in (*self._founders, *self.proxies.values()):
                server.launch()
            await self.all_serve()
        except BaseException:
            self._end()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        self._end()

    def _end(self) -> None:
        for server in self.running_servers:
            server.kill()
        self.network.close()

    async def all_serve(self) -> None:
        """Return once all that run serve clients."""
        for server in self.running_servers:
            await asyncio.to_thread(server.wait_until_it_serves)

    async def leader(self) -> Member:
        """The member that leads, once there is one and nobody else thinks so."""
        async with asyncio.timeout(LEADER_TIMEOUT_S):
            while True:
                modes = {member: await asyncio.to_thread(member.mode) for member in self.running}
                leaders = [member for member, mode in modes.items() if mode in ("leader", "standalone")]
                if len(leaders) == 1:
                    return leaders[0]
                await asyncio.sleep(0.02)
