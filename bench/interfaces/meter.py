"""The two servers, and the CPU time that a piece of work costs one of them and its client."""

from __future__ import annotations

import resource
import time
from dataclasses import dataclass
from typing import NamedTuple, Self

from bench.etcd import EtcdMember
from bench.server import Server, cpu_seconds
from bench.znoded import Znoded

VALUE = b"v" * 100


class WrongResult(Exception):
    """The work that was timed gave another result than it should."""


class Servers(NamedTuple):
    """A standalone server of each product. `api_port` is that of znoded's HTTP API."""

    znoded: Znoded
    api_port: int
    etcd: EtcdMember
    spare_ports: tuple[int, int]


@dataclass
class Cost:
    """Measures the CPU time of a block for each of its `operations`. The client is this process and its commands."""

    server: Server
    operations: int = 1
    server_s: float = 0.0
    total_s: float = 0.0

    def __enter__(self) -> Self:
        self._began = self._clocks()
        return self

    def __exit__(self, *_: object) -> None:
        client_s, server_s = (now - began for now, began in zip(self._clocks(), self._began, strict=True))
        self.server_s, self.total_s = server_s / self.operations, (client_s + server_s) / self.operations

    def _clocks(self) -> tuple[float, float]:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return time.process_time() + commands.ru_utime + commands.ru_stime, cpu_seconds(self.server.pid)


class Row(NamedTuple):
    """`etcd` is None where etcd has nothing like it."""

    name: str
    znoded: Cost
    etcd: Cost | None = None


def median(costs: list[Cost]) -> Cost:
    return sorted(costs, key=lambda cost: cost.total_s)[len(costs) // 2]


def check(found: object, expected: object) -> None:
    """Raise WrongResult unless the two are equal."""
    if found != expected:
        raise WrongResult(f"expected {expected!r:.200}, found {found!r:.200}")
