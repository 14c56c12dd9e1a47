"""GET /proxies: at a member the proxies of the whole cluster, at a proxy itself and those below it."""

from __future__ import annotations

import json
from typing import Any

from twisted.web.resource import Resource

from znoded.status.server_view import ServerView


class Proxies(Resource):
    """Answers in every state, since it needs no quorum."""

    isLeaf = True

    def __init__(self, server: ServerView) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._server = server

    def render_GET(self, request: Any) -> bytes:
        request.setHeader(b"content-type", b"application/json")
        request.setHeader(b"x-content-type-options", b"nosniff")
        own = self._server.overview() if self._server.is_proxy else {}
        return json.dumps({**own, "proxies": self._server.proxies()}, indent=2).encode() + b"\n"
