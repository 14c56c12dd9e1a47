"""The pages of the admin listener put together."""

from __future__ import annotations

from typing import Any

from prometheus_client.registry import Collector
from twisted.web.http import FORBIDDEN, NOT_FOUND, Request
from twisted.web.resource import Resource

from znoded.admin.backup import BackUp, Backup
from znoded.admin.commands import Commands
from znoded.admin.connections import OperatorSite
from znoded.admin.health import Health, LookAtReadiness, Readiness
from znoded.admin.login import Login
from znoded.admin.members import Members
from znoded.admin.metrics import Metrics
from znoded.admin.proxies import Proxies
from znoded.net.hosts import is_known
from znoded.status.four_letter_words import Words

#: Room for the largest znode that a move takes, in base64.
OPERATOR_BODY_BYTES = 12 * 1024 * 1024


class Pages(Resource):
    """The root; what has no page leads to the list of pages."""

    def getChild(self, path: bytes, request: Request) -> Resource:
        """What there is under a name that no page has."""
        return self

    def render(self, request: Request) -> bytes:
        """Name the pages there are."""
        request.setResponseCode(NOT_FOUND)
        request.setHeader(b"content-type", b"text/plain; charset=utf-8")
        names = ", ".join(f"/{name.decode()}" for name in self.children if name != b"ui")
        hint = "; POST to /backup" if b"backup" in self.children else ""
        return f"No such page. There are {names}{hint}.\n".encode()


class ForbiddenPage(Resource):
    """Answers what a page in a browser had its browser ask."""

    isLeaf = True

    def render(self, request: Request) -> bytes:
        """Say why, to whoever is no page."""
        request.setResponseCode(FORBIDDEN)
        request.setHeader(b"content-type", b"text/plain; charset=utf-8")
        return b"Use the address of this listener, or localhost, and no page of a browser to POST.\n"


class AdminSite(OperatorSite):
    """It answers no request that a foreign web page had a browser send, with or without the browser's login."""

    login: Login | None = None

    def takes_body(self, request: Any, size_bytes: int) -> bool:
        """An operator's request may carry a piece of a tenant."""
        if super().takes_body(request, size_bytes):
            return True
        return size_bytes <= OPERATOR_BODY_BYTES and self.login is not None and self.login.is_operator(request)

    def getResourceFor(self, request: Any) -> Resource:
        """The page that is asked for, unless it is another page that has its reader's browser ask."""
        hosts = request.requestHeaders.getRawHeaders(b"host", ())
        is_posted_by_page = request.method == b"POST" and request.requestHeaders.hasHeader(b"origin")
        if is_posted_by_page or not is_known(hosts, (), request.getHost()):
            return ForbiddenPage()  # type: ignore[no-untyped-call]
        if self.login and (refused := self.login.refusal(request)):
            return refused
        found: Resource = super().getResourceFor(request)  # type: ignore[no-untyped-call]
        return found


def add_status_pages(root: Pages, words: Words, metrics: Collector, readiness: LookAtReadiness) -> None:
    """Health, metrics, commands and the list of proxies, which members and proxies both have."""
    root.putChild(b"healthz", Health())  # type: ignore[no-untyped-call]
    root.putChild(b"readyz", Readiness(readiness))
    root.putChild(b"metrics", Metrics(metrics))
    root.putChild(b"commands", Commands(words))
    root.putChild(b"proxies", Proxies(words.server))


def admin_pages(
    words: Words,
    metrics: Collector,
    readiness: LookAtReadiness,
    back_up: BackUp,
    members: Members | None = None,
    archive: Resource | None = None,
) -> Pages:
    """Every page of a member's admin listener. `members` is None for a member that stands alone."""
    root = Pages()  # type: ignore[no-untyped-call]
    add_status_pages(root, words, metrics, readiness)
    root.putChild(b"backup", Backup(back_up, archive))
    if members is not None:
        root.putChild(b"members", members)
    return root
