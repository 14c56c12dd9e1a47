"""Keeps the list of a service's instances. `znoded.common.instances` describes the keys."""

from __future__ import annotations

from znoded.client.cached_config import CachedConfig, pages
from znoded.client.errors import ApiError
from znoded.client.values import Events
from znoded.common.config_cache import Znodes, check_size
from znoded.common.instances import Instance


class Discovery(CachedConfig[tuple[Instance, ...]]):
    """Caches the instances of a service, also while the cluster is down. `Client.discover` makes one."""

    @property
    def instances(self) -> tuple[Instance, ...]:
        """The last known instances, sorted by id. Raises ConfigUnavailable before `start`."""
        return self.value

    async def _read(self, changes: Events | None) -> tuple[Znodes, int]:
        """Return the values of the service's readable children. They are listed only if the changes are unknown."""
        if changes is None or self._cache.accepted is None:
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
