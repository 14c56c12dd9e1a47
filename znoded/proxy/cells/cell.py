"""The `Cell` record of a multi-cluster proxy, and a function that waits until the cells' local copies are current."""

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
    """One cluster behind the proxy: its configured name, and the parts of its server that routing needs."""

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
        """Whether the local copy of the cell's tree is being kept current."""
        return self.availability.serving and not self.upstream.fault

    @property
    def age_s(self) -> float:
        """The age of the local copy: it contains everything that was committed more than this many seconds ago."""
        return self.upstream.leader_silent_ms / 1000

    def locate(self, tenant: bytes) -> TenantStatus:
        """Return the tenant's last known state in this cell; ABSENT if the copy was never current or has failed."""
        return self.state.tree.moves.tenant_status(tenant) if self.availability.serving else _ABSENT


def wait_until_current(cells: Collection[Cell], reactor: Reactor) -> Deferred[list[Cell]]:
    """Wait until the local copy of each cell contains everything that was committed before this call.

    Fires with the cells that did not confirm this in time. Cells known to be unreachable are listed without a wait.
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
