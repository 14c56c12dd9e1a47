"""Keeps the list of a service's instances. `znoded.library_core.instances` describes the keys."""

from __future__ import annotations

from typing import TYPE_CHECKING

from znoded.client.cached_config import CachedConfig, Reader
from znoded.client.errors import ApiError
from znoded.client.follower import Change, Round
from znoded.client.subtree import pages
from znoded.library_core.config_cache import ConfigCache, Znodes, check_size
from znoded.library_core.instances import Instance
from znoded.library_core.service_listing import ServiceListing

if TYPE_CHECKING:
    from znoded.client.client import Client

#: If a verification finds more changed values, it lists all values instead of getting each.
MAX_GETS = 16


class Discovery(CachedConfig[tuple[Instance, ...]]):
    """Caches the instances of a service, also while the cluster is down. `Client.discover` makes one."""

    @property
    def instances(self) -> tuple[Instance, ...]:
        """The last known instances, sorted by id. Raises ConfigUnavailable before `start`."""
        return self.value

    def _new_reader(self, cache: ConfigCache[tuple[Instance, ...]]) -> Reader:
        return _Children(self._client, self.path, ServiceListing(self.path, cache))


class _Children:
    """Reads the values of a key's children once, and then applies the events of the watch."""

    def __init__(self, client: Client, root: str, service: ServiceListing) -> None:
        self._client = client
        self._root = root
        self._service = service
        #: By name. The value is None if the ACL hides it.
        self._children: dict[str, Change] = {}
        self._exists = False
        self._revision = 0

    async def read(self, current: Round) -> tuple[Znodes, int]:
        if current.is_reconnected:
            self._children, self._revision = {}, 0
            self._service.interrupt()
        self._apply(current.changes)
        if current.verifies:
            await self._list(keys_only=bool(self._children))
        listing = {name: child.value for name, child in self._children.items()} if self._exists else None
        if self._service.needs_parent(listing):
            self._service.note_parent(listing, await self._parent_created())
        return self._service.znodes(listing, self._client.io.now_s()), self._revision

    def _apply(self, changes: dict[str, Change]) -> None:
        newer = {key: change for key, change in changes.items() if change.revision > self._revision}
        for key, change in newer.items():
            self._revision = max(self._revision, change.revision)
            parent, _, name = key.rpartition("/")
            if key == self._root:
                self._exists = change.value is not None
                self._children = self._children if self._exists else {}
            elif (parent or "/") == self._root:
                self._children.pop(name, None)
                if change.value is not None:
                    self._children[name], self._exists = change, True

    async def _list(self, keys_only: bool) -> None:
        """Replace the copy by a listing. With `keys_only`, fetch only the values that the copy lacks."""
        children: dict[str, Change] = {}
        lacking: list[tuple[str, str]] = []
        try:
            async for page in pages(self._client, self._root, None, keys_only=keys_only):
                for child in page.children:
                    item, known = child.item, self._children.get(child.name)
                    if item is None:
                        children[child.name] = Change(0, None)
                    elif not keys_only:
                        children[child.name] = Change(item.mod_revision, item.value)
                    elif known and known.revision == item.mod_revision:
                        children[child.name] = known
                    else:
                        lacking.append((child.name, child.key))
                check_size(self._root, page.child_count, sum(len(each.value or b"") for each in children.values()))
        except ApiError as error:
            if error.code != "no_such_key":
                raise
            self._replace({}, False, error.details["revision"])
            return
        if len(lacking) > MAX_GETS:
            await self._list(keys_only=False)
            return
        for name, key in lacking:
            if item := await self._client.get(key, revision=page.revision):
                children[name] = Change(item.mod_revision, item.value)
        self._replace(children, True, page.revision)

    def _replace(self, children: dict[str, Change], exists: bool, revision: int) -> None:
        if revision < self._revision:  # another tree, before the watch has noticed its dead connection
            self._service.interrupt()
        self._children, self._exists, self._revision = children, exists, revision

    async def _parent_created(self) -> tuple[int, int] | None:
        try:
            item = await self._client.get(self._service.parent)
        except ApiError as error:
            if error.code in ("no_auth", "cross_cell"):
                return None
            raise
        return (item.create_revision, item.create_time_ms) if item else None
