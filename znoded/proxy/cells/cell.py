"""Defines `Cell`, one of several clusters behind a proxy, and a way to wait until the proxy has caught up with them."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from functools import partial

from twisted.internet.defer import Deferred

from znoded.net.reactor.interface import Reactor
from znoded.proxy.status import ProxyHealth, UpstreamStatus
from znoded.proxy.upstream import Upstream
from znoded.server.availability import Availability
from znoded.server.connections import Connections
from znoded.server.state import ServerState
from znoded.status.server_status import ServerStatus
from znoded.tree.moves.state import TenantState, TenantStatus

#: The timeout for another cell's read confirmation. Pings are blocked meanwhile, so it is well below a session timeout.
CONFIRM_TIMEOUT_S = 1.0
_ABSENT = TenantStatus(TenantState.ABSENT, 0)


@dataclass(frozen=True, eq=False)
class Cell:
    """One of several clusters behind a proxy: its configured name, and the proxy's objects that serve its clients."""

    name: str
    state: ServerState
    availability: Availability
    connections: Connections
    upstream: Upstream
    health: ProxyHealth
    status: ServerStatus
    upstream_status: UpstreamStatus

    @property
    def is_reachable(self) -> bool:
        """Whether the proxy is in contact with this cluster, and so keeps its copy of the cluster's tree current."""
        return self.availability.serving and not self.upstream.fault

    @property
    def age_s(self) -> float:
        """How stale the proxy's copy of this cluster's tree may be: it has all commits older than this many seconds."""
        return self.upstream.liveness.leader_silent_ms / 1000

    def locate(self, tenant: bytes) -> TenantStatus:
        """Return the tenant's last known state in this cluster; ABSENT if the proxy is not serving this cluster."""
        return self.state.tree.moves.tenant_status(tenant) if self.availability.serving else _ABSENT


def wait_until_current(cells: Collection[Cell], reactor: Reactor) -> Deferred[list[Cell]]:
    """Wait until the proxy has applied everything that each of these clusters committed before this call.

    Fires with the clusters that did not confirm this in time. Those known to be unreachable are listed without a wait.
    """
    unconfirmed = list(cells)
    waiting = {cell for cell in cells if cell.is_reachable}
    done: Deferred[list[Cell]] = Deferred(lambda _done: timer.cancel())

    def answered(cell: Cell, is_confirmed: bool) -> None:
        if done.called:
            return
        waiting.remove(cell)
        if is_confirmed:
            unconfirmed.remove(cell)
        if not waiting:
            timer.reset(0)  # fire outside the upstream's frame handler: callbacks serve clients of other cells

    timer = reactor.callLater(CONFIRM_TIMEOUT_S if waiting else 0, done.callback, unconfirmed)
    for cell in list(waiting):
        cell.upstream.confirm_reads(partial(answered, cell))
    return done
