"""Protocols for the parts of Kazoo that znoded uses. Kazoo has no type annotations.

Public signatures keep `Any` for a client: an application may pass a wrapper or a fake that has only some of these
members, and may call any method of a client that it gets from znoded.
"""

from __future__ import annotations

import socket
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Protocol, TypeVar

T_co = TypeVar("T_co", covariant=True)
#: Called with a `WatchedEvent`.
Watcher = Callable[[Any], object]
#: Called with a `KazooState`.
StateListener = Callable[[str], object]


class ZnodeStat(Protocol):
    """A znode's metadata."""

    czxid: int
    mzxid: int
    pzxid: int
    version: int
    cversion: int
    aversion: int
    ephemeralOwner: int

    def __iter__(self) -> Iterator[int]: ...


class AsyncResult(Protocol[T_co]):
    """The future result of a request."""

    def get(self, block: bool = ..., timeout: float | None = ...) -> T_co: ...


class Transaction(Protocol):
    """Collects the operations of one multi request."""

    #: The requests so far, as named tuples.
    operations: list[Any]

    def create(
        self,
        path: str,
        value: bytes = ...,
        acl: Sequence[Any] | None = ...,
        ephemeral: bool = ...,
        sequence: bool = ...,
    ) -> None: ...
    def delete(self, path: str, version: int = ...) -> None: ...
    def set_data(self, path: str, value: bytes, version: int = ...) -> None: ...
    def check(self, path: str, version: int) -> None: ...
    def commit_async(self) -> AsyncResult[list[Any]]: ...


class KazooHandler(Protocol):
    """Creates the tasks, locks and sockets of a client, for threads, gevent or eventlet."""

    queue_empty: type[Exception]

    def spawn(self, function: Callable[..., object], /, *arguments: object) -> object: ...
    def sleep_func(self, seconds: float, /) -> None: ...
    def event_object(self) -> Any: ...
    def lock_object(self) -> Any: ...
    def rlock_object(self) -> Any: ...
    def queue_impl(self) -> Any: ...
    def async_result(self) -> AsyncResult[Any]: ...
    def create_connection(self, address: tuple[str, int], *, timeout: float, **options: object) -> socket.socket: ...


class KazooLike(Protocol):
    """The attributes and methods of `KazooClient` that znoded uses."""

    handler: KazooHandler
    hosts: Sequence[tuple[str, int]]
    chroot: str
    default_acl: Sequence[Any] | None
    auth_data: set[tuple[str, str]]
    state: str
    state_listeners: set[StateListener]
    last_zxid: int

    use_ssl: bool
    ca: str | None
    certfile: str | None
    keyfile: str | None
    keyfile_password: str | None
    verify_certs: bool
    check_hostname: bool

    # Private to Kazoo. tests/test_private_names.py checks that they exist, and which packages use them.
    _call: Callable[[object, AsyncResult[Any]], object]
    _connection: Any
    _data_watchers: dict[str, set[Watcher]]
    _child_watchers: dict[str, set[Watcher]]
    _live: Any
    _pending: deque[tuple[object, object, int]]
    _queue: deque[tuple[object, object]]
    _reset_session: Callable[[], None]
    _session_timeout: int
    _state: str
    _stopped: Any

    @property
    def connected(self) -> bool: ...
    @property
    def client_state(self) -> str: ...
    @property
    def client_id(self) -> tuple[int, bytes] | None: ...

    # These two methods are declared as attributes, because a forked child replaces them.
    start_async: Callable[[], Any]
    close: Callable[[], None]

    def stop(self) -> object: ...
    def add_listener(self, listener: StateListener) -> None: ...
    def remove_listener(self, listener: StateListener) -> None: ...
    def add_auth_async(self, scheme: str, credential: str) -> AsyncResult[bool]: ...
    def unchroot(self, path: str) -> str: ...

    def get(self, path: str) -> tuple[bytes | None, ZnodeStat]: ...
    def get_children(self, path: str) -> list[str]: ...
    def sync_async(self, path: str) -> AsyncResult[str]: ...
    def exists_async(self, path: str, watch: Watcher | None = ...) -> AsyncResult[ZnodeStat | None]: ...
    def get_async(self, path: str, watch: Watcher | None = ...) -> AsyncResult[tuple[bytes | None, ZnodeStat]]: ...
    def get_children_async(
        self, path: str, watch: Watcher | None = ..., include_data: bool = ...
    ) -> AsyncResult[Any]: ...

    def create_async(
        self,
        path: str,
        value: bytes | None = ...,
        acl: Sequence[Any] | None = ...,
        ephemeral: bool = ...,
        sequence: bool = ...,
        makepath: bool = ...,
        include_data: bool = ...,
    ) -> AsyncResult[Any]: ...
    def ensure_path_async(self, path: str, acl: Sequence[Any] | None = ...) -> AsyncResult[object]: ...
    def set_async(self, path: str, value: bytes | None, version: int = ...) -> AsyncResult[ZnodeStat]: ...
    def set_acls_async(self, path: str, acls: Sequence[Any], version: int = ...) -> AsyncResult[ZnodeStat]: ...
    def delete_async(self, path: str, version: int = ...) -> AsyncResult[bool]: ...
    def transaction(self) -> Transaction: ...
    def Lock(self, path: str, identifier: str) -> Any: ...
