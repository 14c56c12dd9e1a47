"""Configuration from a subtree, kept in memory and on disk. `library_core/config_cache.py` decides what to publish."""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, Generic, Protocol, Self, TypeVar

from znoded.client.follower import Follower, Round, wait_for
from znoded.client.subtree import Subtree
from znoded.library_core.config_cache import ConfigCache, ConfigOptions, Znodes, value_of

if TYPE_CHECKING:
    from znoded.client.client import Client

T = TypeVar("T")

log = logging.getLogger("znoded.client")


class Reader(Protocol):
    """Reads the znodes of a cache."""

    async def read(self, current: Round, /) -> tuple[Znodes, int]:
        """Return the znodes by their relative paths, and the revision up to which they have all changes."""


class CachedConfig(Generic[T]):
    """Caches the last valid value of a subtree. `Client.cached_config` makes one; `async with` starts and closes it."""

    def __init__(self, client: Client, options: ConfigOptions[T]) -> None:
        self.path = options.path
        self._client = client
        self._options = options
        self._updater: _Updater[T] | None = None

    @property
    def value(self) -> T:
        """The last good value, from memory. Raises ConfigUnavailable before `start`."""
        return value_of(self._updater.cache if self._updater else None, self.path)

    @property
    def is_current(self) -> bool:
        """Whether the value is believed up to date: the watch is open, and no change is unread or invalid."""
        return self._updater is not None and self._updater.follower.is_current

    @property
    def error(self) -> Exception | None:
        """The reason why the value cannot be refreshed, such as an outage or an error from `validate`; else None."""
        return self._updater.cache.error if self._updater else None

    async def start(self) -> Self:
        """Start following the subtree, and wait until there is a value from the cluster or else from the cache file.

        Raises ConfigUnavailable if there is neither after `timeout_s`, or at once if the cluster refuses the client.
        """
        if self._updater is None or self._updater.follower.is_closed:
            cache = ConfigCache(self._options, log)
            self._updater = _Updater(self._client, self._options, self._new_reader(cache), cache)
            self._updater.follower.start()
        updater = self._updater
        try:
            await updater.wait_for_value()
        except BaseException:
            updater.close()
            raise
        return self

    async def close(self) -> None:
        """Stop following the subtree. The last value remains readable."""
        if self._updater is not None:
            self._updater.close()

    async def __aenter__(self) -> Self:
        return await self.start()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _new_reader(self, _cache: ConfigCache[T]) -> Reader:
        return Subtree(self._client, self.path)


class _Updater(Generic[T]):
    """Keeps a CachedConfig's value up to date in the background, from one `start` until `close`."""

    def __init__(self, client: Client, options: ConfigOptions[T], reader: Reader, cache: ConfigCache[T]) -> None:
        self.cache = cache
        self._io = client.io
        self._has_file = options.file is not None
        self._reader = reader
        self._loaded, self._ready = client.io.signal(), client.io.signal()
        #: How long a start waits for the first read; None until the file is loaded.
        self._wait_s: float | None = None
        watch = partial(client.watch, prefix=options.path, timeout_s=0)
        self.follower = Follower(client.io, watch, self._refresh, self._fail, options.jitter_s)

    async def wait_for_value(self) -> None:
        """Load the file, and wait for the first read. Raises ConfigUnavailable if neither gives a value."""
        if self._wait_s is None:
            saved = await self._io.in_thread(self.cache.read_file) if self._has_file else None
            if self._wait_s is None:  # another start may have loaded it meanwhile
                self._wait_s = self.cache.load(saved)
                self._loaded.set()
        if self.cache.accepted is None:
            await wait_for(self._io, self._ready, self._wait_s)
            self.cache.fall_back()

    def close(self) -> None:
        self.follower.close()
        self._ready.set()

    async def _refresh(self, current: Round) -> None:
        await self._loaded.wait()
        cache = self.cache
        znodes, revision = await self._reader.read(current)
        valid = cache.validated(znodes)
        is_saved = not cache.needs_saving(znodes) or await self._io.in_thread(partial(cache.save, znodes))
        if not self.follower.is_closed:  # `validate` may have closed it
            cache.error = None
            cache.publish(valid, partial(self.follower.succeeded, revision, len(znodes), is_saved))
            self._ready.set()

    def _fail(self, error: Exception) -> None:
        self.cache.fail(error)
        if self.cache.is_start_decided:
            self._ready.set()
