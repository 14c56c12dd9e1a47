"""Routes each client connection of a proxy to one of the several clusters ("cells") behind that proxy.

A connection starts out with the default cluster, and is routed when its first bytes arrive, which is after any TLS
handshake. Each cluster's connection limits count the connections of all clusters.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial
from typing import Any

from twisted.logger import Logger

from znoded.common.metrics.metric import PARENT, Metric, counter, gauge
from znoded.config import Config
from znoded.config.several_cells import default_cell
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.proxy.cells.cell import Cell
from znoded.proxy.cells.guard import Guard
from znoded.proxy.cells.placement import CLAIMS, Placements, RoutingError
from znoded.proxy.cells.routes import Caller, Routes, Target
from znoded.server.connection import NEW, ClientConnection
from znoded.server.hooks import Admit
from znoded.server.state import ServerState

log = Logger()

#: The interval between checks for tenants that have moved to another cell.
CHECK_S = 0.1
MAX_LOG_CHARACTERS = 600
REASONS = ("conflict", "moving", "no_tenant", "other_cell", "unreachable")


class Router:
    """Assigns a proxy's connections to the clusters behind it. `make_cell` builds each, in `proxy.cells` order."""

    def __init__(self, config: Config, reactor: Reactor, make_cell: Callable[[str, Router], Cell]) -> None:
        self._reactor = reactor
        self.cells: dict[str, Cell] = {}
        self.placements = Placements(self.cells.values(), reactor.seconds)
        for name in config.proxy.cells:
            self.cells[name] = make_cell(name, self)
        self.default = self.cells[default_cell(config)]
        self.routes = Routes(config.proxy.routes)
        #: Callbacks to run when a tenant may have moved to another cell.
        self.on_change: list[Callable[[], None]] = []
        self._refusals = Counter(dict.fromkeys(REASONS, 0))
        #: A message for each tenant that several cells claim.
        self.conflicts: set[str] = set()
        self._twins: set[str] = set()
        self._faults = dict.fromkeys(self.cells, "")
        self._placed: object = None
        self._check_count = 0
        self._check_timer = Periodic(reactor, self._check)

    def guard(self, state: ServerState, throttle: Admit) -> Admit:
        """Return a request check that rejects paths of tenants in other clusters, and calls `throttle` for the rest."""
        return Guard(state, throttle, self.cells.values(), self.placements, self._reactor, self.record_refusal).admit

    # ---- lifecycle

    def start(self) -> None:
        """Start checking periodically for tenants that changed clusters. The clusters need not be reachable yet."""
        self._check_timer.start(CHECK_S, now=False)

    def stop(self) -> None:
        self._check_timer.stop()

    # ---- connections

    def serve(self, received: Sequence[tuple[ClientConnection, bytes]]) -> None:
        """Pass a batch of client input on for serving, grouped by the cluster that each connection is routed to."""
        by_server: dict[Any, list[tuple[ClientConnection, bytes]]] = {}
        for each in received:
            by_server.setdefault(each[0].server, []).append(each)
        for server, batch in by_server.items():
            server.serve_polled(batch)

    def cell_of(self, target: Target) -> Cell:
        """Return the cluster that `target` names or that hosts its tenant, else the default. Raises RoutingError."""
        if not target.tenant:
            return self.cells[target.cell] if target.cell else self.default
        home = self.placements.reachable_home(target.tenant)
        if home is None:
            raise RoutingError("no_tenant", target.tenant, "a route names it as a tenant, but no cell has its policy")
        return home

    def hand_over(self, connection: ClientConnection, data: bytes) -> bool:
        """Route a new connection to its cluster. Return True if it was handed over, along with its first `data`."""
        if connection.is_own:
            return False
        target = self.routes.target(Caller(connection.transport))
        connection.tenant = target.tenant
        try:
            server = self.cell_of(target).connections
        except RoutingError:
            return False  # four-letter words still work here; `admits` rejects a session request
        if server is connection.server:
            return False
        connection.move_to(server)
        if connection.state is NEW:
            server.pipeline.serve([(connection, data)])
        return True

    def admits(self, connection: ClientConnection) -> bool:
        """Return whether a connection may have a session in the cluster that it is assigned to; if not, close it.

        It may not if it was routed by a tenant that this cluster is not known to host. The client then retries.
        """
        try:
            if not connection.tenant or self.cell_of(Target(tenant=connection.tenant)).connections is connection.server:
                return True
        except RoutingError as error:
            self.record_refusal(connection.host, error.reason, f"connection refused: {error}")
        connection.abort()
        return False

    def record_refusal(self, host: str, reason: str, why: str) -> None:
        """Count a request or connection that routing refused under the label `reason`, and log `why`, rate-limited."""
        self._refusals[reason] += 1
        if self.default.state.client_log.allows(reason):
            log.warn("client {host}: {why}", host=host, why="".join(filter(str.isprintable, why[:MAX_LOG_CHARACTERS])))

    # ---- placement changes

    def has_left(self, cell: Cell, tenant: bytes) -> bool:
        """Return whether `tenant` is leaving or has left the cluster `cell`, so that its clients must go elsewhere."""
        try:
            return self.placements.home(tenant) not in (cell, None)
        except RoutingError as error:
            return error.reason != "conflict" or cell.locate(tenant).state not in CLAIMS

    def _check(self) -> None:
        trees = [(cell.availability.serving, cell.state.tree.tenants) for cell in self.cells.values()]
        placed = [(serving, tenants, tenants and tenants.changed_zxid) for serving, tenants in trees]
        if placed != self._placed:
            self._placed = placed
            for cell in self.cells.values():
                self._close_strays(cell)
            for changed in self.on_change:
                changed()
        self._check_count += 1
        if self._check_count % round(1 / CHECK_S) == 0:
            self._log_changes()

    def _close_strays(self, cell: Cell) -> None:
        """Close the connections that were routed to the cluster `cell` for a tenant that has since moved out of it."""
        has_left = cache(partial(self.has_left, cell))
        strays = [each for each in cell.state.admission if each.tenant and not each.has_ended and has_left(each.tenant)]
        for connection in strays:
            connection.abort()
        if strays:
            log.info("closed {count} connections whose tenant has left cell {cell}", count=len(strays), cell=cell.name)

    def _log_changes(self) -> None:
        for name, cell in self.cells.items():
            fault = "" if cell.is_reachable else cell.health.fault
            if fault and not self._faults[name]:
                log.warn("cell {cell} is not served: {fault}", cell=name, fault=fault)
            elif self._faults[name] and not fault:
                log.info("cell {cell} is served", cell=name)
            self._faults[name] = fault
        before, self.conflicts = self.conflicts, set(map(str, self.placements.conflicts()))
        for conflict in sorted(self.conflicts - before):
            log.error("{conflict}", conflict=conflict)
        before, self._twins = self._twins, set(self._describe_twins())
        for twins in sorted(self._twins - before):
            log.error("{twins}", twins=twins)

    def _describe_twins(self) -> Iterator[str]:
        """Yield an error for each cluster that shares a session secret: the two could resume each other's sessions."""
        firsts: dict[bytes, Cell] = {}
        for cell in self.cells.values():
            first = firsts.setdefault(cell.state.tree.cell_secret, cell) if cell.availability.serving else cell
            if first is cell:
                continue
            if first.upstream.cluster_id == cell.upstream.cluster_id:
                yield f"cells {first.name} and {cell.name} are the same cluster; check their upstream addresses"
            else:
                yield (
                    f"cells {first.name} and {cell.name} were restored from one backup, so a client of one could "
                    "resume a session of the other; start a new cell empty, and move tenants to it"
                )

    def metrics(self) -> Iterator[Metric]:
        """Yield the number of tenants that several clusters claim to host, and the counts of routing refusals."""
        yield gauge("proxy_tenant_conflicts", len(self.conflicts), "tenants", "Claimed by several cells", PARENT)
        for reason, count in self._refusals.items():
            text = "Connections and requests refused because of a tenant's cell"
            yield counter("proxy_routing_refusals", count, "refusals", text, PARENT, reason=reason)
