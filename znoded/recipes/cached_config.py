"""Configuration from a subtree, kept in memory and on disk so that an application starts and runs through an outage."""

from __future__ import annotations

import _thread
import inspect
import logging
import os
import random
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from typing import Any, Generic, Protocol, Self, TypeVar

from znoded.library_core.config_cache import ConfigCache, ConfigOptions, Znodes, value_of
from znoded.library_core.forks import after_fork
from znoded.recipes.connection import Connection, check_client
from znoded.recipes.follower import Follower, Round
from znoded.recipes.subtree import Subtree

T = TypeVar("T")

#: How long a forked child waits before it reconnects, so that it can exec or apply gevent's patches first. Using the
#: value ends the wait.
AFTER_FORK_S = 2.0

log = logging.getLogger("znoded.recipes")


class Reader(Protocol):
    """Reads and watches the znodes of a cache. `Subtree` describes the methods."""

    def note_event(self, path: str) -> bool: ...
    def forget(self) -> None: ...
    def read(self, verifies: bool, /) -> Znodes: ...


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
        self._options = ConfigOptions(path, validate, cache_file, on_change, jitter_s, timeout_s)
        self.path: str = self._options.path
        self._client = check_client(client)
        self._updater: _Updater[T] | None = None
        #: One mutex per process id, since a child may inherit a locked mutex. Empty until `start`, to allow pickling.
        self._mutexes: dict[int, threading.Lock] = {}

    @property
    def value(self) -> T:
        """The last good value, from memory. Raises ConfigUnavailable before `start`."""
        self._notice_fork()
        return value_of(self._updater.cache if self._updater else None, self.path)

    @property
    def is_current(self) -> bool:
        """Whether the value is believed up to date: the client is connected, and no change is unread or invalid."""
        self._notice_fork()
        return self._updater is not None and self._updater.follower.is_current

    @property
    def error(self) -> Exception | None:
        """The reason why the value cannot be refreshed, such as an outage or an error from `validate`; else None."""
        self._notice_fork()
        return self._updater.cache.error if self._updater else None

    def start(self) -> Self:
        """Start following the subtree, and block until there is a value from the cluster or else from the cache file.

        Raises ConfigUnavailable if there is neither after `timeout_s`, or at once if the cluster refuses the client.
        """
        with self._mutex():
            if self._updater is not None and not self._updater.follower.is_closed:
                return self
            updater = self._new_updater()
            _started.add(self)
        try:
            updater.start()
        except BaseException:
            self._close(Follower.abort)
            raise
        return self

    def close(self) -> None:
        """Stop following the subtree. The last value remains readable."""
        self._close(Follower.close)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.close()

    def _close(self, close_follower: Callable[[Follower], None]) -> None:
        with self._mutex():
            _started.discard(self)
        if self._updater is not None and not self._updater.follower.connection.origin.is_inherited:
            self._updater.stop()
            close_follower(self._updater.follower)

    def _new_reader(self, follower: Follower, _cache: ConfigCache[T]) -> Reader:
        return Subtree(follower.client, self.path, follower.watch, follower.result)

    def _new_updater(self) -> _Updater[T]:
        """Create the object that rereads the subtree in the background. After a fork it keeps the parent's value."""
        inherited = self._updater.cache if self._updater and self in _started else None
        follower = Follower(Connection(self._client, replace_inherited=True))
        cache = ConfigCache(self._options, log, follower.client.chroot, inherited)
        self._updater = _Updater(follower, self._new_reader(follower, cache), cache, self._options.jitter_s)
        return self._updater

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
            if self not in _started or self._updater is None or not self._updater.follower.is_closed:
                return
            try:
                updater = self._new_updater()
            except Exception as error:
                log.warning("%s: cannot follow it after the fork: %r", self.path, error)
                self._updater.cache.error = error
                return
        updater.follow()


_started: set[CachedConfig[Any]] = set()


def _follow_all_in_child() -> None:
    frame = inspect.currentframe()
    if frame and frame.f_back and frame.f_back.f_globals.get("__name__") == "subprocess":
        return  # forked to run a preexec_fn, which may require a single thread, as unshare(2) does
    for config in list(_started):
        config._mutexes.clear()  # this process may have the id of an ancestor that has exited
        _thread.start_new_thread(config._follow_after_delay, ())  # Thread.start would wait, and let other greenlets run


after_fork(_follow_all_in_child)


class _Updater(Generic[T]):
    """Keeps a CachedConfig's value up to date on a background thread, from one `start` until `close`."""

    def __init__(self, follower: Follower, reader: Reader, cache: ConfigCache[T], jitter_s: float) -> None:
        self.follower = follower
        self.cache = cache
        self._reader = reader
        self._jitter_s = jitter_s
        self._has_read = False
        self._mutex = follower.client.handler.rlock_object()
        self._ready = follower.client.handler.event_object()

    def start(self) -> None:
        wait_s = self.cache.load(self.cache.read_file())
        self.follower.client.handler.spawn(self.follow)
        self._ready.wait(wait_s)
        if self.cache.accepted is None:
            with self._mutex:
                self.cache.fall_back()
        self._ready.set()

    def stop(self) -> None:
        with self._mutex:  # after this, nothing is saved and `on_change` is not called
            self.follower.stop()
        self._ready.set()

    def follow(self) -> None:
        """Refresh the value after each change of the subtree and each reconnect, until `close` is called."""
        for each in self.follower.rounds(self._reader.note_event, self._fail, self._delay_s):
            self._refresh(each)
            self._has_read = True

    def _delay_s(self) -> float:
        """Return the jitter, which is skipped only while `start` waits for the first read."""
        return random.uniform(0, self._jitter_s) if self._has_read or self._ready.is_set() else 0

    def _fail(self, error: Exception) -> None:
        if not self.follower.is_closed:
            self.cache.fail(error)
            if self.cache.is_start_decided:
                self._ready.set()

    def _refresh(self, current: Round) -> None:
        """Read and validate the subtree, write the cache file, and update the value."""
        try:
            if current.is_reconnected:
                self._reader.forget()
            valid = self.cache.validated(self._reader.read(current.verifies))
        except Exception as error:
            self.follower.failed(error)
            self._fail(error)
            return
        except SystemExit as stop:
            self._fail(ValueError(f"validate called sys.exit({stop.code!r})"))
            return
        with self._mutex:
            if not self.follower.is_closed:
                is_saved = self.cache.save(valid[0])
                self.cache.error = None
                try:
                    self.cache.publish(valid, partial(self.follower.succeeded, len(valid[0]), is_saved))
                except SystemExit as stop:
                    log.exception("on_change called sys.exit(), which cannot end a program from a thread")
                    self.follower.client.handler.spawn(sys.exit, stop.code)  # a bare greenlet ends the program
        self._ready.set()
