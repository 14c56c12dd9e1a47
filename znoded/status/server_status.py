"""The status of one member or proxy, which feeds the four-letter words, the admin commands and the metrics."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Any

from twisted.internet.address import IPv4Address, IPv6Address

from znoded.common.addresses import Address
from znoded.common.metrics.metric import PARENT, Metric, MetricSource, gauge, info
from znoded.config import Config
from znoded.status.clients import Clients
from znoded.status.process import descriptor_metrics, version_text
from znoded.status.server_view import AvailabilityView, BackendView, ListenersView, StateView
from znoded.tree.tree import Tree

#: The mode of a member that is cut off from the others.
READ_ONLY = "read-only"


class ServerStatus:
    """Provides the state and metrics of one member or proxy and its clients. Components `register` more metrics."""

    def __init__(
        self,
        state: StateView,
        availability: AvailabilityView,
        listeners: ListenersView,
        clients: Clients,
        backend: BackendView,
    ) -> None:
        self.state = state
        self.clients = clients
        self.backend = backend
        #: The admin listener's URL, with its bound interface as the host; empty unless it is open on a TCP port.
        self.admin_url = ""
        self._availability = availability
        self._listeners = listeners
        self._sources: list[MetricSource] = [descriptor_metrics, clients.metrics]
        self._started_ms = state.monotonic_ms()

    def register(self, *sources: MetricSource) -> None:
        """Add metric sources to both `mntr` and `/metrics`."""
        self._sources += sources

    def register_in_mntr(self, source: MetricSource) -> None:
        """Add a metric source to `mntr` only. `/metrics` gets it separately, to show it during startup too."""
        self.register(lambda: (replace(metric, has_znoded_name=False) for metric in source()))

    def metrics(self) -> Iterator[Metric]:
        """Yield all metrics, with ZooKeeper's names and units where it has them. Call this only while `serving`."""
        yield info("version", version_text())
        yield info("server_state", self.mode)
        yield gauge("uptime", self.uptime_ms, "ms", "Time since the start", PARENT)
        yield gauge("outstanding_requests", self.backend.outstanding, "requests", "Writes not answered yet", PARENT)
        for source in self._sources:
            yield from source()
        yield from self.backend.metrics()

    @property
    def config(self) -> Config:
        return self.state.config

    @property
    def serving(self) -> bool:
        """Whether the server has started and is not stopping, with or without a quorum."""
        return self._availability.serving

    @property
    def has_leader(self) -> bool:
        """Whether the server is the leader or keeps up with one, and so can serve reads and writes."""
        return self.backend.reaches_leader and not self._availability.rejects_clients

    @property
    def not_serving(self) -> str:
        """The reason why the server is not fully serving, or "" if it is."""
        return "" if self.has_leader and not self.backend.is_syncing else self.backend.why_not_serving()

    @property
    def mode(self) -> str:
        """The server's role, such as `leader` or `follower`, or `READ_ONLY`."""
        return READ_ONLY if self._availability.is_read_only else self.backend.mode

    @property
    def zxid(self) -> int:
        """The zxid of the last applied change."""
        return self.state.tree.zxid

    @property
    def client_port(self) -> int:
        """The first plaintext client port, or -1 if there is none."""
        return first_port(self._listeners.plain_addresses)

    @property
    def secure_client_port(self) -> int:
        """The first TLS client port, or -1 if there is none."""
        return first_port(self._listeners.tls_addresses)

    @property
    def client_addresses(self) -> list[str]:
        """The HOST:PORT of each plaintext client listener."""
        return list(map(str, _tcp_addresses(self._listeners.plain_addresses)))

    @property
    def secure_client_addresses(self) -> list[str]:
        """The HOST:PORT of each TLS client listener."""
        return list(map(str, _tcp_addresses(self._listeners.tls_addresses)))

    @property
    def uptime_ms(self) -> int:
        return self.state.monotonic_ms() - self._started_ms

    @property
    def node_count(self) -> int:
        return node_count(self.state.tree)

    @property
    def history_limit_bytes(self) -> int:
        return self.state.tree.options.history_bytes

    def is_public(self, path: bytes) -> bool:
        """Return whether a path may be shown without a login: it is not in a tenant that limits who may read it."""
        return self.state.tree.roles_let_read(path, ())

    def ephemerals(self) -> Iterable[tuple[int, Collection[bytes]]]:
        """Return (session id, paths) for each session that owns ephemeral znodes."""
        sessions = self.state.tree.sessions.values()
        return ((session.id, session.ephemerals) for session in sessions if session.ephemerals)


def node_count(tree: Tree) -> int:
    """Return the number of znodes plus one: ZooKeeper counts its root twice, and tools compare the counts."""
    return len(tree.nodes) + 1


def first_port(addresses: Iterable[Any]) -> int:
    return next((address.port for address in _tcp_addresses(addresses)), -1)


def _tcp_addresses(addresses: Iterable[Any]) -> list[Address]:
    return [Address(each.host, each.port) for each in addresses if isinstance(each, IPv4Address | IPv6Address)]
