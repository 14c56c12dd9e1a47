"""Reads a consistent snapshot of a subtree, using only ordinary requests and one-time watches.

Watch events say which znodes to fetch again, but their absence proves nothing. A server sends no event for a znode
while its ACL denies the client, and none for the change of the ACL. Kazoo also delivers events on another thread than
replies, at any later time. So the proof is a check of all Stats after the last fetch.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from kazoo.exceptions import NoNodeError

from znoded.common.kazoo_types import KazooLike
from znoded.library_core.config_cache import check_size
from znoded.library_core.following import ConfigUnavailable
from znoded.recipes.follower import naming_denial, require_chroot
from znoded.recipes.stat_check import Seen, StatCheck

#: How many times a read fetches the changed znodes before it gives up on a subtree that keeps changing.
MAX_ROUNDS = 20
#: Reads of values in flight at once, which bounds what is fetched beyond the size limit.
WINDOW = 64


class _Znode(NamedTuple):
    data: bytes
    seen: Seen
    #: Their full paths.
    children: list[str]


class Subtree:
    """Reads a consistent snapshot of a subtree, caches it, and sets a watch on each of its znodes."""

    def __init__(
        self, client: KazooLike, root: str, watch: Callable[[Any], None], result: Callable[[Any], Any]
    ) -> None:
        self._client = client
        self._root = root
        self._watch = watch
        self._result = result
        self._prefix = f"{root.rstrip('/')}/"
        self._check = StatCheck(client, result)
        #: Keyed by path. Each znode had its data and child watches set at the cached Stat.
        self._znodes: dict[str, _Znode] = {}
        self._notified: set[str] = set()
        self._has_failed = False

    def note_event(self, path: str) -> bool:
        """Make the next read fetch the znode of a watch event. Return whether it is in the subtree. Thread-safe."""
        if path in self._znodes:
            self._notified.add(path)
        return f"{path}/".startswith(self._prefix)

    def forget(self) -> None:
        """Clear the cache, so that the next read sets all watches again. Call this after a reconnect."""
        self._znodes = {}
        self._check.forget_server()

    def read(self, _verifies: bool = True) -> dict[str, bytes]:
        """Return the data of each znode by its relative path. The root is included only if it has data.

        Re-reads until no Stat has changed, so the result never shows part of a transaction. Each read verifies.
        Raises ConfigUnavailable or KazooException.
        """
        self._result(self._client.sync_async(self._root))
        if self._has_failed and not self._notified:  # the cause may have changed without an event
            self._drop_changed()
        self._has_failed = True
        for _ in range(MAX_ROUNDS):
            while self._notified:
                self._znodes.pop(self._notified.pop(), None)
            with naming_denial(self._root):
                exists = self._result(self._client.exists_async(self._root, self._watch))
            if not exists:
                require_chroot(self._client, self._result)
                raise ConfigUnavailable(f"{self._root} does not exist")
            try:
                self._znodes = self._walk()
            except NoNodeError:
                self._drop_changed()
                continue
            if not self._drop_changed():
                self._has_failed = False
                return self._values()
        raise ConfigUnavailable(f"{self._root} changed during each of {MAX_ROUNDS} reads")

    def _values(self) -> dict[str, bytes]:
        znodes, cut = self._znodes, len(self._prefix)
        values = {path[cut:]: znodes[path].data for path in sorted(znodes)}
        if not values[""]:
            del values[""]
        return values

    def _drop_changed(self) -> bool:
        """Evict the cached znodes whose Stat has changed on the server. Return whether there were any."""
        changed = self._check.changed([znode.seen for znode in self._znodes.values()])
        for path in changed:
            del self._znodes[path]
        return bool(changed)

    def _walk(self) -> dict[str, _Znode]:
        """Return all znodes that are reachable from the root, fetching those that are not cached."""
        paths, size_bytes, done = [self._root], 0, 0
        reached: dict[str, _Znode] = {}
        while batch := paths[done : done + WINDOW]:
            done += len(batch)
            self._fetch([path for path in batch if path not in self._znodes])
            for path in batch:
                reached[path] = znode = self._znodes[path]
                size_bytes += len(znode.data)
                paths += znode.children
            check_size(self._root, len(paths), size_bytes)
        return reached

    def _fetch(self, paths: list[str]) -> None:
        client, watch = self._client, self._watch
        requests = [(client.get_async(path, watch), client.get_children_async(path, watch)) for path in paths]
        for path, (value, names) in zip(paths, requests, strict=True):
            with naming_denial(path):
                data, stat = self._result(value)
                children = [f"{path.rstrip('/')}/{name}" for name in sorted(self._result(names))]
            self._znodes[path] = _Znode(data or b"", self._check.note(path, stat), children)
