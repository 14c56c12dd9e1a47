"""Which operation is asked for, by whom, and whether it may be; the answers and errors.

Paths, methods and the fields of requests are those of the OpenAPI document: what is not in it is not answered.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET

from znoded.access.tls import certificate_identities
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
from znoded.api.transport.request import asked_of, form_of, hosts_of, identities_of, last_event_id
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

log = Logger(namespace="znoded.api.dispatch")  # operators filter their logs by this name

#: What is counted as the result of a request beside the names of the errors, and as its operation if it has none.
SUCCESS, CLIENT_GONE, NO_OPERATION = "ok", "client_gone", "none"
#: Ends the operationId of the GET form of a read, which is the same operation as its POST form.
BY_QUERY = "_by_query"


class Api(Resource):
    """All paths of the document. Raises LookupError if nothing carries out one of its operations."""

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
        answering: dict[Deferred[Any], Channel | None],
    ) -> None:
        """It counts finished calls in `requests`, and keeps those in flight in `answering`."""
        super().__init__()  # type: ignore[no-untyped-call]
        self._backend = backend
        self._feed = feed
        self._locks = locks
        self._large_calls = large_calls
        self._reservations = reservations
        self._requests = requests
        self._answering = answering
        operations, lock_operations = Operations(self._backend), LockOperations(self._backend, self._locks)
        by_id = {
            "openapi": _openapi,
            "multiplex": self._multiplex,
            "watch": self._watch,
            "election_observe": self._observe,
        }
        self._routes: dict[str, dict[str, Schema]] = {}
        self._acts: dict[str, Any] = {}
        for path, methods in DOCUMENT["paths"].items():
            for method, described in methods.items():
                name = described["operationId"].removesuffix(BY_QUERY)
                act = by_id.get(name) or getattr(operations, name, None) or getattr(lock_operations, name, None)
                if act is None:
                    raise LookupError(f"no handler for the OpenAPI operation {name}")
                self._routes.setdefault(path, {})[method.upper()] = described
                self._acts[name] = act

    def render(self, request: ApiRequest) -> Any:
        """Answer any request, whatever its method."""
        names = self._backend.state.config.api.hosts
        if is_known(hosts_of(request, bool(names)), names, request.getHost()):
            self.serve(request)
        else:
            self.refuse(request, NO_OPERATION, {}, errors.wrong_host())
        return NOT_DONE_YET

    def serve(self, request: Call) -> None:
        """Check a call, and begin to answer it."""
        operation = NO_OPERATION
        try:
            described = self._route(request)
            operation = described["operationId"].removesuffix(BY_QUERY)
            identities = () if operation == "openapi" else self.identities(request)
            if operation in ("openapi", "multiplex"):
                self._acts[operation](request)
                self._count(operation, SUCCESS)
                return
            asked = asked_of(request, described)
            if operation in WAITS or operation in STREAMS:
                self._reservations.take(request)
        except errors.ApiError as error:
            self._count(operation, error.code)
            _reply_error(request, error)
            return
        site = request.channel.site
        answering: Deferred[None] = Deferred.fromCoroutine(self.answer(request, operation, asked, identities))
        if answering.called:
            return
        self._answering[answering] = request.channel if operation in WAITS else None
        size_bytes = 0 if operation in WAITS else request.size_bytes
        site.bodies_bytes += size_bytes
        answering.addCallback(lambda _none: self._answered(answering, site, size_bytes))
        if operation in WAITS:
            request.interrupt = answering.cancel
        request.on_gone(answering.cancel)

    def _answered(self, answering: Deferred[None], site: LimitedSite, size_bytes: int) -> None:
        del self._answering[answering]
        site.bodies_bytes -= size_bytes

    def identities(self, request: Call) -> Identities:
        """Who sent a request. Raises auth_failed."""
        state, host = self._backend.state, request.channel.host
        certified = certificate_identities(request.transport, state.config.auth) if state.config.api.tls else ()
        try:
            return identities_of(request.getHeader(b"authorization"), host, state.config, certified)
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

    async def answer(self, request: Call, operation: str, asked: Fields, identities: Identities) -> None:
        """Carry it out and answer. It is cancelled when its client is gone, or the member stops."""
        act, load, caller = self._acts[operation], self._backend.state.load, Caller(request.channel.host, identities)
        try:
            observe(load, caller, operation, asked)
            asked["arrived_at"] = self._backend.revision  # before any wait for a rate
            if self._backend.tree.tenants is not None:
                await self._backend.tenants.charge(request, operation, asked, identities)
            if operation in STREAMS:
                await act(request, asked, identities)
            else:
                run = partial(self._run, request, operation, asked, partial(act, asked, identities))
                answer = await run()
                if operation == "range" and asked["prefix"] == "/" and self._backend.tree.tenants is not None:
                    paid = self._backend.tenants.charge_root_range(request, answer["items"], identities)
                    if not paid.called:
                        answer.clear()  # too large to keep while it waits
                    await paid
                    answer = answer or await run()
                if asked.get("with_text"):
                    answer = with_text(answer)
                body = json.dumps(answer).encode() + b"\n"
                if operation == "range":
                    observe_range(load, caller, asked, len(body))
                request.reply(200, body)
            self._count(operation, SUCCESS)
            return
        except errors.ApiError as refusal:
            error = self._backend.tenants.explained(refusal, operation, identities)
        except CancelledError:
            error = errors.stopping()
        except Exception:
            log.failure("internal error in an API request")
            error = errors.internal()
        self.refuse(request, operation, asked, error)

    def refuse(self, request: Call, operation: str, asked: Fields, error: errors.ApiError) -> None:
        """Answer with an error."""
        self._count(operation, CLIENT_GONE if request.is_gone else error.code)
        if operation in STREAMS and _is_browser_to_retry(request, asked, error):
            form = form_of(request, asked)._replace(is_chunked=False)
            request.reply(200, line(form, "error", {"error": error.body}), form)
        else:
            _reply_error(request, error)

    def count_refusal(self, channel: Channel, error: errors.ApiError) -> None:
        """A request reached no handler."""
        self._requests[NO_OPERATION, error.code] += 1
        channel.log_refusal(error.status, error.code)

    def _run(
        self, request: Call, operation: str, asked: Fields, act: Callable[..., Awaitable[Fields]]
    ) -> Awaitable[Fields]:
        """Call the handler of an operation that is no stream, with the further argument that its kind takes."""
        if operation in MAY_BE_LARGE:
            return self._large_calls.run(request, operation, asked, act)
        return act(request.park) if operation in WAITS else act()

    def _multiplex(self, request: Call) -> None:
        """Switch the connection to frames. A page in a browser cannot send this header."""
        if not isinstance(request, ApiRequest) or request.getHeader(b"upgrade") != multiplex.PROTOCOL.encode():
            raise errors.bad_request(
                f"the header Upgrade must be {multiplex.PROTOCOL}; a proxy has to pass it on", "Upgrade"
            )
        request.channel.multiplex(
            Multiplexer(request, self.serve, self.count_refusal, self._backend.state.monotonic_ms)
        )

    # ---- streams

    async def _watch(self, request: Call, asked: Fields, identities: Identities) -> None:
        if ("key" in asked) == ("prefix" in asked):
            raise errors.bad_request("give either key or prefix", "key")
        path = (asked["prefix"] if "prefix" in asked else asked["key"]).encode()
        # A browser goes on with the URL that it began with, so the header is what counts.
        after = asked.get("after") if (last := last_event_id(request)) is None else last
        await self._backend.fresh()
        self._backend.require_role(path, identities)
        if after is not None and after > self._backend.revision:
            raise errors.future_revision(self._backend.revision)
        if after is not None and self._backend.state.tree.jumps.is_lost(after):
            raise errors.compacted(self._backend.revision)  # no event takes back a write that is lost
        if after is not None:
            after = await self._feed.past.start_of(path, "prefix" in asked, after)
        identities = self.identities(request)  # a right may have been withdrawn during the wait
        form = form_of(request, asked)
        self._backend.tenants.count_stream(path, request.on_end)
        self._begin(
            request, identities, form, WatchStream(self._feed, form, path, "prefix" in asked, after, identities)
        )

    async def _observe(self, request: Call, asked: Fields, identities: Identities) -> None:
        election = asked["election"].encode()
        await self._backend.fresh()
        await self._locks.queues.of(election)  # so that it is known when the stream begins
        identities = self.identities(request)  # a right may have been withdrawn during the wait
        self._locks.require_readable(election, identities)
        form = form_of(request, asked)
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
    """The document, whoever asks for it."""
    request.reply(200, DOCUMENT_BYTES)


def _is_browser_to_retry(request: Call, asked: Fields, error: errors.ApiError) -> bool:
    """An EventSource gives up for good on any status but 200, so a temporary error must reach it as an event."""
    is_resuming = form_of(request, asked).is_sse and last_event_id(request) is not None
    return is_resuming and error.status in (429, 503)


def _reply_error(request: Call, error: errors.ApiError) -> None:
    if not request.is_gone:
        request.channel.log_refusal(error.status, error.code, request.path)
    if isinstance(wait_ms := error.body.get("retry_after_ms"), int):
        request.setHeader(b"retry-after", b"%d" % -(-wait_ms // 1000))
    if error.status == 401:
        request.setHeader(b"www-authenticate", b'Basic realm="znoded"')
    request.reply(error.status, error.encoded)
