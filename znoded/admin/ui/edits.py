"""Lets the admin web page edit znodes. Its edits arrive at the admin listener, and run as HTTP API transactions."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from http import HTTPStatus

from znoded.access.auth import AuthFailed
from znoded.admin.listener.route import Call, Reply
from znoded.api.backend import Backend
from znoded.api.calls import call_bytes
from znoded.api.errors import ApiError
from znoded.api.items import Fields
from znoded.api.schema import DOCUMENT
from znoded.api.transport.connections import ApiChannel, ApiRequest
from znoded.api.transport.request import parse_fields
from znoded.api.transport.site import ApiSite
from znoded.net.http.errors import RouteError


class Edits:
    """Runs the admin web page's writes through a private instance of the HTTP API, which starts at the first write."""

    def __init__(self, backend: Backend, require_cell: Callable[[ApiRequest, Fields], Awaitable[None]] | None) -> None:
        self.backend = backend
        self._require_cell = require_cell
        self._site: ApiSite | None = None

    async def txn(self, call: Call) -> Reply:
        """Run a transaction with the caller's identities, and respond as POST /v1/txn does."""
        if not self.backend.state.config.admin.edit:
            raise RouteError(HTTPStatus.FORBIDDEN, "read_only", "the page is read-only; set admin.edit to edit znodes")
        await self.backend.reads.barrier(is_serializable=True)  # refuses while the process starts or stops
        if self._site is None:
            self._site = ApiSite(self.backend)
            self.backend.start()
        request = _ForwardedRequest(call, self._site)
        try:
            identities = call.gate.viewers.writer(call.request)
            fields = parse_fields(request, DOCUMENT["paths"]["/v1/txn"]["post"])
            if self._require_cell:
                await self._require_cell(request, fields)
        except AuthFailed as error:
            raise RouteError(HTTPStatus.FORBIDDEN, "auth_failed", str(error)) from None
        except ApiError as error:
            raise RouteError(error.status, error.code, str(error), error=error.body) from None
        await self._site.api.answer(request, "txn", fields, identities)
        return request.answer


class _ForwardedRequest(ApiRequest):
    """Adapts an admin call to an API request, and stores the response for the admin router to send."""

    def __init__(self, call: Call, site: ApiSite) -> None:
        channel, request = ApiChannel(), call.request  # type: ignore[no-untyped-call]
        channel.site, channel.transport = site, request.transport
        super().__init__(channel)  # type: ignore[no-untyped-call]
        self.requestHeaders, self.responseHeaders = request.requestHeaders, request.responseHeaders
        self.path, self._body, self.size_bytes = request.path, request._body, call_bytes(call.body)

    def reply(self, status: int, body: bytes, form: object = None) -> None:
        self.answer = Reply(body, "application/json", status)
