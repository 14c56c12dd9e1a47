"""The HTTP client for a cluster's admin listeners. It uses one listener until that fails, and then tries the next."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from http import HTTPStatus
from http.client import HTTPResponse
from typing import TypeVar

from znoded.admin.responses.endpoint import Endpoint
from znoded.cli.connection.admin_errors import AdminError as AdminError
from znoded.cli.connection.admin_listener import REFUSALS, REPEATABLE_POSTS, Listener
from znoded.cli.connection.credentials import authorization_of
from znoded.cli.connection.defaults import TIMEOUT_S
from znoded.cli.connection.diagnosis import DIAGNOSIS_TIMEOUT_S

T = TypeVar("T")
#: A function that yields usable listeners with their cluster ids, like `AdminDiscovery.listeners`.
Listeners = Callable[[float, list[AdminError]], Iterable[tuple[Listener, str]]]


class AdminClient:
    """Sends requests to a cluster's admin listeners, with failover. Methods raise AdminError or OtherCluster.

    Each request first checks the cluster's id, on the same connection.
    """

    def __init__(self, listeners: Listeners, timeout_s: float = TIMEOUT_S) -> None:
        self._listeners = listeners
        self._timeout_s = timeout_s
        self._current: tuple[Listener, str] | None = None

    def find(self, timeout_s: float | None = None) -> Listener:
        """Return the admin listener that this client talks to. The first call picks the best one that is reachable."""
        failures: list[AdminError] = []
        self._current = self._current or next(iter(self._listeners(timeout_s or self._timeout_s, failures)), None)
        if self._current is None:
            raise _summary(failures)
        return self._current[0]

    @property
    def url(self) -> str:
        """The URL of the listener in use."""
        return self.find().url

    @property
    def host(self) -> str:
        """The host of the listener in use."""
        return self.find().host

    @property
    def cluster_id(self) -> str:
        """The cluster id that the listener in use reported; empty if its server has not joined a cluster yet."""
        self.find()
        return self._current[1] if self._current else ""

    @contextmanager
    def open(self, method: str, path: str, body: object = None, timeout_s: float = TIMEOUT_S) -> Iterator[HTTPResponse]:
        """Send a request with an optional JSON body, and yield its 2xx response. `timeout_s` is an idle timeout."""
        with ExitStack() as held:
            yield self._request(held, method, path, body, timeout_s, lambda _, response: held.enter_context(response))

    def json(self, endpoint: Endpoint[T], body: object = None, timeout_s: float = TIMEOUT_S) -> T:
        """Send a request, and return its decoded JSON response."""

        def read(listener: Listener, response: HTTPResponse) -> T:
            return listener.read(response, endpoint.path, endpoint.decode)

        with ExitStack() as held:
            return self._request(held, endpoint.method, endpoint.path, body, timeout_s, read)

    def json_if_found(self, endpoint: Endpoint[T], body: object = None, timeout_s: float = TIMEOUT_S) -> T | None:
        """Like `json`, but return None for a 404, as when the server's role lacks the route."""
        try:
            return self.json(endpoint, body, timeout_s)
        except AdminError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    def _request(
        self,
        held: ExitStack,
        method: str,
        path: str,
        body: object,
        timeout_s: float,
        read: Callable[[Listener, HTTPResponse], T],
    ) -> T:
        failures: list[AdminError] = []
        tried: set[object] = set()
        is_change = method != "GET" and not path.startswith(REPEATABLE_POSTS)
        for (listener, cluster_id), connect_timeout_s in self._choices(min(timeout_s, self._timeout_s), failures):
            try:
                connection, server = listener.connect(connect_timeout_s)
                held.enter_context(closing(connection))
                if cluster_id and server.cluster_id != cluster_id:
                    raise AdminError(f"{listener.url} is no longer of cluster {cluster_id}")
            except AdminError as error:
                failures.append(error)
                continue
            if (key := listener.url if server.member is None else server.member) in tried:
                continue
            tried.add(key)
            self._current = listener, cluster_id
            try:
                return read(listener, listener.request(connection, method, path, body, timeout_s))
            except AdminError as error:
                if not error.status and is_change:
                    raise AdminError(f"{error.message}; the change may have been made") from error
                is_proxy = error.status == HTTPStatus.MISDIRECTED_REQUEST and not listener.is_explicit
                if error.status in REFUSALS and listener.has_token and (failures or not listener.is_explicit):
                    message = f"{error.message}; an operator token is good only at its own member"
                    failures.append(AdminError(message, error.status, error.code))
                elif error.status in (0, HTTPStatus.SERVICE_UNAVAILABLE) or is_proxy:
                    failures.append(error)
                else:
                    raise
        raise _summary(failures)

    def _choices(self, timeout_s: float, failures: list[AdminError]) -> Iterator[tuple[tuple[Listener, str], float]]:
        """Yield ((listener, cluster id), timeout) to try: the current listener with a short timeout, then all."""
        if self._current:
            yield self._current, min(timeout_s, DIAGNOSIS_TIMEOUT_S)
        yield from ((each, timeout_s) for each in self._listeners(timeout_s, failures))


def _summary(failures: list[AdminError]) -> AdminError:
    """Return the first failure with an HTTP status, or else one error that joins all the messages."""
    answers = (each for each in failures if each.status)
    return next(answers, AdminError("; ".join(dict.fromkeys(each.message for each in failures))))


def admin_client(url: str, auth: str | None, data_dir: str | None) -> AdminClient:
    """Return a client for one admin listener, without TLS or failover, for requests about that one server."""
    listener = Listener(url, authorization_of(auth, data_dir), (), "--admin")
    return AdminClient(lambda *_: [(listener, "")])
