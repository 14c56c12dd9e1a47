"""At a proxy for several clusters, rejects a request for a tenant that lives in another cluster than the session.

Otherwise a read would report the tenant's znodes as missing, and a create would start a second copy of the tenant.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from znoded.jute.errors import ErrorCode
from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import Op
from znoded.jute.primitives import INT, JuteError
from znoded.net.reactor.interface import Reactor
from znoded.proxy.cells.cell import Cell, wait_until_current
from znoded.proxy.cells.placement import Placements, RoutingError, unreachable_error
from znoded.server.connection import OPEN, UNTIL_CONFIRMED, ClientConnection
from znoded.server.hooks import GRANTED_ONCE, HELD, REFUSED, UNCHECKED, Admit, Verdict
from znoded.server.state import ServerState
from znoded.tree.moves.state import roots_of, tenant_of
from znoded.tree.reads import reads_in
from znoded.tree.request_fields import multi_ops
from znoded.tree.tenants.state import Tenants

PATH_OPS = ops_with(Trait.TENANT_PATH)
_CREATES = ops_with(Trait.CREATE)
_UNCHECKED: Verdict = (UNCHECKED, *GRANTED_ONCE[1:])
_HELD: Verdict = (HELD, *GRANTED_ONCE[1:])
_REFUSED: Verdict = (REFUSED, *GRANTED_ONCE[1:])

#: Counts and logs a refusal, given the client's address, the metric's `reason` label and the message.
RecordRefusal = Callable[[str, str, str], None]


class Guard:
    """Rejects requests for a path whose tenant lives in another cell (cluster) than the client's session."""

    def __init__(
        self,
        state: ServerState,
        throttle: Admit,
        cells: Collection[Cell],
        placements: Placements,
        reactor: Reactor,
        record_refusal: RecordRefusal,
    ) -> None:
        self._state = state
        self._tree = state.tree
        self._throttle = throttle
        self._cells = cells
        self._placements = placements
        self._reactor = reactor
        self._record_refusal = record_refusal
        #: While a held request is retried: its connection, and the cells that were not confirmed as current.
        self._confirmed: tuple[ClientConnection, list[Cell]] | None = None

    def admit(
        self, tenants: Tenants | None, connection: ClientConnection, op: int, data: bytes, start: int, end: int
    ) -> Verdict:
        """Reject a request whose path belongs to a tenant of another cluster, and pass any other to the rate limiter.

        A create that might duplicate a tenant's root znode is held until the proxy has caught up with all clusters.
        """
        waited, self._confirmed = self._confirmed, None
        unconfirmed = waited[1] if waited and waited[0] is connection else None
        must_confirm = False
        for kind, path in _paths(op, data, start, end):
            if op in PATH_OPS and not path.startswith(b"/"):
                return _UNCHECKED  # the tree rejects a relative path; the throttle must not open a fast path for it
            name = tenant_of(path)
            if not name or (tenants is not None and (name in tenants.by_name or name in tenants.hidden)):
                continue  # not a tenant's path, or this cell's tree knows the tenant
            begins_copy = kind in _CREATES and path not in self._tree.nodes and path in roots_of(name)
            try:
                is_local = b"/" + name in self._tree.nodes and not begins_copy
                home = self._placements.home(name) if is_local else self._placements.reachable_home(name)
                if home is None and begins_copy and unconfirmed:
                    raise unreachable_error(name, unconfirmed)
            except RoutingError as unrouted:
                # No error code means "try later". As for a full disk, use SYSTEM_ERROR, which every client knows.
                error = ErrorCode.SYSTEM_ERROR if unrouted.reason == "unreachable" else ErrorCode.NO_AUTH
                return self._refuse(connection, data, start, error, unrouted.reason, str(unrouted))
            if home is not None:
                why = f"its session is in cell {self._state.cell_name}, and the path is a tenant's in cell {home.name}"
                return self._refuse(connection, data, start, ErrorCode.NO_AUTH, "other_cell", why)
            must_confirm |= begins_copy and unconfirmed is None
        if must_confirm:
            connection.buffer(data[start:], UNTIL_CONFIRMED)
            others = [cell for cell in self._cells if cell.state is not self._state]
            wait_until_current(others, self._reactor).addCallback(self._resume, connection)
            return _HELD
        return GRANTED_ONCE if tenants is None else self._throttle(tenants, connection, op, data, start, end)

    def _resume(self, unconfirmed: list[Cell], connection: ClientConnection) -> None:
        if connection.state is OPEN and connection.buffered:
            self._confirmed = connection, unconfirmed
            connection.server.pipeline.serve([(connection, connection.take_buffered())], from_lane="cells")
            self._confirmed = None
            connection.resume_reading()

    def _refuse(
        self, connection: ClientConnection, data: bytes, start: int, error: ErrorCode, reason: str, why: str
    ) -> Verdict:
        self._record_refusal(connection.host, reason, f"request refused: {why}")
        connection.server.pipeline.refuse(connection, INT.unpack_from(data, start + 4)[0], error)
        return _REFUSED


def _paths(op: int, data: bytes, start: int, end: int) -> list[tuple[int, bytes]]:
    """Return (op, path) for each operation in a request; empty for a malformed request, which the tree rejects."""
    if op in PATH_OPS and end >= start + 16:
        return [(op, data[start + 16 : min(start + 16 + INT.unpack_from(data, start + 12)[0], end)])]
    try:
        if op == Op.MULTI:
            return [(kind, fields[0]) for kind, fields in multi_ops(data[start + 12 : end], 0)]
        if op == Op.MULTI_READ:
            return [(kind, path or b"") for kind, path in reads_in(data[start + 12 : end])]
    except JuteError:
        pass
    return []
