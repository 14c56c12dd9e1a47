"""The read-only JSON behind the web page, on the admin listener. It works while the API listener is off.

These routes belong to the page and may change with it. To add one, add a view to `PageRoutes._tree_views`.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from functools import cached_property, partial
from typing import Any, TypeAlias

from twisted.internet.defer import CancelledError, Deferred, TimeoutError
from twisted.logger import Logger
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET

from znoded.access.auth import AuthFailed
from znoded.access.operator import OperatorAccess
from znoded.access.viewer import Viewer
from znoded.api import errors
from znoded.api.backend import Backend
from znoded.api.items import Fields
from znoded.api.page_cluster import cluster_view
from znoded.api.page_locks import LockViews
from znoded.api.page_tree import Query, TreeViews
from znoded.api.tenants import tenants_view
from znoded.net.wall_clock import wall_ms
from znoded.server.front_end import FrontEnd

log = Logger()

View: TypeAlias = Callable[[Viewer, Query], Awaitable[Fields]]
#: How long a read waits for the leader's confirmation before it is answered as stale.
CONFIRM_TIMEOUT_S = 1.5


class PageRoutes(Resource):
    """GET `cluster`, and the views of the tree. Each of those says in `stale` whether a quorum confirmed it."""

    isLeaf = True

    def __init__(self, member: FrontEnd, reactor: Any, operators: OperatorAccess) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._member = member
        self._reactor = reactor
        self._operators = operators

    @cached_property
    def _backend(self) -> Backend:
        """It is never started, so it cannot write, and costs nothing while nobody looks."""
        return Backend(self._member, self._reactor)

    @cached_property
    def _tree_views(self) -> dict[str, View]:
        tree, locks = TreeViews(self._backend), LockViews(self._backend)
        return {
            "znode": tree.znode,
            "children": tree.children,
            "locks": locks.locks,
            "lock": locks.lock,
            "tenants": partial(tenants_view, self._backend),
        }

    def render_GET(self, request: Any) -> int:
        ended = request.notifyFinish()
        answering = Deferred.fromCoroutine(self._answer(request))
        ended.addErrback(lambda _lost: answering.cancel())
        return NOT_DONE_YET

    async def _answer(self, request: Any) -> None:
        try:
            status, answer = 200, await self._view(request)
        except errors.ApiError as error:
            status, answer = error.status, {"error": error.body}
        except CancelledError:
            return
        except Exception:
            log.failure("a request of the web page failed")
            status, answer = 500, {"error": errors.internal().body}
        if request.is_gone:
            return
        body = json.dumps(answer).encode()
        request.setResponseCode(status)
        request.setHeader(b"content-type", b"application/json")
        request.setHeader(b"content-length", b"%d" % len(body))
        request.setHeader(b"cache-control", b"no-store")
        request.setHeader(b"x-content-type-options", b"nosniff")
        request.write(body)
        request.finish()

    async def _view(self, request: Any) -> Fields:
        name = b"/".join(request.postpath).decode(errors="replace")
        try:
            viewer = Viewer.of(request, self._member.config.auth, self._operators)
        except AuthFailed as failed:
            raise errors.auth_failed(str(failed)) from None
        if name == "cluster":
            return cluster_view(self._member, viewer)
        view = self._tree_views.get(name)
        if view is None:
            raise errors.no_such_page(request.path.decode(errors="replace"))
        if not self._member.serving:
            raise errors.ApiError("not_serving", 503, "this member is starting or stopping", "Retry.")
        is_fresh = await self._is_fresh()
        return {**await view(viewer, Query(request.args)), "stale": not is_fresh, "now_ms": wall_ms()}

    async def _is_fresh(self) -> bool:
        """Pass the read barrier if a quorum answers in time."""
        try:
            await Deferred.fromCoroutine(self._backend.fresh()).addTimeout(CONFIRM_TIMEOUT_S, self._reactor)
        except (errors.ApiError, TimeoutError):
            return False
        return True
