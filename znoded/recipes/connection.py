"""Provides a recipe with a KazooClient: the application's own, or one that it opens and closes itself."""

from __future__ import annotations

import math
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from types import SimpleNamespace
from typing import Any, TypeVar, cast

from kazoo.exceptions import KazooException
from kazoo.protocol.states import KazooState

from znoded.common.kazoo_types import AsyncResult, KazooLike
from znoded.library_core.forks import Origin
from znoded.profiles.profile import Profile, profile_in
from znoded.recipes.clients import RETRY, arguments_of, checked_hosts, clone, hosts_of, new_client
from znoded.recipes.clock import Event
from znoded.recipes.inherited import is_inherited, note_use, refuse
from znoded.recipes.refusals import Refusals
from znoded.recipes.retry import Retry

CONNECT_TIMEOUT_S = 15.0
CLOSE_TIMEOUT_S = 5.0
_POLL_S = 0.005
#: The smaller of Kazoo's two defaults for `max_delay`.
_KAZOO_MAX_DELAY_S = 60

T = TypeVar("T")
#: The application's client, or what a recipe opens its own from.
Source = KazooLike | str | Profile


def check_client(client: Any) -> Source:
    """Return what a recipe connects with, from its argument. Raises ValueError or TypeError if that is malformed.

    A profile is read now. A KazooClient's use is noted, to detect a later fork.
    """
    if isinstance(client, list | tuple | bytes):
        raise TypeError(f'expected a KazooClient, a profile or "HOST:PORT,...", not {type(client).__name__}')
    if profile := profile_in(client):
        arguments_of(profile)
        return profile
    if isinstance(client, str):
        return checked_hosts(client)
    note_use(client)
    return cast(KazooLike, client)


def send_request(client: KazooLike, op: int, body: bytes, decode: Callable[[bytes, int], object]) -> AsyncResult[Any]:
    """Send a request that Kazoo has no method for. `decode(buffer, offset)` turns the reply into the result."""
    result = client.handler.async_result()
    client._call(SimpleNamespace(type=op, serialize=lambda: body, deserialize=decode), result)
    return result


def cap_backoff(client: KazooLike) -> None:
    """Cap Kazoo's default reconnect backoff, which grows beyond the session timeout during a long outage.

    Kazoo's connection thread uses its own copy of the retry policy. That copy is reachable only as an argument of
    `_connect_attempt`, so this wraps that method.
    """
    connect = client._connection._connect_attempt

    def capped(*arguments: Any) -> Any:
        retry = arguments[-1]
        if retry.max_delay >= _KAZOO_MAX_DELAY_S and retry.max_tries in (None, -1):
            retry.max_delay = RETRY["max_delay"]
        return connect(*arguments)

    client._connection._connect_attempt = capped


def space_reconnects(client: KazooLike) -> None:
    """Back off from a server that drops each connection after the handshake, where Kazoo's backoff starts over."""
    connect, retry, has_connected = client._connection._connect_attempt, Retry(), False

    def on_state(state: Any) -> None:
        nonlocal has_connected
        has_connected |= state == KazooState.CONNECTED

    def spaced(*arguments: Any) -> Any:
        nonlocal has_connected
        if has_connected:
            has_connected = False
            client._stopped.wait(retry.pause_s())
        return connect(*arguments)

    client.add_listener(on_state)
    client._connection._connect_attempt = spaced


def accept_older_servers(client: KazooLike) -> None:
    """Forget the latest zxid once no host has accepted the client, since a cluster that lost data would never.

    That is safe for a client that only the recipes use: each syncs before it relies on a read from a new connection.
    """
    connect, failures = client._connection._connect_attempt, 0

    def on_state(state: Any) -> None:
        nonlocal failures
        failures = -1 if state == KazooState.CONNECTED else failures

    def counted(*arguments: Any) -> Any:
        nonlocal failures
        if failures >= len(client.hosts):
            client.last_zxid = 0
        status = connect(*arguments)
        failures += 1
        return status

    client.add_listener(on_state)
    client._connection._connect_attempt = counted


def kazoo_client(cluster: str | os.PathLike[str] | Profile) -> Any:
    """Return a KazooClient for a profile or "HOST:PORT,...", which is not started yet. Raises ValueError.

    Its `start()` raises ConnectionError with the cause if the cluster refuses its TLS handshake.
    """
    client = new_client(cluster)
    refusals, kazoo_start = per_client(client, Refusals), client.start

    def start(timeout: float | None = CONNECT_TIMEOUT_S) -> None:
        is_live, deadline_s = client.start_async(), time.monotonic() + (math.inf if timeout is None else timeout)
        while not is_live.wait(_POLL_S):
            if (refusal := refusals.error(hosts_of(client))) or time.monotonic() >= deadline_s:
                client.stop()
                client.close()
                raise refusal or client.handler.timeout_exception(refusals.timeout_text(hosts_of(client), timeout))
        kazoo_start(timeout)  # it is connected, so this only warns of a missing chroot

    client.start = start
    return client


class Removals:
    """Tracks one client's pending deletions of lock contenders."""

    def __init__(self, _client: KazooLike) -> None:
        self.unanswered: set[Event] = set()

    def wait(self, timeout_s: float | None = None) -> bool:
        """Wait up to `timeout_s` for each pending deletion. Return whether the server has answered all of them."""
        return all(each.wait(timeout_s) for each in self.unanswered.copy())


class Connection:
    """Provides a recipe's KazooClient: the application's, or one that it opens from hosts or a profile, and closes.

    A KazooClient that was started before a fork raises ForkError. With `replace_inherited`, a new client with the same
    servers and logins is opened instead.
    """

    def __init__(self, client: Source, replace_inherited: bool = False) -> None:
        self.origin = Origin()
        if isinstance(client, str | Profile):
            self.client: KazooLike = new_client(client)
        elif is_inherited(client):
            if not replace_inherited:
                refuse()
            self.client = clone(client)
        else:
            self.client = client
        self.is_own = self.client is not client
        self._refusals = per_client(self.client, Refusals)
        if self.is_own:
            self._refusals.keeps_trying = True
            space_reconnects(self.client)
            accept_older_servers(self.client)
            self.client.start_async()
        note_use(self.client)
        self._closing = self.client.handler.lock_object()
        self._is_closed = self.client.handler.event_object()

    @property
    def refusal(self) -> Exception | None:
        """Why the cluster does not serve the client, if waiting cannot cure it: its login, or its TLS handshake."""
        return self._refusals.error(hosts_of(self.client))

    def wait(self, check: Callable[[], None] = lambda: None) -> None:
        """Wait for the client to connect, if this object opened it. Raises `refusal`, ConnectionError or as `check`."""
        deadline_s = time.monotonic() + CONNECT_TIMEOUT_S
        while self.is_own and not self.client.connected:
            if refusal := self.refusal:
                raise refusal
            check()
            time.sleep(_POLL_S)
            if time.monotonic() >= deadline_s:
                raise ConnectionError(self._refusals.timeout_text(hosts_of(self.client), CONNECT_TIMEOUT_S))

    def close(self, waits: bool = True) -> None:
        """Close a client that this object opened, once its lock znodes are deleted. Without `waits`, do not block."""
        if not self.is_own or self.origin.is_inherited:
            return
        timeout_s = CLOSE_TIMEOUT_S if waits and self.client.connected else 0.0
        if self._closing.acquire(blocking=False):
            self.client.handler.spawn(self._close)
        self._is_closed.wait(timeout_s)

    def _close(self) -> None:
        per_client(self.client, Removals).wait()
        with suppress(OSError, KazooException):
            self.client.stop()
        with suppress(OSError, KazooException):
            self.client.close()
        self._is_closed.set()


@contextmanager
def connected(client: Source) -> Iterator[KazooLike]:
    """Yield the given KazooClient, or else a temporary connected client. Raises ConnectionError."""
    connection = Connection(client)
    try:
        connection.wait()
        yield connection.client
    except KazooException as error:
        if refusal := connection.refusal:
            raise refusal from error
        raise
    finally:
        connection.close()


def per_client(client: KazooLike, make: Callable[..., T], *arguments: object) -> T:
    """Return `make(client, *arguments)`, created once per client and process, and cached on the client."""
    parts: dict[object, T] = vars(client).setdefault("_znoded_parts", {})
    key = (os.getpid(), make, *map(id, arguments))
    return parts[key] if key in parts else parts.setdefault(key, make(client, *arguments))
