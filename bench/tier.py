"""Clusters for very many sessions, and proxies in front of them."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from bench.cell import MEMBERS, ZnodedMember
from bench.server import LOOPBACK, Server, cpu_seconds
from bench.znoded import client_tls_table, peer_tls_table, twistd

#: Only the open file limit bounds the connections. Proxies inherit the limit on sessions.
MEMBER_LIMITS = "connections = 0\nsessions = 10000000\n"
PROXY_CONFIGURATION = """\
[client]
drain_ms = 0
[limits]
connections_per_address = 0
"""


class Proxy(Server):
    """One `twistd -n znoded-proxy` that follows any of `upstream`. It stops without a drain."""

    name = "proxy"

    def __init__(self, directory: Path, client_port: int, upstream: Sequence[ZnodedMember]) -> None:
        super().__init__(directory / f"proxy-{client_port}", client_port)
        self.upstream = ",".join(member.peer_address for member in upstream)

    def prepare(self) -> list[str]:
        self._config_path.write_text(PROXY_CONFIGURATION + client_tls_table(self.tls) + peer_tls_table(self.tls))
        return [
            twistd(), "--nodaemon", "--pidfile=", "znoded-proxy", f"--config={self._config_path}", "--admin=",
            f"--upstream={self.upstream}", f"--client=tcp:{self.port}:interface={LOOPBACK}",
        ]  # fmt: skip


def large_members(directory: Path, ports: Iterator[int], learners: int = 0) -> list[ZnodedMember]:
    """Three voters and then the learners, with three ports each."""
    client_ports, peer_ports, admin_ports = ([next(ports) for _ in range(MEMBERS + learners)] for _ in range(3))
    members = [
        ZnodedMember(directory / str(number), number, client_ports, peer_ports, admin)
        for number, admin in enumerate(admin_ports, 1)
    ]
    for member in members:
        member.limits = MEMBER_LIMITS
    return members


def cpu_shares(pids: Sequence[int], seconds: float) -> list[float]:
    """Wait so long: the share of one core that each process took meanwhile."""
    began_s, before = time.monotonic(), [cpu_seconds(pid) for pid in pids]
    time.sleep(seconds)
    after, elapsed_s = [cpu_seconds(pid) for pid in pids], time.monotonic() - began_s
    return [(end - start) / elapsed_s for start, end in zip(before, after, strict=True)]
