"""HTTP requests to one admin listener. They use no proxy and follow no redirect, since they carry credentials."""

from __future__ import annotations

import json
import selectors
import socket
import ssl
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus
from http.client import BadStatusLine, HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from typing import TypeVar
from urllib.parse import urlsplit

import click

from znoded.admin.responses.discovery import CLUSTER_ID
from znoded.admin.responses.endpoint import Endpoint
from znoded.cli.connection.admin_errors import AdminError, unsupported_listener
from znoded.cli.connection.credentials import NEGOTIATE
from znoded.cli.connection.defaults import DEFAULT_URL, TIMEOUT_S
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S
from znoded.cli.connection.servers import Server, parse_server
from znoded.cli.connection.tls_settings import TlsSettings
from znoded.common.addresses import Address
from znoded.common.tls_causes import refused_certificate

T = TypeVar("T")

MAX_RESPONSE_BYTES = 1 << 24
#: POST routes that, like a GET, are safe to retry when no response arrives.
REPEATABLE_POSTS = ("/znode/counters", "/rebalance/count", "/tenant-move/")
REFUSALS = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)


class Listener:
    """An HTTP client for one admin listener. `option` is the flag that gave its URL; empty if it was discovered."""

    def __init__(
        self, url: str, authorization: str | None, tls: Sequence[TlsSettings], option: str, timeout_s: float = TIMEOUT_S
    ) -> None:
        """Parse `url`, given by the CLI flag `option`, or raise BadParameter. The `tls` settings are tried in order."""
        self.is_explicit, self._option = bool(option), option or "--admin"
        try:
            parts = urlsplit(url if "://" in url else f"http://{url}")
            self._port = parts.port
        except ValueError as error:
            raise click.BadParameter(f"{url!r} is not a URL: {error}", param_hint=option) from error
        if parts.scheme not in ("http", "https") or not parts.hostname or parts.username is not None:
            raise click.BadParameter(f"expected a URL such as {DEFAULT_URL}", param_hint=option)
        self.has_tls = parts.scheme == "https"
        self._tls = list(tls) if self.has_tls else []
        self._timeout_s = max(timeout_s, TIMEOUT_S)
        self._prefix = parts.path.rstrip("/")
        #: The Authorization header. None without credentials; empty if they are withheld from this listener.
        self.authorization = authorization
        self.has_token = (authorization or "").startswith("Bearer")
        self.host = parts.hostname
        self.url = f"{parts.scheme}://{parts.netloc}{self._prefix}"

    def connect(self, timeout_s: float) -> tuple[HTTPConnection, Server]:
        """Connect without logging in, and return the connection and the server's identity. Raises AdminError."""
        try:
            return self._identify(self._tls[0] if self._tls else None, timeout_s)
        except AdminError as error:
            is_handshake = isinstance(error.__cause__, ssl.SSLError | ConnectionResetError | BrokenPipeError)
            for tls in self._tls[1:] if is_handshake else ():
                with suppress(AdminError):
                    found = self._identify(tls, timeout_s)
                    self._tls.sort(key=tls.__ne__)
                    return found
            raise

    def _identify(self, tls: TlsSettings | None, timeout_s: float) -> tuple[HTTPConnection, Server]:
        with self._errors(""):
            if tls is None:
                connection = HTTPConnection(self.host, self._port, timeout=timeout_s)
            else:
                connection = HTTPSConnection(self.host, self._port, timeout=timeout_s, context=tls.context())
            try:
                with self._send(connection, CLUSTER_ID.method, CLUSTER_ID.path, None, {}) as response:
                    if response.status == HTTPStatus.NOT_FOUND:  # its cluster could not be checked
                        raise unsupported_listener(self.url)
                    return connection, parse_server(response.read(MAX_RESPONSE_BYTES), self.host) or Server()
            except BaseException:
                connection.close()
                raise

    def request(
        self, connection: HTTPConnection, method: str, path: str, body: object, timeout_s: float
    ) -> HTTPResponse:
        """Send a request with an optional JSON body, and return the response. Raise AdminError unless it is 2xx."""
        headers = {} if body is None else {"Content-Type": "application/json"}
        if self.authorization:
            headers["Authorization"] = self._ticket() if self.authorization == NEGOTIATE else self.authorization
        connection.timeout = timeout_s
        with self._errors(path):
            response = self._send(connection, method, path, None if body is None else json.dumps(body), headers)
        if HTTPStatus.OK <= response.status < HTTPStatus.MULTIPLE_CHOICES:
            return response
        reason, code = response.reason, ""
        with suppress(AdminError, KeyError, TypeError):
            answer = self.read(response, path, json.loads)
            reason, code = str(answer["error"]), str(answer.get("code", ""))
        if response.status in REFUSALS and self.authorization == "":
            reason = f"it needs your login, but has no TLS; --admin {self.url} sends the login there in clear text"
        route = path.partition("?")[0]
        raise AdminError(f"{self.url}{route} answers {response.status}: {reason}", response.status, code, reason)

    def get(self, endpoint: Endpoint[T]) -> T:
        """Call `endpoint` on a new connection with a short timeout, and return the decoded JSON. Raises AdminError."""
        with closing(self.connect(DIAGNOSIS_TIMEOUT_S)[0]) as connection:
            response = self.request(connection, endpoint.method, endpoint.path, None, DIAGNOSIS_TIMEOUT_S)
            return self.read(response, endpoint.path, endpoint.decode)

    def _send(
        self, connection: HTTPConnection, method: str, path: str, body: str | None, headers: dict[str, str]
    ) -> HTTPResponse:
        if connection.sock is None:
            connection.connect()
        connection.sock.settimeout(connection.timeout)
        if not self.is_explicit:  # the server's DNS rebinding check accepts any IP address, but not any name
            headers["Host"] = str(Address(*connection.sock.getpeername()[:2]))
        connection.request(method, self._prefix + path, body, headers)
        if method == "GET" or path.startswith(REPEATABLE_POSTS):
            self._wait_while_alive(connection.sock, connection.timeout or 0)
        return connection.getresponse()

    def _wait_while_alive(self, stream: socket.socket, timeout_s: float) -> None:
        """Wait for a slow response, probing the server meanwhile. Raise TimeoutError early if a probe times out."""
        if timeout_s <= 2 * self._timeout_s:
            return
        deadline_s = time.monotonic() + timeout_s
        while not _becomes_readable(stream, self._timeout_s / 4):
            if time.monotonic() > deadline_s:
                raise TimeoutError("timed out")
            try:
                self.connect(self._timeout_s)[0].close()
            except AdminError as error:
                if isinstance(error.__cause__, TimeoutError):
                    raise error.__cause__ from None
        stream.settimeout(min(timeout_s, 3 * self._timeout_s))

    def read(self, response: HTTPResponse, path: str, decode: Callable[[bytes], T]) -> T:
        """Read and close a response, and return its decoded body. Raises AdminError."""
        with self._errors(path), closing(response):
            return decode(response.read(MAX_RESPONSE_BYTES))

    def _ticket(self) -> str:
        from znoded.access.kerberos import KerberosFailure, negotiate_header

        try:
            return negotiate_header(self.host)
        except KerberosFailure as failure:
            advice = f"run kinit, and give {self._option} the member's host name"
            raise AdminError(f"{failure}; {advice}", HTTPStatus.UNAUTHORIZED) from failure

    @contextmanager
    def _errors(self, path: str) -> Iterator[None]:
        try:
            yield
        except (OSError, ValueError, HTTPException) as error:
            why = getattr(error, "strerror", None) or error
            raise AdminError(f"{self.url}{path.partition('?')[0]} does not answer: {why}{self._hint(error)}") from error

    def _hint(self, error: Exception) -> str:
        option = self._option
        if isinstance(error, ssl.SSLCertVerificationError):
            return f"; {option} gives its URL, and {option}-ca the CA of its certificate"
        if isinstance(error, ssl.SSLError) and error.reason == "WRONG_VERSION_NUMBER":
            return f"; this listener does not use TLS: give {option} a URL with http://"
        if cause := refused_certificate(str(error), f"{option}-cert"):
            return f"; {cause}"
        if isinstance(error, ssl.SSLError):
            return f"; {option}-cert gives a client certificate, if it requires one"
        if not self.is_explicit:
            return ""
        may_need_tls = not self.has_tls and isinstance(error, ConnectionResetError | BadStatusLine)
        return (
            f"; {option} names the URL of a member's admin listener" + ", with https:// if it uses TLS" * may_need_tls
        )


def _becomes_readable(stream: socket.socket, timeout_s: float) -> bool:
    with selectors.DefaultSelector() as selector:
        selector.register(stream, selectors.EVENT_READ)
        return bool(selector.select(timeout_s))
