"""One member or proxy as the four-letter words, the admin commands and the metrics see it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Any

from twisted.internet.address import IPv4Address, IPv6Address

from znoded.common.addresses import Address
from znoded.config import Config
from znoded.metrics.metric import PARENT, Metric, MetricSource, gauge, info
from znoded.status.clients import Clients
from znoded.status.process import descriptor_metrics, version_text
from znoded.status.server_view import AvailabilityView, BackendView, ListenersView, StateView
from znoded.tree.tree import Tree

#: The mode of a member that is cut off from the others.
READ_ONLY = "read-only"


class ServerStatus:
    """The status of one front end. Parts `register` the metrics that are neither the clients' nor the back end's."""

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
        #: Of the open admin listener, with the interface that it listens on; empty if it has no TCP port.
        self.admin_url = ""
        self._availability = availability
        self._listeners = listeners
        self._sources: list[MetricSource] = [descriptor_metrics, clients.metrics]
        self._started_ms = state.monotonic_ms()

    def register(self, *sources: MetricSource) -> None:
        """Have these metrics in `mntr` and in `/metrics` too."""
        self._sources += sources

    def register_in_mntr(self, source: MetricSource) -> None:
        """Have metrics in `mntr` that `/metrics` gets from elsewhere, since they exist before the server serves."""
        self.register(lambda: (replace(metric, has_znoded_name=False) for metric in source()))

    def metrics(self) -> Iterator[Metric]:
        """Only while it is `serving`. What ZooKeeper measures too has its name and unit."""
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
        """Whether it has started and is not stopping, with a quorum or without."""
        return self._availability.serving

    @property
    def has_leader(self) -> bool:
        """Whether it leads or keeps up with a leader, so that reads and writes get somewhere."""
        return self.backend.reaches_leader and not self._availability.turns_clients_away

    @property
    def not_serving(self) -> str:
        """Why it does not serve in its full role; empty if it does."""
        return "" if self.has_leader and not self.backend.is_syncing else self.backend.why_not_serving()

    @property
    def mode(self) -> str:
        """That of the back end, or `READ_ONLY`."""
        return READ_ONLY if self._availability.is_read_only else self.backend.mode

    @property
    def zxid(self) -> int:
        """That of the last change applied."""
        return self.state.tree.zxid

    @property
    def client_port(self) -> int:
        """The first port that is listened on without TLS, -1 if there is none."""
        return first_port(self._listeners.plain_addresses)

    @property
    def secure_client_port(self) -> int:
        """The first port that is listened on with TLS, -1 if there is none."""
        return first_port(self._listeners.tls_addresses)

    @property
    def client_addresses(self) -> list[str]:
        """Each HOST:PORT that is listened on without TLS."""
        return list(map(str, _tcp_addresses(self._listeners.plain_addresses)))

    @property
    def secure_client_addresses(self) -> list[str]:
        """Each HOST:PORT that is listened on with TLS."""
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
        """Whether a path may be named to somebody who has not logged in: the roles of tenants let anybody read it."""
        return self.state.tree.roles_let_read(path, ())

    def ephemerals(self) -> Iterable[tuple[int, Collection[bytes]]]:
        """The id of each session that has ephemeral nodes, with their paths."""
        sessions = self.state.tree.sessions.values()
        return ((session.id, session.ephemerals) for session in sessions if session.ephemerals)


def node_count(tree: Tree) -> int:
    """One more than there are: ZooKeeper counts its root twice, and tools compare."""
    return len(tree.nodes) + 1


def first_port(addresses: Iterable[Any]) -> int:
    return next((address.port for address in _tcp_addresses(addresses)), -1)


def _tcp_addresses(addresses: Iterable[Any]) -> list[Address]:
    return [Address(each.host, each.port) for each in addresses if isinstance(each, IPv4Address | IPv6Address)]
