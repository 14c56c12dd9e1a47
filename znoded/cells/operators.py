"""The admin listener of a proxy with several cells: readiness and metrics of all, and each cell's own pages."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector
from twisted.internet.defer import Deferred, gatherResults
from twisted.web.http import NOT_FOUND, SERVICE_UNAVAILABLE
from twisted.web.pages import notFound
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET
from twisted.web.util import Redirect, redirectTo

from znoded.access.operator import OperatorAccess
from znoded.admin.listeners import OperatorListeners, server_sources, zookeeper_metrics
from znoded.admin.login import Login, Refused
from znoded.admin.proxy_pages import proxy_pages
from znoded.admin.site import Pages
from znoded.admin.web_page import add_web_page
from znoded.api.page_routes import PageRoutes
from znoded.cells.cell import Cell
from znoded.cells.router import Router
from znoded.status.figures import Figure, FigureSource
from znoded.status.prometheus import FigureCollector

#: After its start a proxy is not ready while a cell loads its first snapshot, but for no longer than this.
LOADING_S = 60.0
#: So long after the start, a cell that has no upstream yet counts as loading.
DIALLING_S = 3.0


class ByCell(Collector):
    """The metrics of each cell with the label `cell`, and those of the process without it."""

    def __init__(self, cells: Mapping[str, Collector], process: Collector | None = None) -> None:
        self._collectors = [({"cell": name}, collector) for name, collector in cells.items()]
        self._collectors += [({}, process)] if process else []

    def collect(self) -> Iterator[Metric]:
        families: dict[str, Metric] = {}
        for label, collector in self._collectors:
            for family in collector.collect():
                samples = [sample._replace(labels=label | sample.labels) for sample in family.samples]
                family.samples = []
                families.setdefault(family.name, family).samples += samples
        return iter(families.values())


class CellsOperators(OperatorListeners):
    """`of_cell(cell)` gives further figures of a cell, and `sources` those of the process."""

    def __init__(
        self, router: Router, reactor: Any, of_cell: Callable[[Cell], Iterator[Figure]], *sources: FigureSource
    ) -> None:
        self._router = router
        self._of_cell = of_cell
        super().__init__(router.default.proxy.words.server, reactor, router.figures, *sources)

    def _own_metrics(self, *sources: FigureSource) -> Collector:
        cells = {
            name: FigureCollector(*server_sources(cell.proxy.words.server), partial(self._of_cell, cell))
            for name, cell in self._router.cells.items()
        }
        return ByCell(cells, FigureCollector(*sources))

    def _zookeeper_metrics(self) -> Collector:
        cells = self._router.cells.items()
        return ByCell({name: zookeeper_metrics(cell.proxy.words.server, self._reactor) for name, cell in cells})

    async def open_pages(self, other_fault: Callable[[], str]) -> None:
        """The default cell's routes are also at the root, where the `znoded` command looks for them.

        `other_fault()` is why the process is not ready although its cells are; empty if it is.
        """
        router = self._router
        accesses = {cell: _access(cell) for cell in router.cells.values()}
        folder = CellsFolder(router)
        for cell, access in accesses.items():
            pages = _CellPages(cell.name, self._pages(cell, access))
            folder.putChild(cell.name.encode(), pages)
        root = self._pages(router.default, accesses[router.default])
        root.putChild(b"", Redirect(f"cells/{router.default.name}/".encode()))
        root.putChild(b"cells", folder)
        root.putChild(b"readyz", Readiness(router, self._reactor, other_fault))
        await self.open(root, CellLogins(router.default, accesses))

    def _pages(self, cell: Cell, access: OperatorAccess) -> Pages:
        proxy = cell.proxy
        pages = proxy_pages(proxy, self.metrics, proxy.look_at_readiness, self._reactor, access)
        add_web_page(pages, PageRoutes(proxy, self._reactor, access))
        return pages


def _access(cell: Cell) -> OperatorAccess:
    return OperatorAccess(None, lambda: cell.proxy.config.auth)


class CellLogins(Login):
    """Below `/cells/NAME/`, the superuser is that cell's."""

    def __init__(self, default: Cell, accesses: Mapping[Cell, OperatorAccess]) -> None:
        super().__init__(default.proxy.config, accesses[default])
        self._logins = {cell.name.encode(): Login(cell.proxy.config, access) for cell, access in accesses.items()}

    def refusal(self, request: Any) -> Refused | None:
        top, name = [*request.postpath, b"", b""][:2]
        return (
            self._logins[name].refusal(request)
            if top == b"cells" and name in self._logins
            else super().refusal(request)
        )


class CellsFolder(Resource):
    """GET `/cells`: the state of each cell, as JSON."""

    def __init__(self, router: Router) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._router = router

    def getChild(self, path: bytes, request: Any) -> Any:
        """`/cells/` is the same as `/cells`."""
        return notFound(message=f"No such cell. There are {', '.join(self._router.cells)}.") if path else self

    def render_GET(self, request: Any) -> bytes:
        request.setHeader(b"content-type", b"application/json")
        request.setHeader(b"cache-control", b"no-store")
        router = self._router
        answer = {"default": router.default.name, "cells": router.default.proxy.figures.cells()}
        return json.dumps({**answer, "conflicts": sorted(router.conflicts)}).encode() + b"\n"


class _CellPages(Resource):
    """The web page has relative links, so its address has to end with a slash."""

    def __init__(self, name: str, pages: Pages) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._name = name
        self._pages = pages

    def getChild(self, path: bytes, request: Any) -> Any:
        return self._pages.getChildWithDefault(path, request)  # type: ignore[no-untyped-call]

    def render_GET(self, request: Any) -> bytes:
        return redirectTo(f"{self._name}/".encode(), request)


class Readiness(Resource):
    """`/readyz` is 200 while any cell is served: a cell that is down is down at every proxy, and must not take them all
    out of a load balancer. `/readyz?cell=NAME` is about that cell alone.
    """

    isLeaf = True

    def __init__(self, router: Router, reactor: Any, other_fault: Callable[[], str]) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._other_fault = other_fault
        self._cells = router.cells
        self._reactor = reactor
        self._started_s = reactor.seconds()
        self._was_ready = False

    def render_GET(self, request: Any) -> bytes | int:
        request.setHeader(b"content-type", b"text/plain; charset=utf-8")
        names = [name.decode(errors="replace") for name in request.args.get(b"cell", ())]
        if not self._cells.keys() >= set(names):
            request.setResponseCode(NOT_FOUND)
            return b"no such cell\n"
        cells = [self._cells[name] for name in dict.fromkeys(names or self._cells)]
        ended = request.notifyFinish().addErrback(lambda _gone: None)
        looking: Deferred[list[str]] = gatherResults([cell.proxy.look_at_readiness() for cell in cells])
        looking.addCallback(lambda faults: None if ended.called else self._answer(request, cells, faults, bool(names)))
        return NOT_DONE_YET

    def _answer(self, request: Any, cells: list[Cell], faults: list[str], needs_all: bool) -> None:
        faults = [fault or self._other_fault() for fault in faults]
        if needs_all:
            is_ready = not any(faults)
        else:
            is_ready = not all(faults) and (self._was_ready or not any(map(self._is_loading, cells)))
            self._was_ready |= is_ready
        if not is_ready:
            request.setResponseCode(SERVICE_UNAVAILABLE)
        lines = [f"cell {cell.name}: {fault or 'ready'}\n" for cell, fault in zip(cells, faults, strict=True)]
        request.write("".join(["ready\n" if is_ready else "not ready\n", *lines]).encode())
        request.finish()

    def _is_loading(self, cell: Cell) -> bool:
        """Otherwise a rolling restart would move on while the proxy still refuses the clients of a large cell."""
        waited_s = self._reactor.seconds() - self._started_s
        return not cell.proxy.serving and waited_s < (LOADING_S if cell.proxy.upstream.address else DIALLING_S)
