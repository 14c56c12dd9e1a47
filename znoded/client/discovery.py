"""Keeps the list of a service's instances. `znoded.common.instances` describes the keys."""

from __future__ import annotations

from znoded.client.cached_config import CachedConfig, pages
from znoded.client.errors import ApiError
from znoded.client.values import Events
from znoded.common.config_cache import Znodes, check_size
from znoded.common.instances import Instance

#: A change causes a new listing if the last is older. That corrects what an ACL has hidden from the watch.
MAX_LISTING_AGE_S = 60.0


class Discovery(CachedConfig[tuple[Instance, ...]]):
    """Caches the instances of a service, also while the cluster is down. `Client.discover` makes one."""

    _listed_s = 0.0

    @property
    def instances(self) -> tuple[Instance, ...]:
        """The last known instances, sorted by id. Raises ConfigUnavailable before `start`."""
        return self.value

    async def _read(self, changes: Events | None) -> tuple[Znodes, int]:
        """Return the values of the service's readable children: the known ones with the changes, or else a listing."""
        now_s = self._client.io.now_s()
        if changes is None or self._cache.accepted is None or now_s > self._listed_s + MAX_LISTING_AGE_S:
            self._listed_s = now_s
            return await self._list()
        values = dict(self._cache.accepted[0])
        for event in changes.events:
            parent, _, name = event.key.rpartition("/")
            if (parent or "/") == self.path:
                values.pop(name, None)
                if event.event != "deleted":
                    values[name] = event.value or b""
        check_size(self.path, len(values), sum(map(len, values.values())))
        return values, changes.revision

    async def _list(self) -> tuple[Znodes, int]:
        values: dict[str, bytes] = {}
        try:
            async for page in pages(self._client, self.path):
                values |= {child.name: child.item.value for child in page.children if child.item}
                check_size(self.path, page.child_count, sum(map(len, values.values())))
        except ApiError as error:
            if error.code != "no_such_key":
                raise
            return {}, error.details["revision"]
        return values, page.revision
