"""Configuration from a subtree, kept in memory and on disk so that an application starts and runs through an outage."""

from __future__ import annotations

import _thread
import inspect
import logging
import math
import os
import random
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Any, Generic, Self, TypeVar, cast

from kazoo.exceptions import ConnectionLoss
from kazoo.protocol.paths import normpath

from znoded.common.forks import after_fork
from znoded.common.kazoo_types import KazooLike
from znoded.recipes import config_file
from znoded.recipes.connection import Connection, check_client, hosts_of, per_client
from znoded.recipes.errors import ConfigUnavailable
from znoded.recipes.retry import Retry
from znoded.recipes.subtree import Subtree
from znoded.recipes.watching import Watching

T = TypeVar("T")
Znodes = Mapping[str, bytes]

#: How long `start` waits for the cluster's value if a saved value is available as a fallback.
SAVED_TIMEOUT_S = 2.0
#: The delay before a failed refresh is retried. A timer is needed, since the cause may end without a watch event.
RETRY_S = 2.0
#: How long the client may be disconnected before `error` reports an outage. Longer than a failover.
OUTAGE_S = 5.0
#: How long a forked child waits before it reconnects, so that it can exec or apply gevent's patches first. Using the
#: value ends the wait.
AFTER_FORK_S = 2.0
_CLOSE_POLL_S = 0.1

log = logging.getLogger("znoded.recipes")


class CachedConfig(Generic[T]):
    """Caches the last valid value of the subtree at `path`. As a context manager it calls `start` and `close`.

    `client` is a KazooClient, which need not be connected yet, or "HOST:PORT,...". `validate` gets a mapping from
    relative paths to znode data. It returns the value, or raises to reject the data. By default the mapping itself is
    the value. `cache_file` stores the last accepted mapping. `on_change` is called with the first and each new value. A
    change is read after a random delay of up to `jitter_s`, so that many processes do not read at once.

    A forked process keeps following the subtree, on its own connection.
    """

    def __init__(
        self,
        client: Any,
        path: str,
        *,
        validate: Callable[[Znodes], T] | None = None,
        cache_file: str | os.PathLike[str] | None = None,
        on_change: Callable[[T], object] | None = None,
        jitter_s: float = 1.0,
        timeout_s: float = 10.0,
    ) -> None:
        check_client(client)
        if not path.startswith("/"):
            raise ValueError(f"path is {path!r}; it must start with /")
        for name, time_s in (("jitter_s", jitter_s), ("timeout_s", timeout_s)):
            if not 0 <= time_s < math.inf:
                raise ValueError(f"{name} is {time_s}; it must be a finite number of seconds, 0 or more")
        self.path: str = normpath(path)  # the form that Kazoo sends, so that the paths of watch events match
        self._client: KazooLike | str = client
        self._validate = validate
        self._file = None if cache_file is None else Path(cache_file).expanduser().absolute()
        self._on_change = on_change
        self._jitter_s = jitter_s
        self._timeout_s = timeout_s
        self._follower: _Follower[T] | None = None
        #: One mutex per process id, since a child may inherit a locked mutex. Empty until `start`, to allow pickling.
        self._mutexes: dict[int, threading.Lock] = {}

    @property
    def value(self) -> T:
        """The last good value, from memory. Raises ConfigUnavailable before `start`."""
        self._notice_fork()
        if self._follower is None or self._follower.accepted is None:
            raise ConfigUnavailable(f"no value of {self.path} yet: call start(), or use a with block")
        return self._follower.accepted[1]

    @property
    def is_current(self) -> bool:
        """Whether the value is believed up to date: the client is connected, and no change is unread or invalid."""
        self._notice_fork()
        return self._follower is not None and self._follower.is_current

    @property
    def error(self) -> Exception | None:
        """The reason why the value cannot be refreshed, such as an outage or an error from `validate`; else None."""
        self._notice_fork()
        return self._follower.error if self._follower else None

    def start(self) -> Self:
        """Start following the subtree, and block until there is a value from the cluster or else from the cache file.

        Raises ConfigUnavailable if there is neither after `timeout_s`.
        """
        with self._mutex():
            if self._follower is not None and not self._follower.is_closed:
                return self
            follower = self._new_follower()
            _started.add(self)
        try:
            follower.start(self._timeout_s, self._jitter_s)
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        """Stop following the subtree. The last value remains readable."""
        with self._mutex():
            _started.discard(self)
        if self._follower is not None:
            self._follower.close()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.close()

    def _new_follower(self) -> _Follower[T]:
        """Create the object that rereads the subtree in the background. After a fork it keeps the parent's value."""
        accepted = self._follower.accepted if self._follower and self in _started else None
        validate = self._validate or cast("Callable[[Znodes], T]", lambda znodes: znodes)
        connection = Connection(self._client, replace_inherited=True)
        self._follower = _Follower(connection, self.path, validate, self._file, self._on_change, accepted)
        return self._follower

    def _mutex(self) -> threading.Lock:
        return self._mutexes.setdefault(os.getpid(), threading.Lock())

    def _is_first_use_in_child(self) -> bool:
        if self not in _started or os.getpid() in self._mutexes:
            return False
        mutex = threading.Lock()
        return self._mutexes.setdefault(os.getpid(), mutex) is mutex

    def _notice_fork(self) -> None:
        if self._is_first_use_in_child():
            threading.Thread(target=self._follow_in_child, daemon=True).start()

    def _follow_after_delay(self) -> None:
        """In a forked child, resume watching the subtree after AFTER_FORK_S, unless an access has resumed it sooner.

        The work stays on the calling thread. If gevent monkey-patches the process in the meantime, Kazoo's greenlets
        belong to that thread and would stop if it exited.
        """
        time.sleep(AFTER_FORK_S)
        if self._is_first_use_in_child():
            self._follow_in_child()

    def _follow_in_child(self) -> None:
        with self._mutex():
            if self not in _started or self._follower is None or not self._follower.is_closed:
                return
            try:
                follower = self._new_follower()
            except Exception as error:
                log.warning("%s: cannot follow it after the fork: %r", self.path, error)
                self._follower.error = error
                return
        follower.follow(self._jitter_s)


_started: set[CachedConfig[Any]] = set()


def _follow_all_in_child() -> None:
    frame = inspect.currentframe()
    if frame and frame.f_back and frame.f_back.f_globals.get("__name__") == "subprocess":
        return  # forked to run a preexec_fn, which may require a single thread, as unshare(2) does
    for config in list(_started):
        config._mutexes.clear()  # this process may have the id of an ancestor that has exited
        _thread.start_new_thread(config._follow_after_delay, ())  # Thread.start would wait, and let other greenlets run


after_fork(_follow_all_in_child)


class _Follower(Generic[T]):
    """Keeps a CachedConfig's value up to date on a background thread, from one `start` until `close`."""

    def __init__(
        self,
        connection: Connection,
        path: str,
        validate: Callable[[Znodes], T],
        file: Path | None,
        on_change: Callable[[T], object] | None,
        accepted: tuple[Znodes, T] | None,
    ) -> None:
        self.accepted = accepted
        self.error: Exception | None = None
        self._cluster = connection
        self._client = client = connection.client
        self._path = path
        self._full_path = (client.chroot + path).rstrip("/") or "/"
        self._validate = validate
        self._file = file
        self._on_change = on_change
        self._watching = per_client(client, Watching)
        self._subtree = Subtree(client, path, self._watching.on_event, self._result)
        self._saved = accepted[0] if accepted else None
        self._is_read = False
        self._has_watches = False
        self._mutex = client.handler.rlock_object()
        self._changed, self._closed, self._has_read, self._has_value = (client.handler.event_object() for _ in range(4))

    @property
    def is_closed(self) -> bool:
        return self._cluster.origin.is_inherited or bool(self._closed.is_set())

    @property
    def is_current(self) -> bool:
        return not self._changed.is_set() and self._is_read and self._client.connected and not self.is_closed

    def start(self, timeout_s: float, jitter_s: float) -> None:
        saved = self.accepted or self._load()
        self._client.handler.spawn(self.follow, jitter_s)
        if saved is not None:
            self._has_read.wait(min(timeout_s, SAVED_TIMEOUT_S))
            with self._mutex:
                if self.accepted is None:
                    log.warning("%s: starting with the value saved in %s: %s", self._path, self._file, self._cause())
                    self._publish(*saved)
        elif not self._has_value.wait(timeout_s) and self.accepted is None:
            message = f"no value of {self._path} within {timeout_s:g} s, and none is saved: {self._cause()}"
            raise ConfigUnavailable(message) from self.error

    def close(self) -> None:
        if self._cluster.origin.is_inherited:
            return
        with self._mutex:  # after this, nothing is saved and `on_change` is not called
            self._closed.set()
        self._changed.set()
        self._cluster.close()

    def _cause(self) -> str:
        return repr(self.error) if self.error else "no answer from the cluster"

    def _load(self) -> tuple[Znodes, T] | None:
        if self._file is None:
            return None
        try:
            znodes = MappingProxyType(config_file.load(self._file, self._full_path))
            value = self._validate(znodes)
        except Exception as error:
            if os.path.exists(self._file):
                log.warning("%s: ignoring %s: %r", self._path, self._file, error)
            return None
        self._saved = znodes
        return znodes, value

    def follow(self, jitter_s: float) -> None:
        """Refresh the value after each change of the subtree and each reconnect, until `close` is called."""
        self._client.add_listener(self._connection_changed)
        retry = Retry()
        try:
            with self._watching.listening(self._on_event):
                while not self.is_closed:
                    self._is_read = False
                    self._changed.clear()
                    if not self._client.connected:
                        self._wait_for_connection()
                    else:
                        is_done = self._refresh()
                        if not self.is_closed:
                            self._changed.wait(None if is_done else RETRY_S)
                        if self._is_read:
                            retry.reset()
                        else:  # the failure itself may end that wait, as a lost connection does
                            self._closed.wait(retry.pause_s())
                    if self._has_read.is_set() or self._has_value.is_set():  # skip the jitter only while `start` waits
                        self._closed.wait(random.uniform(0, jitter_s))
        finally:
            self._is_read = False
            self._client.remove_listener(self._connection_changed)

    def _wait_for_connection(self) -> None:
        """Wait until the client is connected. After OUTAGE_S, set `error` to ConfigUnavailable and keep waiting."""
        reason = f"no answer from the cluster at {hosts_of(self._client)}"
        if self._cluster.is_own:
            # A server that lost its data rejects clients that have seen a later zxid. Resetting the zxid cannot cause
            # a stale read, since each read begins with a sync.
            self._client.last_zxid = 0
        else:
            reason += "; if the servers are up but were emptied or restored, call restart() of the KazooClient"
        if not self.is_closed and not self._changed.wait(OUTAGE_S):
            self._fail(ConfigUnavailable(reason))
            self._changed.wait()

    def _fail(self, error: Exception) -> None:
        if repr(error) != repr(self.error) and not self.is_closed:
            log.warning("%s: keeping the last good value: %r", self._path, error)
        self.error = error

    def _refresh(self) -> bool:
        """Read and validate the subtree, write the cache file, and update the value. Return False to be retried."""
        if not self._has_watches:
            self._has_watches = True
            self._subtree.forget()
        try:
            znodes = MappingProxyType(self._subtree.read())
            known = self.accepted
            value = known[1] if known and known[0] == znodes else self._validate(znodes)
        except Exception as error:
            self._fail(error)
            self._has_read.set()
            return False
        with self._mutex:
            if self.is_closed:
                return True
            is_saved = self._save(znodes)
            self.error = None
            self._publish(znodes, value, is_read=True)
        self._has_read.set()
        return is_saved

    def _save(self, znodes: Znodes) -> bool:
        if self._file is None or znodes == self._saved:
            return True
        try:
            config_file.save(self._file, self._full_path, znodes)
        except OSError as error:
            if self.accepted is None or self.accepted[0] != znodes:
                log.warning("%s: cannot save the value in %s: %s", self._path, self._file, error)
            return False
        self._saved = znodes
        return True

    def _publish(self, znodes: Znodes, value: T, is_read: bool = False) -> None:
        is_new = self.accepted is None or self.accepted[0] != znodes
        if is_new:
            self.accepted = znodes, value
        self._is_read = is_read
        if is_new and self._on_change is not None:
            try:
                self._on_change(value)
            except Exception:
                log.exception("on_change failed for %s", self._path)
        self._has_value.set()

    def _result(self, request: Any) -> Any:
        """Wait for a Kazoo async result. Raise ConnectionLoss when disconnected or closed: Kazoo may wait forever."""
        while not request.ready():
            if self.is_closed or not self._client.connected:
                raise ConnectionLoss
            request.wait(_CLOSE_POLL_S)
        return request.get()

    def _on_event(self, event: Any) -> None:
        """Trigger a refresh if the watch event is for this subtree. Kazoo calls this for other recipes' watches too."""
        if event.path is not None and self._subtree.note_event(event.path):
            self._changed.set()

    def _connection_changed(self, _state: Any) -> None:
        self._has_watches = False
        self._changed.set()
