"""Defines a `Route`, the `Call` that its handler receives, and the `Reply` that the handler may return."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from enum import Flag, auto
from functools import cached_property
from http import HTTPStatus
from typing import Any

from znoded.access.viewer import Viewer
from znoded.admin.listener.download import Download
from znoded.admin.listener.gate import Access, Gate
from znoded.net.http.channel import LimitedRequest
from znoded.net.http.errors import RouteError, bad_request
from znoded.tree.paths import check_path

Answer = dict[str, Any]
MAX_LONG = (1 << 63) - 1


class RunsOn(Flag):
    """The kinds of process that serve a route."""

    STANDALONE = auto()
    CLUSTER_MEMBER = auto()
    PROXY = auto()
    SERVER = STANDALONE | CLUSTER_MEMBER
    ALL = SERVER | PROXY


@dataclass(frozen=True, slots=True)
class Reply:
    """An HTTP response other than the default of compact JSON with status 200. `headers` override the router's."""

    body: bytes
    content_type: str = "text/plain; charset=utf-8"
    status: int = HTTPStatus.OK
    headers: Mapping[str, str] = field(default_factory=dict)


def json_reply(answer: object, status: int = HTTPStatus.OK, indent: int | None = None) -> Reply:
    """Return a JSON response. Avoid `indent` for long lists: it selects the slow, pure-Python encoder."""
    return Reply(json.dumps(answer, indent=indent).encode() + b"\n", "application/json", status)


def redirect(location: str) -> Reply:
    """Return a 302 redirect. A relative `location` also works behind a reverse proxy."""
    return Reply(b"", status=HTTPStatus.FOUND, headers={"location": location})


class Call:
    """An authorized request, as passed to a route's handler. Reading an invalid parameter raises bad_request."""

    def __init__(self, request: LimitedRequest, name: str, gate: Gate) -> None:
        #: The last part of the route's path, or what its `*` matched.
        self.name = name
        self.body = request.body
        self.header = request.getHeader
        self.request = request
        self.gate = gate

    @cached_property
    def viewer(self) -> Viewer:
        """The caller's identities. Raises auth_failed if the client ports would not serve the caller."""
        return self.gate.viewer(self.request)

    @property
    def is_operator(self) -> bool:
        """Whether the caller is a superuser or has the operator token."""
        return self.gate.is_operator(self.request)

    @property
    def listener(self) -> tuple[int, bool]:
        """The local port that received the request (0 for a UNIX socket), and whether it uses TLS."""
        return getattr(self.request.getHost(), "port", 0), bool(self.request.isSecure())

    def texts(self, name: str) -> list[bytes]:
        """All values of a query parameter."""
        return self.request.query.get(name.encode(), [])

    def text(self, name: str) -> bytes:
        """Return the first value of a query parameter, or empty bytes if it is absent."""
        return next(iter(self.texts(name)), b"")

    def number(self, name: str, minimum: int = 0, maximum: int = MAX_LONG) -> int | None:
        """Return an integer query parameter, in decimal or `0x` hexadecimal, or None if it is absent."""
        if not self.texts(name):
            return None
        text = self.text(name)
        try:
            number = int(text, 16 if text.lower().startswith(b"0x") else 10)
        except ValueError:
            number = minimum - 1
        if not minimum <= number <= maximum:
            raise bad_request(f"{name} must be a whole number from {minimum} to {maximum}", field=name)
        return number

    def znode_path(self) -> bytes:
        """Return the query parameter `path`. Raises bad_request unless it is a valid znode path."""
        path = self.text("path")
        if not check_path(path):
            raise bad_request("path must be the absolute path of a znode, without a trailing slash", field="path")
        return path

    @property
    def is_serializable(self) -> bool:
        """Whether the request has `consistency=serializable`: read this process's tree as it is, without a quorum."""
        return self.texts("consistency") == [b"serializable"]


@dataclass(frozen=True, slots=True)
class Route:
    """Maps an HTTP method and path to a handler, which is an unbound method. A trailing `/*` matches all subpaths."""

    method: str
    path: str
    handler: Callable[[Any, Call], Awaitable[Mapping[str, object] | Reply | Download]]
    access: Access
    runs_on: RunsOn
    #: Disables request logging, for a polled POST that neither changes nor exports anything.
    is_quiet: bool = False
    #: Converts errors, for routes that have their own error format or wording.
    reword: Callable[[RouteError], RouteError] | None = None

    @property
    def is_logged(self) -> bool:
        """Whether requests are logged with their caller. That applies to all changes and data downloads."""
        return (self.method != "GET" or self.access is Access.OPERATOR) and not self.is_quiet
