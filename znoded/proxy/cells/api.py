"""Serves the HTTP API of all cells on one port. Each request is routed by its keys, or else by its session."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cached_property
from typing import TypeVar

from twisted.internet.defer import CancelledError
from twisted.logger import Logger

from znoded.api import errors
from znoded.api.backend import Backend
from znoded.api.calls import Call
from znoded.api.items import Fields, text_of
from znoded.api.reads import READ_LANE
from znoded.api.schema import PATH_FIELDS
from znoded.api.sessions import has_ended, is_issued, is_open
from znoded.api.transport.dispatch import Api
from znoded.api.transport.request import identities_of
from znoded.api.transport.site import ApiSite
from znoded.common.metrics.metric import Metric
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduled
from znoded.proxy.cells.cell import Cell, wait_until_current
from znoded.proxy.cells.placement import RoutingError, unreachable_error
from znoded.proxy.cells.router import Router
from znoded.proxy.cells.routes import Caller, Target
from znoded.tree.acl import Identities
from znoded.tree.moves.state import TenantState, is_above_tenants, roots_of, tenant_of

#: The response header that names the cell that answered. Revisions of different cells cannot be compared.
CELL_HEADER = b"znoded-cell"

Result = TypeVar("Result")

log = Logger()


class SharedSite(ApiSite):
    """The API site that owns the port, its connections and their limits, and passes requests to per-cell sites."""

    def __init__(self, router: Router, make_backend: Callable[[Cell], Backend]) -> None:
        super().__init__(make_backend(router.default))
        self._make_backend = make_backend
        self.router = router
        self.sites: dict[Cell, ApiSite] = {}
        self.resource = self.api = _RoutingApi(self)
        router.on_change.append(self._end_stray_streams)

    def add(self, cell: Cell) -> None:
        """Start answering HTTP API requests for `cell`, one of the clusters behind this proxy, once it is serving."""
        site = self.sites[cell] = ApiSite(self._make_backend(cell), self.unread, self.large_calls)
        site.start()
        self.body_limit_bytes = max(each.body_limit_bytes for each in self.sites.values())
        self.value_limit_bytes = max(each.value_limit_bytes for each in self.sites.values())

    async def stop(self) -> None:
        for answering in list(self.in_flight):
            answering.cancel()
        for site in list(self.sites.values()):
            await site.stop()

    def metrics(self) -> Iterator[Metric]:
        """Yield the API metrics of the shared port, which do not belong to any one cluster behind the proxy."""
        yield from self.request_metrics()
        yield from self.connection_metrics()

    def metrics_of(self, cell: Cell) -> Iterator[Metric]:
        """Yield the API request and watch stream metrics of one of the clusters behind the proxy."""
        if site := self.sites.get(cell):
            yield from site.request_metrics()
            yield from site.stream_metrics()

    def _end_stray_streams(self) -> None:
        """End the watch streams on tenants that have moved to another cluster, since they would never get an event."""
        for cell, site in self.sites.items():
            for path in site.feed.paths():
                if self._is_elsewhere(cell, tenant_of(path)):
                    site.feed.end_streams(path, errors.tenant_moved(text_of(path)))

    def _is_elsewhere(self, cell: Cell, tenant: bytes) -> bool:
        return cell.locate(tenant).state is TenantState.ABSENT and self.router.has_left(cell, tenant)


class _RoutingApi(Api):
    """The HTTP resource that passes each request to the API of the right cluster, at a proxy for several clusters."""

    def __init__(self, site: SharedSite) -> None:
        super().__init__(
            backend=site.backend,
            feed=site.feed,
            locks=site.locks,
            large_calls=site.large_calls,
            reservations=site.reservations,
            requests=site.requests,
            in_flight=site.in_flight,
        )
        self._shared = site

    def identities(self, request: Call) -> Identities:
        """Return no identities. Authentication depends on the cell's settings, so it happens after routing."""
        return ()

    async def answer(self, request: Call, operation: str, fields: Fields, identities: Identities) -> None:
        try:
            cell = await self._cell(request, operation, fields)
            if cell not in self._shared.sites or not cell.availability.serving:
                self._require_any_login(request)
                raise errors.cell_unreachable(cell.name)
            api = self._shared.sites[cell].api
            identities = api.identities(request)
            request.setHeader(CELL_HEADER, cell.name.encode())
        except errors.ApiError as error:
            self.refuse(request, operation, fields, error)
        except CancelledError:
            self.refuse(request, operation, fields, errors.stopping())
        except Exception:
            log.failure("internal error in routing an API request")
            self.refuse(request, operation, fields, errors.internal())
        else:
            await api.answer(request, operation, fields, identities)

    async def _cell(self, request: Call, operation: str, fields: Fields) -> Cell:
        """Return which of the proxy's clusters should handle the request. Raises ApiError if it cannot be routed."""
        router = self._shared.router
        try:
            return await _CellChooser(router, self._shared.reactor, request).cell(operation, fields)
        except RoutingError as unrouted:
            reason, error = unrouted.reason, _api_error(unrouted)
        except errors.ApiError as refusal:
            reason, error = "other_cell" if refusal.code == "cross_cell" else "", refusal
        self._require_any_login(request)
        if reason:
            router.record_refusal(request.channel.host, reason, f"API request refused: {error.body['message']}")
        raise error

    def _require_any_login(self, request: Call) -> None:
        """Raise ApiError unless some cluster accepts the credentials, so strangers cannot learn where tenants are."""
        refusals = []
        for cell, site in self._shared.sites.items():
            try:
                identities_of(request, cell.state.config, site.api.certificates)
                return
            except errors.ApiError as refusal:
                refusals.append(refusal)
        if refusals:
            raise refusals[0]


async def require_cell(router: Router, name: str, request: Call, fields: Fields) -> None:
    """Raise ApiError if a transaction submitted on the web page of the cluster `name` belongs in another cluster."""
    chooser = _CellChooser(router, request.channel.site.reactor, request)
    chooser._target = Target(cell=name)
    try:
        cell = await chooser.cell("txn", fields)
    except RoutingError as unrouted:
        raise _api_error(unrouted) from None
    if cell.name != name:
        raise errors.ApiError("cross_cell", 400, f"this tenant is in cell {cell.name}", "Use the page of that cell.")


def _api_error(unrouted: RoutingError) -> errors.ApiError:
    if unrouted.reason == "moving":
        return errors.tenant_moving(text_of(b"/" + unrouted.tenant))
    return errors.placement_unknown(str(unrouted))


class _CellChooser:
    """Chooses which of the clusters behind a proxy handles one API request. Raises RoutingError and ApiError."""

    def __init__(self, router: Router, reactor: Reactor, request: Call) -> None:
        self._router = router
        self._reactor = reactor
        self._transport = request.transport
        #: The cells whose copies could not be confirmed as current for this request; None until that was tried.
        self._unconfirmed: list[Cell] | None = None

    @cached_property
    def _target(self) -> Target:
        return self._router.routes.target(Caller(self._transport))

    async def cell(self, operation: str, fields: Fields) -> Cell:
        keys = _keys(fields)
        if keys and _spans_subtree(operation, fields) and is_above_tenants(keys[0]) and not self._target.cell:
            raise errors.cross_cell(f"the keys below {text_of(keys[0])} are in several cells", text_of(keys[0]))
        by_cell = await self._by_cell(keys)
        if len(by_cell) > 1:
            (first, key), (second, other), *_ = by_cell.items()
            places = f"{text_of(key)} is in cell {first.name}, and {text_of(other)} is in cell {second.name}"
            raise errors.cross_cell(places, text_of(other))
        cell = next(iter(by_cell), None)
        if "session" not in fields:
            return await self._with_catch_up(lambda: cell or self._own_cell())
        owner = await self._cell_of_session(fields["session"], cell)
        if cell is None or cell is owner:
            return owner
        key = by_cell[cell]
        if has_ended(owner.state.tree, fields["session"]):
            raise errors.session_expired()
        if owner.locate(tenant_of(key)).state is TenantState.MOVED:
            raise errors.tenant_moved(text_of(key))
        places = f"the session is in cell {owner.name}, and {text_of(key)} is in cell {cell.name}"
        raise errors.cross_cell(places, text_of(key))

    async def _by_cell(self, keys: list[bytes]) -> dict[Cell, bytes]:
        """Find the cluster that each key belongs to. Return those clusters, each with the first of its keys."""
        return await self._with_catch_up(lambda: {self._cell_of_key(key): key for key in reversed(keys)})

    async def _with_catch_up(self, look_up: Callable[[], Result]) -> Result:
        """Return `look_up()`. On a RoutingError, retry once after the proxy has caught up with all its clusters."""
        if self._unconfirmed is None:
            with suppress(RoutingError):
                return look_up()
            await self._confirm_all()
        return look_up()

    async def _confirm_all(self) -> None:
        answered = wait_until_current(self._router.cells.values(), self._reactor)
        self._unconfirmed = await scheduled(self._reactor, answered, READ_LANE)

    def _own_cell(self) -> Cell:
        return self._router.cell_of(self._target)

    def _cell_of_key(self, key: bytes) -> Cell:
        """Return the cluster of the key's tenant, or the one that the connection is routed to if there is no tenant.

        An unknown top-level name may be a tenant that another cluster has just created. For such a name, this raises
        RoutingError unless the proxy has caught up with the other clusters during this request.
        """
        name = tenant_of(key)
        home = self._router.placements.home(name) if name else None
        if home is not None:
            if self._unconfirmed is None and home.locate(name).state is TenantState.FROZEN:
                raise RoutingError("moving", name, "it may just have been released")
            return home
        own = self._own_cell()
        nodes = own.state.tree.nodes
        if name and (b"/" + name not in nodes or (key in roots_of(name) and key not in nodes)):
            unconfirmed = self._router.cells.values() if self._unconfirmed is None else self._unconfirmed
            if silent := [cell for cell in unconfirmed if cell is not own]:
                raise unreachable_error(name, silent)
        return own

    async def _cell_of_session(self, secret: str, preferred: Cell | None) -> Cell:
        """Return the cell (cluster) that issued the session `secret`, even if the session has ended.

        Two cells can issue the same session id, so the session's password is checked too.
        """
        while True:
            cells = [cell for cell in self._router.cells.values() if cell.availability.serving]
            holders = [cell for cell in cells if is_open(cell.state.tree, secret)]
            if holders:
                return preferred if preferred is not None and preferred in holders else holders[0]
            issuers = [cell for cell in cells if is_issued(cell.state.tree, secret)]
            if len(issuers) == 1:
                return issuers[0]
            if self._unconfirmed is not None:
                break
            await self._confirm_all()
        if self._unconfirmed:
            names = ", ".join(cell.name for cell in self._unconfirmed)
            raise errors.placement_unknown(f"the session may belong to a cell that cannot be reached ({names})")
        raise errors.session_expired()


def _keys(fields: Fields) -> list[bytes]:
    keys = [fields[field] for field in PATH_FIELDS if field in fields]
    keys += (op["key"] for field in ("compare", "then", "else") for op in fields.get(field, ()))
    keys += [f"/{fields['tenant']}"] if "tenant" in fields else []
    return [key.encode() for key in dict.fromkeys(keys)]


def _spans_subtree(operation: str, fields: Fields) -> bool:
    return "prefix" in fields or operation == "list" or bool(fields.get("recursive"))
