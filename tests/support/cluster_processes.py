"""A real cluster of `ServerProcess`es, with no relays between them."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from tests.support.server_process import ServerProcess, free_port
from znoded.testing.local_cluster import LocalCluster, member_directory
from znoded.testing.ports import HOST


class CellProcesses(LocalCluster[ServerProcess]):
    """`toml_of(number)` is a member's configuration, but for its number, its plain listener and who the members are.

    `peer_addresses` are for proxies.
    """

    addresses = LocalCluster.hosts

    def __init__(self, directory: Path, toml_of: Callable[[int], str], size: int = 3) -> None:
        ports = {number: free_port() for number in range(1, size + 1)}
        self.peer_addresses = [f"{HOST}:{free_port()}" for _ in ports]
        tables = "".join(map(_table, ports, self.peer_addresses, ports.values()))
        super().__init__(
            [
                ServerProcess(
                    member_directory(directory, number), f"member = {number}\n{toml_of(number)}{tables}", port
                )
                for number, port in ports.items()
            ]
        )


def _table(number: int, peer: str, client_port: int) -> str:
    return f'[cluster.members.{number}]\npeer = "{peer}"\nclient = "{HOST}:{client_port}"\n'
