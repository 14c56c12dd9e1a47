"""Routes an admin HTTP request: checks access, logs it if it changes something, and writes the answer or the error."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from http import HTTPStatus

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET

from znoded.admin.listener.download import Download
from znoded.admin.listener.gate import Access, Gate
from znoded.admin.listener.route import Call, Reply, Route, RunsOn, json_reply
from znoded.net.http.channel import LimitedRequest
from znoded.net.http.errors import RouteError, not_found

log = Logger()

MAX_LOGGED_CHARACTERS = 200


class Router(Resource):
    """Dispatches requests to the `routes` that run on this kind of `process`. A later duplicate route wins.

    `handlers` are the objects whose methods the routes name; LookupError is raised if one is missing. `mounts` maps
    path prefixes to nested routers.
    """

    isLeaf = True

    def __init__(
        self,
        routes: Iterable[Route],
        handlers: Sequence[object],
        process: RunsOn,
        gate: Gate,
        mounts: Mapping[str, Router] | None = None,
    ) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self.gate = gate
        self._mounts = mounts or {}
        # A proxy answers member-only routes with 421, because tools take a 404 on `/members` for a standalone server.
        known = [route for route in routes if process in route.runs_on or process is RunsOn.PROXY]
        self._routes: dict[str, dict[str, Route]] = {}
        for route in known:
            self._routes.setdefault(route.path, {})[route.method] = route
        self._owners = {route: _owner(route, handlers) for route in known if process in route.runs_on}
        self._tops = dict.fromkeys(_top(route.path) for route in self._owners)
        self._members_tops = {_top(path) for path in self._routes}.difference(self._tops)

    def render(self, request: LimitedRequest) -> int:
        """Start serving a request. The response is written asynchronously."""
        self.serve(request, request.path.decode())
        return NOT_DONE_YET

    def serve(self, request: LimitedRequest, path: str) -> None:
        """Dispatch a request to a mounted router or to its route. `path` is relative to this router."""
        for prefix, router in self._mounts.items():
            if path.startswith(prefix + "/"):
                return router.serve(request, path.removeprefix(prefix))
        methods, name = self._match(path)
        method = request.method.decode(errors="replace")
        route = methods.get(method)
        if method == "HEAD" and "GET" in methods and not methods["GET"].is_logged:
            route = methods["GET"]
        answering = Deferred.fromCoroutine(self._answer(request, path, route, Call(request, name, self.gate)))
        if route and route.access is Access.CLIENT and not route.is_logged and not answering.called:
            request.on_gone(answering.cancel)  # cancel a long read on disconnect; changes always continue
        return None

    def _match(self, path: str) -> tuple[Mapping[str, Route], str]:
        """Return a path's routes by HTTP method, and the path's last segment or the part that a route's `*` matched.

        Trailing slashes are ignored unless a route's path has one.
        """
        trimmed = path.rstrip("/")
        for exact in path, trimmed:
            if exact in self._routes:
                return self._routes[exact], exact.rpartition("/")[2]
        top = _top(trimmed)
        return self._routes.get(top + "/*", {}), trimmed[len(top) + 1 :]

    async def _answer(self, request: LimitedRequest, path: str, route: Route | None, call: Call) -> None:
        request.setHeader(b"cache-control", b"no-store")
        request.setHeader(b"x-content-type-options", b"nosniff")
        try:
            return await self._run(request, path, route, call)
        except CancelledError:
            error = RouteError(HTTPStatus.SERVICE_UNAVAILABLE, "unavailable", "the request was cancelled")
        except RouteError as refusal:
            error = refusal
        except Exception:
            log.failure("an admin request failed")
            error = RouteError(HTTPStatus.INTERNAL_SERVER_ERROR, "internal", "internal error; see the member's log")
        if (worded := route or next(iter(self._match(path)[0].values()), None)) and worded.reword:
            error = worded.reword(error)
        if not request.is_gone:
            request.channel.log_refusal(error.status, error.code, request.path)
        if not request.startedWriting:
            _send(request, json_reply(error.body, error.status))
        elif not request.is_gone:
            request.channel.abort()  # so that the client sees that its download is truncated
        return None

    async def _run(self, request: LimitedRequest, path: str, route: Route | None, call: Call) -> None:
        if route is None or _top(path) in self._members_tops:
            self.gate.admit(request, Access.STATUS)
            raise self._no_route(request, path)
        self.gate.admit(request, route.access)
        if route not in self._owners:
            raise _not_a_member(route.path)
        if route.is_logged:
            target = request.uri[:MAX_LOGGED_CHARACTERS].decode(errors="replace")
            caller = self.gate.name_of(request)
            log.info("admin request {method} {target!r} by {caller}", method=route.method, target=target, caller=caller)
        try:
            answer = await route.handler(self._owners[route], call)
        except RouteError as error:
            if route.is_logged:
                log.info("{target!r} by {caller} failed: {error}", target=target, caller=caller, error=error.code)
            raise
        if isinstance(answer, Download):
            await answer.send(request)
        else:
            _send(request, answer if isinstance(answer, Reply) else json_reply(answer))

    def _no_route(self, request: LimitedRequest, path: str) -> RouteError:
        top = _top(path)
        if top in self._members_tops:
            return _not_a_member(top)
        if top not in self._tops:
            return not_found(f"No such page. There are {', '.join(self._tops)}.")
        near = ", ".join(f"{route.method} {route.path}" for route in self._owners if _top(route.path) == top)
        error = not_found(f"no such route; there are {near}")
        if methods := self._match(path)[0]:
            error.status = HTTPStatus.METHOD_NOT_ALLOWED
            request.setHeader(b"allow", ", ".join(methods).encode())
        return error


def _owner(route: Route, handlers: Sequence[object]) -> object:
    for each in handlers:
        if getattr(type(each), route.handler.__name__, None) is route.handler:
            return each
    raise LookupError(f"{route.method} {route.path} needs an object for {route.handler.__qualname__}")


def _top(path: str) -> str:
    return "/" + path[1:].partition("/")[0]


def _not_a_member(path: str) -> RouteError:
    message = f"this is a proxy, which has no {path}; use the admin listener of a member"
    return RouteError(HTTPStatus.MISDIRECTED_REQUEST, "not_a_member", message)


def _send(request: LimitedRequest, reply: Reply) -> None:
    if request.is_gone:
        return
    request.setResponseCode(reply.status)
    headers = {"content-type": reply.content_type, "content-length": str(len(reply.body)), **reply.headers}
    for name, value in headers.items():
        request.setHeader(name.encode(), value.encode())
    request.write(reply.body)
    request.finish()
