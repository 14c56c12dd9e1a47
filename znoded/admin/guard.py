"""Keeps an admin route for operators. A login to the admin listener is not enough for it."""

from __future__ import annotations

import json
from http import HTTPStatus
from typing import Any

from twisted.web.http import Request
from twisted.web.resource import Resource, getChildForRequest

from znoded.access.operator import TOKEN_FILE, OperatorAccess

HOW = f"give the superuser (--auth digest:super:PASSWORD) or this member's {TOKEN_FILE} (--data-dir DIRECTORY)"
HOW_AT_PROXY = "give the superuser (--auth digest:super:PASSWORD); a proxy has no operator token"


def refusal(request: Request, access: OperatorAccess) -> bytes | None:
    """None for an operator's request. For any other, sets the status 401 or 403 and returns the body to answer with."""
    authorization = request.getHeader(b"authorization")
    if (authorization is not None and access.allows(authorization)) or access.proves_superuser(request):
        return None
    if authorization is None:
        request.setResponseCode(HTTPStatus.UNAUTHORIZED)
        request.setHeader(b"www-authenticate", b'Bearer realm="znoded"')
    else:
        request.setResponseCode(HTTPStatus.FORBIDDEN)
        access.log_refusal(request, "the credentials are neither a superuser's nor the operator token")
    request.setHeader(b"content-type", b"application/json")
    why = "credentials are required" if authorization is None else "the credentials are wrong"
    return json.dumps({"error": f"{why}: {HOW if access.has_token else HOW_AT_PROXY}"}).encode() + b"\n"


class OperatorOnly(Resource):
    """A resource and all below it, for operators only."""

    isLeaf = True

    def __init__(self, guarded: Resource, access: OperatorAccess) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._guarded = guarded
        self._access = access

    def render(self, request: Request) -> Any:
        """Refuse, or let the guarded resource answer."""
        refused = refusal(request, self._access)
        if refused is not None:
            return refused
        return getChildForRequest(self._guarded, request).render(request)
