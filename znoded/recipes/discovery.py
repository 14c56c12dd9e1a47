"""Keeps the list of a service's instances. `znoded.library_core.instances` describes the znodes."""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from kazoo.exceptions import NoAuthError, NoNodeError

from znoded.library_core.config_cache import ConfigCache, check_size
from znoded.library_core.instances import Instance, InstanceParser
from znoded.library_core.service_listing import ServiceListing
from znoded.recipes.cached_config import CachedConfig, Reader
from znoded.recipes.follower import Follower
from znoded.recipes.stat_check import Seen, StatCheck
from znoded.recipes.subtree import WINDOW

log = logging.getLogger("znoded.recipes")


class Discovery(CachedConfig[tuple[Instance, ...]]):
    """Caches the instances of the service at `path`, also while the cluster is down. It works as a CachedConfig does.

    `on_change` gets the new `instances`. A service whose znode does not exist has none, unless the server may have been
    emptied.
    """

    def __init__(
        self,
        client: Any,
        path: str,
        *,
        cache_file: str | os.PathLike[str] | None = None,
        on_change: Callable[[tuple[Instance, ...]], object] | None = None,
        timeout_s: float = 10.0,
    ) -> None:
        parse = InstanceParser(path, log)
        super().__init__(
            client, path, validate=parse, cache_file=cache_file, on_change=on_change, jitter_s=0, timeout_s=timeout_s
        )

    @property
    def instances(self) -> tuple[Instance, ...]:
        """The last known instances, sorted by id. Raises ConfigUnavailable before `start`."""
        return self.value

    def _new_reader(self, follower: Follower, cache: ConfigCache[tuple[Instance, ...]]) -> Reader:
        return _Children(follower, self.path, ServiceListing(self.path, cache))


class _Children:
    """Reads and watches the values of a znode's children.

    Unlike a Subtree it needs no moment without a change, which a large service may never have.
    """

    def __init__(self, follower: Follower, root: str, service: ServiceListing) -> None:
        self._follower = follower
        self._root = root
        self._service = service
        self._prefix = f"{root.rstrip('/')}/"
        self._check = StatCheck(follower.client, follower.result)
        #: The watched names of the children; None if they must be listed.
        self._names: list[str] | None = None
        #: By name, the value that was watched and how it was seen, or None if the ACL hides it.
        self._children: dict[str, tuple[bytes, Seen] | None] = {}
        self._notified: set[str] = set()

    def note_event(self, path: str) -> bool:
        if concerns := path == self._root or path.startswith(self._prefix):
            self._notified.add(path)
        return concerns

    def forget(self) -> None:
        self._children = {}
        self._check.forget_server()
        self._service.interrupt()
        self._follower.client.sync_async(self._root)

    def read(self, verifies: bool) -> dict[str, bytes]:
        while self._notified:
            self._drop(self._notified.pop())
        if verifies:
            self._drop_unproven()
        if self._names is None:
            self._names = self._follower.listing(self._root)
        self._children = {name: self._children[name] for name in self._names or () if name in self._children}
        listing = None
        if self._names is not None:
            self._fetch(self._names)
            listing = {name: child and child[0] for name, child in self._children.items()}
        if self._service.needs_parent(listing):
            self._service.note_parent(listing, self._parent_created())
        return self._service.znodes(listing, time.monotonic())

    def _drop(self, path: str) -> None:
        if path == self._root:
            self._names = None
        else:
            self._children.pop(path.removeprefix(self._prefix), None)

    def _drop_unproven(self) -> None:
        """Drop the names, the hidden children and those with another Stat. Reading them again sets their watches."""
        seen = [child[1] for child in self._children.values() if child]
        self._children = {name: child for name, child in self._children.items() if child}
        for path in (self._root, *self._check.changed(seen)):
            self._drop(path)

    def _fetch(self, names: list[str]) -> None:
        follower, children = self._follower, self._children
        missing = [name for name in names if name not in children]
        size_bytes = sum(len(child[0]) for child in children.values() if child)
        for first in range(0, len(missing), WINDOW):
            check_size(self._root, len(names), size_bytes)
            batch = missing[first : first + WINDOW]
            requests = [follower.client.get_async(self._prefix + name, follower.watch) for name in batch]
            for name, request in zip(batch, requests, strict=True):
                try:
                    value, stat = follower.result(request)
                except NoAuthError:  # one instance must not hide the others
                    children[name] = None
                except NoNodeError:
                    self._names = None
                else:
                    children[name] = value or b"", self._check.note(self._prefix + name, stat)
                    size_bytes += len(value or b"")

    def _parent_created(self) -> tuple[int, int] | None:
        with suppress(NoAuthError):
            if stat := self._follower.result(self._follower.client.exists_async(self._service.parent)):
                return stat.czxid, stat.ctime
        return None
