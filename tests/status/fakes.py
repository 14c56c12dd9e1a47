"""A server and connections that are what a test says they are."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from typing import Any

from znoded.common.metrics.metric import Metric
from znoded.config import Config, Limits
from znoded.status.server_view import Ensemble, Peer
from znoded.status.stats import RequestStats
from znoded.watches.table import Watches

PEERS = (
    Peer(1, "10.0.0.1", 2888, 3888, "10.0.0.1:2181", is_voter=True),
    Peer(2, "::2", 2888, 3888, "", is_voter=True),
    Peer(3, "zk-3", 2888, 3888, "zk-3:2181", is_voter=False, is_synced=True),
)
ENSEMBLE = Ensemble(PEERS, PEERS[0], PEERS[1], "server.1=10.0.0.1:2888:3888:participant;10.0.0.1:2181\nversion=0")


@dataclass
class Live:
    contact_ms: int = 7_000


def one_packet_received() -> RequestStats:
    stats = RequestStats()
    stats.packets_received = 1
    return stats


@dataclass(eq=False)
class Connection:
    host: str = "127.0.0.1"
    port: int = 41812
    session_id: int = 0
    live: Live | None = None
    timeout_ms: int = 10_000
    is_reading: bool = True
    is_blocked: bool = False
    pending: deque[Any] | None = None
    accepted_ms: int = 5_000
    stats: RequestStats = field(default_factory=one_packet_received)
    last_op: int = 0
    last_xid: int = -1
    last_zxid: int = 0
    has_tls: bool = False


class Sessions:
    def __init__(self) -> None:
        self.buckets: dict[int, list[int]] = {}

    def __len__(self) -> int:
        return sum(map(len, self.buckets.values()))

    def expiry_buckets(self) -> dict[int, list[int]]:
        return self.buckets


@dataclass
class Server:
    """A server that is what the tests say it is."""

    config: Config = field(
        default_factory=lambda: Config(data_dir="/data", tick_ms=2000, limits=Limits(connections_per_address=0))
    )
    serving: bool = True
    mode: str = "standalone"
    zxid: int = 5
    client_port: int = 2181
    secure_client_port: int = -1
    admin_url: str = ""
    uptime_ms: int = 3_555
    stats: RequestStats = field(default_factory=RequestStats)
    outstanding: int = 0
    node_count: int = 8
    history_limit_bytes: int = 1 << 28
    has_leader: bool = True
    is_syncing: bool = False
    not_serving: str = ""
    is_proxy: bool = False
    proposal_sizes: tuple[int, int, int] | None = None
    last_checkpoint: tuple[int, int] | None = None
    directories: tuple[str, str] = ("/data/state", "/data/log")
    sessions: Sessions = field(default_factory=Sessions)
    watches: Watches[Any] = field(default_factory=Watches)
    connected: list[Connection] = field(default_factory=list)
    owned: list[tuple[int, list[bytes]]] = field(default_factory=list)
    connection_stats_resets: int = 0
    members: Ensemble | None = None
    measured: list[Metric] = field(default_factory=list)

    @property
    def clients(self) -> Server:
        """It plays each of its own parts."""
        return self

    backend = state = clients

    def monotonic_ms(self) -> int:
        return 8_000

    @property
    def connection_count(self) -> int:
        return len(self.connected)

    def connections(self) -> Collection[Connection]:
        return self.connected

    def is_public(self, path: bytes) -> bool:
        return True

    def ephemerals(self) -> Iterable[tuple[int, Collection[bytes]]]:
        return self.owned

    def directory_bytes(self) -> tuple[int, int]:
        return 4096, 67_109_358

    def is_secure(self, connection: Connection) -> bool:
        return connection.has_tls

    def metrics(self) -> Iterable[Metric]:
        return self.measured

    def ensemble(self) -> Ensemble | None:
        return self.members

    def reset_stats(self) -> None:
        self.stats.reset()

    def reset_connection_stats(self) -> None:
        self.connection_stats_resets += 1
