"""The pages of a proxy's admin listener: those of a member, except for what needs a disk or a vote."""

from __future__ import annotations

import json
from http import HTTPStatus
from typing import Any

from prometheus_client.registry import Collector
from twisted.web.resource import Resource

from znoded.access.operator import OperatorAccess
from znoded.admin.health import LookAtReadiness
from znoded.admin.sessions import Sessions
from znoded.admin.site import Pages, add_status_pages
from znoded.admin.znodes import Znodes
from znoded.server.front_end import FrontEnd

MEMBER_PAGES = (b"backup", b"leader", b"members", b"migration", b"tenant-move")


class AskAMember(Resource):
    """Not 404: by that status of `/members`, tools recognise a standalone server."""

    isLeaf = True

    def render(self, request: Any) -> bytes:
        """The same answer for every method."""
        request.setResponseCode(HTTPStatus.MISDIRECTED_REQUEST)
        request.setHeader(b"content-type", b"application/json")
        error = f"this is a proxy, which has no /{request.prepath[-1].decode()}; use the admin listener of a member"
        return json.dumps({"error": error, "code": "not_a_member"}).encode() + b"\n"


class ProxyPages(Pages):
    """The root, whose list of pages leaves out those of members."""

    def getChild(self, path: bytes, request: Any) -> Resource:
        """What there is under a name that no page has."""
        return AskAMember() if path in MEMBER_PAGES else self  # type: ignore[no-untyped-call]


def proxy_pages(
    proxy: FrontEnd, metrics: Collector, readiness: LookAtReadiness, reactor: Any, access: OperatorAccess
) -> Pages:
    """All but the web page, which `add_web_page` adds."""
    root = ProxyPages()  # type: ignore[no-untyped-call]
    add_status_pages(root, proxy.words, metrics, readiness)
    root.putChild(b"sessions", Sessions(proxy, reactor, access))
    root.putChild(b"znode", Znodes(proxy, reactor, access))
    return root
