"""Keeps the list of a service's instances. `znoded.common.instances` describes the znodes."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from kazoo.exceptions import NoAuthError, NoNodeError

from znoded.common.config_cache import check_size
from znoded.common.instances import Instance, InstanceParser
from znoded.recipes.cached_config import CachedConfig, Reader
from znoded.recipes.follower import Follower
from znoded.recipes.subtree import WINDOW

log = logging.getLogger("znoded.recipes")


class Discovery(CachedConfig[tuple[Instance, ...]]):
    """Caches the instances of the service at `path`, also while the cluster is down. It works as a CachedConfig does.

    `on_change` gets the new `instances`. A service whose znode does not exist has none.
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

    def _new_reader(self, follower: Follower) -> Reader:
        return _Children(follower, self.path)


class _Children:
    """Reads and watches the values of a znode's children.

    Unlike a Subtree it needs no moment without a change, which a large service may never have.
    """

    def __init__(self, follower: Follower, root: str) -> None:
        self._follower = follower
        self._root = root
        self._prefix = f"{root.rstrip('/')}/"
        self._values: dict[str, bytes] = {}
        self._notified: set[str] = set()

    def note_event(self, path: str) -> bool:
        if is_child := path.startswith(self._prefix):
            self._notified.add(path.removeprefix(self._prefix))
        return is_child or path == self._root

    def forget(self) -> None:
        self._values = {}
        self._follower.client.sync_async(self._root)

    def read(self) -> dict[str, bytes]:
        follower = self._follower
        while self._notified:
            self._values.pop(self._notified.pop(), None)
        names = follower.children(self._root)
        self._values = values = {name: self._values[name] for name in names if name in self._values}
        missing, size_bytes = [name for name in names if name not in values], sum(map(len, values.values()))
        for first in range(0, len(missing), WINDOW):
            check_size(self._root, len(names), size_bytes)
            batch = missing[first : first + WINDOW]
            requests = [follower.client.get_async(self._prefix + name, follower.watch) for name in batch]
            for name, request in zip(batch, requests, strict=True):
                with suppress(NoNodeError, NoAuthError):  # one instance must not hide the others
                    values[name] = follower.result(request)[0] or b""
                    size_bytes += len(values[name])
        check_size(self._root, len(names), size_bytes)
        return dict(values)
