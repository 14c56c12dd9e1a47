"""Finds the cell (cluster) of a tenant, by looking for the tenant's active policy in the copy of each cell's tree.

A stale copy may name the cell that the tenant is moving out of. That is safe: the old cell rejects the tenant's writes
from the start of the move, and its linearizable reads once it has released the tenant to the new cell.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from znoded.net.rate_limited_log import printable
from znoded.proxy.cells.cell import Cell
from znoded.tree.moves.state import TenantState

#: The states in which a cell serves a tenant.
CLAIMS = (TenantState.ACTIVE, TenantState.FROZEN)
#: The maximum length of a tenant's name in an error message.
MAX_NAME_CHARACTERS = 200

Claims = dict[Cell, int]


class RoutingError(Exception):
    """The proxy cannot tell a tenant's cluster. `reason` is `moving`, `unreachable`, `conflict` or `no_tenant`."""

    def __init__(self, reason: str, tenant: bytes, why: str) -> None:
        name = printable(tenant.decode(errors="replace")[:MAX_NAME_CHARACTERS])
        super().__init__(f"no cell for /{name}: {why}")
        self.reason = reason
        self.tenant = tenant


def unreachable_error(tenant: bytes, unreachable: Iterable[Cell]) -> RoutingError:
    """Return the error for a tenant that is in no reachable cluster, but may be in one of the `unreachable` ones."""
    return RoutingError(
        "unreachable", tenant, f"it may be a tenant of {_describe(unreachable)}, which cannot be reached"
    )


class Placements:
    """Finds which of the clusters behind a proxy hosts a tenant, using the proxy's copies of their trees."""

    def __init__(self, cells: Collection[Cell], seconds: Callable[[], float]) -> None:
        self._cells = cells
        self._seconds = seconds
        #: For each tenant that several cells claim: each cell's move generation, and when that was first seen.
        self._disputed: dict[bytes, tuple[Claims, float]] = {}

    def home(self, tenant: bytes) -> Cell | None:
        """Return the cluster that hosts the tenant, or None if none does. Raises RoutingError if that is uncertain."""
        claims: Claims = {}
        arriving: list[Cell] = []
        left, left_generation, settled_generation = None, 0, 0
        for cell in self._cells:
            state, generation = cell.locate(tenant)
            if state is TenantState.INCOMING:
                arriving.append(cell)
            elif state is not TenantState.MOVED:
                settled_generation = max(settled_generation, generation)
                if state in CLAIMS:
                    claims[cell] = generation
            elif generation > left_generation:
                left, left_generation = cell, generation
        if len(claims) < 2:
            self._disputed.pop(tenant, None)
        if arriving and (not claims or left_generation > settled_generation):
            raise RoutingError("moving", tenant, f"it is being moved to {_describe(arriving)}")
        if left is not None and left_generation > settled_generation:
            why = f"it has left {_describe([left])} for a cell that this proxy cannot reach or does not follow"
            raise RoutingError("unreachable", tenant, why)
        return self._decide(tenant, claims) if len(claims) > 1 else next(iter(claims), None)

    def _decide(self, tenant: bytes, claims: Claims) -> Cell:
        """Of several clusters that each appear to host a tenant, return the one that the tenant moved to last.

        `claims` has a number per cluster that grows with each move. A lower one is excused only while the proxy's view
        of that cluster may be stale. After that, or on a tie, this raises RoutingError.
        """
        now_s = self._seconds()
        before, since_s = self._disputed.get(tenant, ({}, now_s))
        if before != claims:
            self._disputed[tenant], since_s = (claims, now_s), now_s
        newest = max(claims, key=claims.__getitem__)
        others = (cell for cell in claims if cell is not newest)
        if any(claims[cell] == claims[newest] or cell.age_s < now_s - since_s for cell in others):
            raise RoutingError("conflict", tenant, f"{_describe(claims)} each have its policy; remove all but one")
        return newest

    def reachable_home(self, tenant: bytes) -> Cell | None:
        """Return the tenant's cluster, or None if all clusters are reachable and none hosts it. Raises RoutingError."""
        home = self.home(tenant)
        if home is None and (unreachable := [cell for cell in self._cells if not cell.is_reachable]):
            raise unreachable_error(tenant, unreachable)
        return home

    def conflicts(self) -> list[RoutingError]:
        """Return an error for each tenant that exists in several clusters at once, other than through a recent move."""
        seen: set[bytes] = set()
        shared: set[bytes] = set(self._disputed)
        for cell in self._cells:
            if tenants := cell.state.tree.tenants:
                shared |= seen & tenants.by_name.keys()
                seen |= tenants.by_name.keys()
        found = []
        for tenant in sorted(shared):
            try:
                self.home(tenant)
            except RoutingError as error:
                found += [error] if error.reason == "conflict" else []
        return found


def _describe(cells: Iterable[Cell]) -> str:
    names = [cell.name for cell in cells]
    return f"cell {names[0]}" if len(names) == 1 else f"cells {', '.join(names[:-1])} and {names[-1]}"
