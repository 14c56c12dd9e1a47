"""One cell as a proxy with several sees it, and the wait until copies of cells are current."""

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
from znoded.tree.moves.state import TenantState, Whereabouts

#: How long a request waits for another cell's confirmation. Pings wait behind it, so this is well below a timeout.
CONFIRM_TIMEOUT_S = 1.0
_NOWHERE = Whereabouts(TenantState.ABSENT, 0)


@dataclass(frozen=True, eq=False)
class Cell:
    """A name from the configuration, and what routing uses of the proxy that follows the cell."""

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
        """Whether the copy of its tree is being kept current."""
        return self.availability.serving and not self.upstream.fault

    @property
    def age_s(self) -> float:
        """The copy has all that was committed this long ago."""
        return self.upstream.leader_silent_ms / 1000

    def whereabouts(self, tenant: bytes) -> Whereabouts:
        """The last that was heard. A copy that never was current, or has failed, says nothing."""
        return self.state.tree.moves.whereabouts(tenant) if self.availability.serving else _NOWHERE


def confirmed(cells: Collection[Cell], reactor: Reactor) -> Deferred[list[Cell]]:
    """Wait until the copies have all that was committed before this call. Fires with the cells that did not say so.

    Cells that are known to be unreachable are not waited for.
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
            timer.reset(0)  # not from within the upstream's frame: what follows serves clients of other cells

    timer = reactor.callLater(CONFIRM_TIMEOUT_S if waiting else 0, done.callback, unconfirmed)
    for cell in list(waiting):
        cell.upstream.confirm_reads(partial(answered, cell))
    return done
