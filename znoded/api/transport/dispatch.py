"""Routes, authenticates and validates each API call, runs its handler, and sends the response or the error.

The OpenAPI document defines the paths, methods and request fields. Anything else is rejected.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import msgspec
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET

from znoded.access.client_certificates import ClientCertificates
from znoded.api import errors
from znoded.api.backend import Backend
from znoded.api.calls import Call, Channel, Form
from znoded.api.items import Fields, with_text
from znoded.api.keys.operations import Operations
from znoded.api.load import Caller, observe, observe_range
from znoded.api.locks.lock_operations import LockOperations
from znoded.api.locks.locks import Locks
from znoded.api.schema import DOCUMENT, DOCUMENT_BYTES, STREAMS, WAITS, Schema
from znoded.api.transport.connections import ApiRequest
from znoded.api.transport.large_calls import MAY_BE_LARGE, LargeCalls
from znoded.api.transport.multiplexer import Multiplexer
from znoded.api.transport.request import form_of, hosts_of, identities_of, last_event_id, parse_fields
from znoded.api.transport.reservations import Reservations
from znoded.api.watches.changes import WatchStream
from znoded.api.watches.feed import Feed
from znoded.api.watches.lines import line
from znoded.api.watches.observers import LeaderStream
from znoded.api.watches.streams import Stream
from znoded.common import multiplex
from znoded.net.http.channel import LimitedSite
from znoded.net.http.hosts import is_known
from znoded.tree.acl import Identities

log = Logger()

#: Metric labels: two results in addition to the error codes, and the operation of a request that was not routed.
SUCCESS, CLIENT_GONE, NO_OPERATION = "ok", "client_gone", "none"
#: The operationId suffix of a read's GET variant, which shares the handler of the POST variant.
BY_QUERY = "_by_query"


class Api(Resource):
    """The Twisted resource that dispatches every API call to its handler.

    It counts finished calls in `requests`, and tracks running calls in `in_flight`.
    """

    isLeaf = True

    def __init__(
        self,
        *,
        backend: Backend,
        feed: Feed,
        locks: Locks,
        large_calls: LargeCalls,
        reservations: Reservations,
        requests: Counter[tuple[str, str]],
        in_flight: dict[Deferred[Any], Channel | None],
    ) -> None:
        """Build the routing table from the OpenAPI document. Raises LookupError if an operation has no handler."""
        super().__init__()  # type: ignore[no-untyped-call]
        self._backend = backend
        self.certificates = ClientCertificates(lambda: backend.state.config)
        self._feed = feed
        self._locks = locks
        self._large_calls = large_calls
        self._reservations = reservations
        self._requests = requests
        self._in_flight = in_flight
        operations, lock_operations = Operations(self._backend), LockOperations(self._backend, self._locks)
        by_id = {
            "openapi": _openapi,
            "multiplex": self._multiplex,
            "watch": self._watch,
            "election_observe": self._observe,
        }
        self._routes: dict[str, dict[str, Schema]] = {}
        self._handlers: dict[str, Any] = {}
        for path, methods in DOCUMENT["paths"].items():
            for method, spec in methods.items():
                name = spec["operationId"].removesuffix(BY_QUERY)
                handler = by_id.get(name) or getattr(operations, name, None) or getattr(lock_operations, name, None)
                if handler is None:
                    raise LookupError(f"no handler for the OpenAPI operation {name}")
                self._routes.setdefault(path, {})[method.upper()] = spec
                self._handlers[name] = handler

    def render(self, request: ApiRequest) -> Any:
        """Check the Host header of an HTTP request of any method, and then serve the request."""
        names = self._backend.state.config.api.hosts
        if is_known(hosts_of(request, bool(names)), names, request.getHost()):
            self.serve(request)
        else:
            self.refuse(request, NO_OPERATION, {}, errors.wrong_host())
        return NOT_DONE_YET

    def serve(self, request: Call) -> None:
        """Route, authenticate and validate a call, and start its handler."""
        operation = NO_OPERATION
        try:
            spec = self._route(request)
            operation = spec["operationId"].removesuffix(BY_QUERY)
            identities = () if operation == "openapi" else self.identities(request)
            if operation in ("openapi", "multiplex"):
                self._handlers[operation](request)
                self._count(operation, SUCCESS)
                return
            fields = parse_fields(request, spec)
            if operation in WAITS or operation in STREAMS:
                self._reservations.take(request)
        except errors.ApiError as error:
            self._count(operation, error.code)
            _reply_error(request, error)
            return
        site = request.channel.site
        task: Deferred[None] = Deferred.fromCoroutine(self.answer(request, operation, fields, identities))
        if task.called:
            return
        self._in_flight[task] = request.channel if operation in WAITS else None
        size_bytes = 0 if operation in WAITS else request.size_bytes
        site.bodies_bytes += size_bytes
        task.addCallback(lambda _none: self._on_finished(task, site, size_bytes))
        if operation in WAITS:
            request.interrupt = task.cancel
        request.on_gone(task.cancel)

    def _on_finished(self, task: Deferred[None], site: LimitedSite, size_bytes: int) -> None:
        del self._in_flight[task]
        site.bodies_bytes -= size_bytes

    def identities(self, request: Call) -> Identities:
        """Authenticate a request, and return the caller's identities. Raises auth_failed."""
        state, host = self._backend.state, request.channel.host
        try:
            return identities_of(request, state.config, self.certificates)
        except errors.ApiError as error:
            state.stats.auth_failures += 1
            state.client_log.add(host, request.peer[1], f"API login: {error.body['message']}", "refused")
            raise

    def _count(self, operation: str, result: str) -> None:
        self._requests[operation, result] += 1

    def _route(self, request: Call) -> Schema:
        path = request.path.decode(errors="replace")
        methods = self._routes.get(path)
        if methods is None:
            raise errors.no_such_page(path)
        method = request.method.decode(errors="replace")
        if method not in methods:
            allowed = ", ".join(methods)
            request.setHeader(b"allow", allowed.encode())
            raise errors.no_such_method(method, allowed)
        return methods[method]

    async def answer(self, request: Call, operation: str, fields: Fields, identities: Identities) -> None:
        """Run the handler of `operation` on the parsed request, and respond. Cancelled on disconnect or shutdown."""
        handler, load, caller = (
            self._handlers[operation],
            self._backend.state.load,
            Caller(request.channel.host, identities),
        )
        try:
            observe(load, caller, operation, fields)
            fields["arrived_at"] = self._backend.revision  # before any rate-limit delay
            fields["channel"] = request.channel
            if self._backend.tree.tenants is not None:
                await self._backend.tenants.charge(request, operation, fields, identities)
            if operation in STREAMS:
                await handler(request, fields, identities)
            else:
                run = partial(self._run, request, operation, fields, partial(handler, fields, identities))
                response = await run()
                if operation == "range" and fields["prefix"] == "/" and self._backend.tree.tenants is not None:
                    paid = self._backend.tenants.charge_root_range(request, response["items"], identities)
                    if not paid.called:
                        response.clear()  # too large to keep during the rate-limit delay
                    await paid
                    response = response or await run()
                if fields.get("with_text"):
                    response = with_text(response)
                body = msgspec.json.format(msgspec.json.encode(response), indent=0) + b"\n"
                if operation == "range":
                    observe_range(load, caller, fields, len(body))
                request.reply(200, body)
            self._count(operation, SUCCESS)
            return
        except errors.ApiError as refusal:
            error = self._backend.tenants.explain(refusal, operation, identities)
        except CancelledError:
            error = errors.stopping()
        except Exception:
            log.failure("internal error in an API request")
            error = errors.internal()
        self.refuse(request, operation, fields, error)

    def refuse(self, request: Call, operation: str, fields: Fields, error: errors.ApiError) -> None:
        """Send an error response, and count it in the metrics."""
        self._count(operation, CLIENT_GONE if request.is_gone else error.code)
        if operation in STREAMS and _should_send_as_event(request, fields, error):
            form = form_of(request, fields)._replace(is_chunked=False)
            request.reply(200, line(form, "error", {"error": error.body}), form)
        else:
            _reply_error(request, error)

    def count_refusal(self, channel: Channel, error: errors.ApiError) -> None:
        """Count and log a request that was rejected before it reached a handler."""
        self._requests[NO_OPERATION, error.code] += 1
        channel.log_refusal(error.status, error.code)

    def _run(
        self, request: Call, operation: str, fields: Fields, handler: Callable[..., Awaitable[Fields]]
    ) -> Awaitable[Fields]:
        """Call a non-streaming handler. Potentially large calls get a byte limit, and lock waits get the `request`."""
        if operation in MAY_BE_LARGE:
            return self._large_calls.run(request, operation, fields, handler)
        return handler(request) if operation in WAITS else handler()

    def _multiplex(self, request: Call) -> None:
        """Upgrade the connection to carry many calls at once. Web pages cannot, as it needs an Upgrade header."""
        if not isinstance(request, ApiRequest) or request.getHeader(b"upgrade") != multiplex.PROTOCOL.encode():
            raise errors.bad_request(
                f"the header Upgrade must be {multiplex.PROTOCOL}; a proxy has to pass it on", "Upgrade"
            )
        request.channel.multiplex(
            Multiplexer(request, self.serve, self.count_refusal, self._backend.state.monotonic_ms)
        )

    # ---- streams

    async def _watch(self, request: Call, fields: Fields, identities: Identities) -> None:
        if ("key" in fields) == ("prefix" in fields):
            raise errors.bad_request("give either key or prefix", "key")
        path = (fields["prefix"] if "prefix" in fields else fields["key"]).encode()
        # A browser reconnects with its original URL, so Last-Event-ID overrides `after`.
        after = fields.get("after") if (last := last_event_id(request)) is None else last
        await self._backend.read_barrier()
        self._backend.require_role(path, identities)
        if after is not None and after > self._backend.revision:
            raise errors.future_revision(self._backend.revision)
        if after is not None and self._backend.state.tree.jumps.is_lost(after):
            raise errors.compacted(self._backend.revision)  # the client saw lost writes, which no event can undo
        if after is not None:
            after = await self._feed.replay.start_of(path, "prefix" in fields, after)
        identities = self.identities(request)  # access may have been revoked during the wait
        form = form_of(request, fields)
        self._backend.tenants.count_stream(path, request.on_end)
        self._begin(
            request, identities, form, WatchStream(self._feed, form, path, "prefix" in fields, after, identities)
        )

    async def _observe(self, request: Call, fields: Fields, identities: Identities) -> None:
        election = fields["election"].encode()
        await self._backend.read_barrier()
        await self._locks.queues.of(election)  # load the queue, so that the stream starts with a known leader
        identities = self.identities(request)  # access may have been revoked during the wait
        self._locks.require_readable(election, identities)
        form = form_of(request, fields)
        self._backend.tenants.count_stream(election, request.on_end)
        stream = LeaderStream(
            feed=self._feed,
            locks=self._locks,
            tree=self._backend.tree,
            waiting=self._backend.waiting,
            form=form,
            path=election,
            identities=identities,
        )
        self._begin(request, identities, form, stream)

    def _begin(self, request: Call, identities: Identities, form: Form, stream: Stream) -> None:
        stream.caller = Caller(request.channel.host, identities)
        request.on_end(stream.end)
        request.interrupt = lambda: stream.end(errors.stopping())
        request.begin(form, stream, self._feed.unread)


def _openapi(request: Call) -> None:
    """Respond with the OpenAPI document, which needs no authentication."""
    request.reply(200, DOCUMENT_BYTES)


def _should_send_as_event(request: Call, fields: Fields, error: errors.ApiError) -> bool:
    """Return whether to send `error` as an event with status 200, so that a reconnecting browser keeps retrying.

    This applies to temporary errors only. An EventSource gives up permanently on any other status.
    """
    is_resuming = form_of(request, fields).is_sse and last_event_id(request) is not None
    return is_resuming and error.status in (429, 503)


def _reply_error(request: Call, error: errors.ApiError) -> None:
    if not request.is_gone:
        request.channel.log_refusal(error.status, error.code, request.path)
    if isinstance(wait_ms := error.body.get("retry_after_ms"), int):
        request.setHeader(b"retry-after", b"%d" % -(-wait_ms // 1000))
    if error.status == 401:
        request.setHeader(b"www-authenticate", b'Basic realm="znoded"')
    request.reply(error.status, error.encoded)
