"""A proxy's readiness, name and upstream state, for four-letter words, metrics and the web page."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator, Mapping

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from znoded import __version__
from znoded.common.metrics.histogram import Histogram
from znoded.common.metrics.metric import PARENT, Metric, counter, durations, gauge, info, zookeeper_only
from znoded.net.reactor.interface import Reactor
from znoded.proxy.feed.cluster_proxies import listed_proxies
from znoded.proxy.feed.feed import Feed, sync_metrics
from znoded.proxy.feed.wire import ProxyStatus, index_of
from znoded.proxy.upstream import Upstream
from znoded.server.availability import DRAINING, Availability
from znoded.server.connection import NEW
from znoded.server.metrics import digest_metrics
from znoded.server.monitors.readiness import PROBE_TIMEOUT_S, Readiness
from znoded.server.state import ServerState
from znoded.status.rows import CellRow, Overview, OwnProxy, ProxyRow
from znoded.status.server_status import first_port
from znoded.status.server_view import ListenersView, StateView

log = Logger()


class ProxyHealth:
    """Reports whether the proxy is ready to serve the clients of one cluster, and if not, why."""

    def __init__(self, state: ServerState, availability: Availability, upstream: Upstream, reactor: Reactor) -> None:
        self._state = state
        self._availability = availability
        self._upstream = upstream
        self._readiness = Readiness(reactor, upstream.confirm_reads, self._why_not_ready)
        self._failure = ""

    def cell_failed(self, error: BaseException) -> None:
        """Stop serving this cluster after a fatal error in the proxy's copy of its tree. Other clusters stay served."""
        self._availability.serving = False
        self._failure = f"{str(error) or repr(error)}; restart the proxy to serve this cell again"
        log.error("the copy of cell {cell} has failed: {failure}", cell=self._state.cell_name, failure=self._failure)
        self._state.admission.abort(lambda connection: connection.state is not NEW)

    @property
    def fault(self) -> str:
        """The reason why the proxy accepts no new clients; empty if it does accept them."""
        if self._availability.is_draining:
            return DRAINING
        return self._why_not_ready() if self._availability.rejects_clients else self._upstream.fault

    def readiness(self) -> Deferred[str]:
        """Run a readiness probe. Fires with the reason why a linearizable read cannot be served, or with ""."""
        if self._availability.is_draining or self._availability.rejects_clients:
            return succeed(self.fault)
        return self._readiness.check()

    def _why_not_ready(self) -> str:
        if self._failure or self._upstream.fault:
            return self._failure or self._upstream.fault
        if not self._availability.serving:
            return "the proxy is starting or stopping"
        if self._availability.lacks_link:
            return "the cluster does not follow ZooKeeper just now; znoded migrate status says why"
        return f"upstream {self._upstream.address} confirmed no read within {int(PROBE_TIMEOUT_S * 1000)} ms"


class ProxyIdentity:
    """The name and address of a proxy, for the log and `/proxies`."""

    def __init__(self, state: StateView, listeners: ListenersView) -> None:
        self._state = state
        self._listeners = listeners
        self.host_name = socket.gethostname()

    @property
    def name(self) -> str:
        """The configured name, or else the address. Control characters are removed: they would break `mntr` lines."""
        return "".join(filter(str.isprintable, self._state.config.proxy.name or "")) or self.address

    @property
    def address(self) -> str:
        """This host's name and client port, as a best guess at where clients connect."""
        port = max(first_port(self._listeners.plain_addresses), first_port(self._listeners.tls_addresses))
        return f"{self.host_name}:{port}"


class UpstreamStatus:
    """Describes a proxy's upstream and lag, for four-letter words, metrics and the web page.

    At a proxy for several clusters, `cells()` returns each cluster's `UpstreamStatus` by name.
    """

    #: ZooKeeper's mode for a server without a vote, which its tools recognize.
    mode = "observer"
    is_proxy = True
    is_syncing = False
    proposal_sizes = None
    last_checkpoint = None
    directories = ("", "")

    def __init__(
        self,
        upstream: Upstream,
        state: ServerState,
        feed: Feed,
        identity: ProxyIdentity,
        health: ProxyHealth,
        cells: Callable[[], Mapping[str, UpstreamStatus]],
    ) -> None:
        self._upstream = upstream
        self._state = state
        self._feed = feed
        self._identity = identity
        self._health = health
        self._cells = cells

    @property
    def reaches_leader(self) -> bool:
        return self._upstream.reaches_leader

    @property
    def outstanding(self) -> int:
        return self._upstream.outstanding

    def why_not_serving(self) -> str:
        return self._health.fault

    def directory_bytes(self) -> tuple[int, int]:
        return 0, 0

    def ensemble(self) -> None:
        return None

    def histograms(self) -> dict[str, Histogram]:
        return {}

    def proxies(self) -> list[ProxyRow]:
        """Return a `/proxies` row for each proxy downstream of this process."""
        return listed_proxies(self._feed.proxies(), None)

    def statuses(self, laxer: str) -> list[ProxyStatus]:
        """Return this proxy's status, then its downstream proxies', to report to the upstream.

        `laxer` names the settings in which this proxy is less strict than its upstream.
        """
        name, address, connections = self._identity.name, self._identity.address, self._state.clients.connection_count
        lag_ms, warning = self._upstream.liveness.lag_ms, self._upstream.addresses.warning
        own = ProxyStatus(name, address, __version__, connections, lag_ms, "", laxer, warning)
        return [own, *(each._replace(via=each.via or name) for each in self._feed.proxies())]

    def metrics(self) -> Iterator[Metric]:
        upstream = self._upstream
        yield info("proxy_name", self._identity.name)
        yield info("proxy_upstream", upstream.address)
        is_connected = int(upstream.reaches_leader)
        yield gauge("proxy_upstream_connected", is_connected, "", "1 while an upstream confirms reads", PARENT)
        yield gauge("proxy_lag_seconds", upstream.liveness.lag_ms / 1000, "seconds", "Lag behind the cluster", PARENT)
        yield counter("proxy_upstream_changes", upstream.changes, "changes", "Upstreams after the first one", PARENT)
        yield counter("proxy_snapshots", upstream.snapshots, "snapshots", "Snapshots loaded", PARENT)
        yield from digest_metrics(*upstream.latest_digest)
        yield from sync_metrics(self._feed)
        yield from map(zookeeper_only, self._observer_metrics())

    def _observer_metrics(self) -> Iterator[Metric]:
        """Yield the metrics that ZooKeeper's tools expect. A period without an upstream counts as an election."""
        liveness = self._upstream.liveness
        yield counter("commit_count", index_of(self._state.tree), "entries", "Log entries applied", PARENT)
        yield counter("looking_count", liveness.outage_count, "times", "No upstream confirmed reads", PARENT)
        yield durations("election_duration_seconds", liveness.outages, "Without an upstream", PARENT, "election_time")
        yield durations("fsync_duration_seconds", Histogram(), "A proxy has no disk", PARENT, "fsynctime")
        yield durations("checkpoint_duration_seconds", Histogram(), "A proxy has no disk", PARENT, "snapshottime")

    def overview(self) -> Overview:
        upstream, cells = self._upstream, self.cells()
        own: OwnProxy = {
            "name": self._identity.name,
            "upstream": upstream.address,
            "upstreams": upstream.addresses.all,
            "warning": upstream.addresses.warning,
            "lag_ms": upstream.liveness.lag_ms,
            "changes": upstream.changes,
            "fault": self._health.fault,
        }
        if cells:
            own["cell"], own["cells"] = self._state.cell_name, cells
        return {"proxy": own}

    def cells(self) -> list[CellRow]:
        """Return the name, health and size of each cluster behind the proxy; empty unless `proxy.cells` is set."""
        return [status.summary(name) for name, status in self._cells().items()]

    def summary(self, name: str) -> CellRow:
        """Return this cluster's id, fault, upstream, lag and size, as one row of the proxy's list of clusters."""
        upstream, tree = self._upstream, self._state.tree
        return {
            "name": name,
            "cluster": upstream.cluster_id,
            "fault": self._health.fault,
            "upstream": upstream.address,
            "lag_ms": upstream.liveness.lag_ms,
            "tenants": len(tree.tenants.by_name) if tree.tenants else 0,
            "znodes": len(tree.nodes),
            "connections": self._state.clients.connection_count,
        }
