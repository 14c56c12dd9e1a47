"""Configuration from a subtree, kept in memory and on disk. `znoded.common.config_cache` decides what is published."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator
from functools import partial
from typing import TYPE_CHECKING, Generic, Self, TypeVar

from znoded.client.errors import ApiError
from znoded.client.follower import Follower, wait_for
from znoded.client.values import Children, Events, decoded
from znoded.common.config_cache import ConfigCache, ConfigOptions, ConfigUnavailable, Znodes, check_size, value_of

if TYPE_CHECKING:
    from znoded.client.client import Client

T = TypeVar("T")

log = logging.getLogger("znoded.client")


class CachedConfig(Generic[T]):
    """Caches the last valid value of a subtree. `Client.cached_config` makes one; `async with` starts and closes it."""

    def __init__(self, client: Client, options: ConfigOptions[T]) -> None:
        self.path = options.path
        self._client = client
        self._options = options
        self._cache = ConfigCache(options, log)
        self._ready = client.io.signal()
        watch = partial(client.watch, prefix=self.path, timeout_s=0)
        self._follower = Follower(client.io, watch, self._refresh, self._fail, options.jitter_s)

    @property
    def value(self) -> T:
        """The last good value, from memory. Raises ConfigUnavailable before `start`."""
        return value_of(self._cache, self.path)

    @property
    def is_current(self) -> bool:
        """Whether the value is believed up to date: the watch is open, and no change is unread or invalid."""
        return self._follower.is_connected and not self._follower.is_stale

    @property
    def error(self) -> Exception | None:
        """The reason why the value cannot be refreshed, such as an outage or an error from `validate`; else None."""
        return self._cache.error

    async def start(self) -> Self:
        """Start following the subtree, and wait until there is a value from the cluster or else from the cache file.

        Raises ConfigUnavailable if there is neither after `timeout_s`.
        """
        if self._follower.is_closed:
            self._cache, self._ready = ConfigCache(self._options, log), self._client.io.signal()
            self._follower.start()
        try:
            if self._cache.accepted is None:
                saved = await self._client.io.in_thread(self._cache.read_file) if self._options.file else None
                await wait_for(self._client.io, self._ready, self._cache.load(saved))
                self._cache.fall_back()
        except BaseException:
            await self.close()
            raise
        return self

    async def close(self) -> None:
        """Stop following the subtree. The last value remains readable."""
        self._follower.close()
        self._ready.set()

    async def __aenter__(self) -> Self:
        return await self.start()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _refresh(self, changes: Events | None) -> int | None:
        cache = self._cache
        znodes, revision = await self._read(changes)
        valid = cache.validated(znodes)
        is_saved = not cache.needs_saving(znodes) or await self._client.io.in_thread(partial(cache.save, znodes))
        cache.error, self._follower.is_stale = None, False
        cache.publish(valid)
        self._ready.set()
        return revision if is_saved else None

    def _fail(self, error: Exception) -> None:
        self._cache.fail(error)
        if self._cache.can_start:
            self._ready.set()

    async def _read(self, _changes: Events | None) -> tuple[Znodes, int]:
        """Return the subtree at one revision, and that revision. The root is included only if it has data.

        Neither the changes nor a range would do: both leave out an unreadable key, and so part of a transaction.
        """
        try:
            first = await self._client.call("get", {"key": self.path})
        except ApiError as error:
            if error.code == "no_such_key":
                raise ConfigUnavailable(f"{self.path} does not exist") from None
            raise
        root, revision, cut = decoded(first["item"]["value"]), first["revision"], len(self.path.rstrip("/")) + 1
        values, parents, size_bytes = {}, [self.path], len(root)
        while parents:
            async for page in pages(self._client, parents.pop(), revision):
                for child in page.children:
                    if child.item is None:
                        raise ConfigUnavailable(f"the ACL of {child.key} does not let this client read it")
                    values[child.key[cut:]] = child.item.value
                    size_bytes += len(child.item.value)
                    if child.child_count:
                        parents.append(child.key)
                check_size(self.path, len(values) + 1, size_bytes)
        return dict(sorted((values | {"": root} if root else values).items())), revision


async def pages(client: Client, key: str, revision: int | None = None) -> AsyncIterator[Children]:
    """Yield all children of `key` in pages of one revision."""
    page = await client.children(key, limit=1000, revision=revision)
    yield page
    while page.more:
        page = await client.children(key, limit=1000, after=page.children[-1].key, revision=page.revision)
        yield page
