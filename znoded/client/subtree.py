"""Reads a subtree at one revision, and fetches only the values that have changed.

The events of a watch are no proof, since they leave out an unreadable key, and so part of a transaction. The proof is a
range without values. That leaves out an unreadable key too, which only its parent's count of children then shows.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING

from znoded.client.errors import ApiError
from znoded.client.follower import Change, Round
from znoded.client.values import Children, Item, decoded
from znoded.library_core.config_cache import Znodes, check_size
from znoded.library_core.following import ConfigUnavailable, Refused, denied

if TYPE_CHECKING:
    from znoded.client.client import Client

PAGE_KEYS = 1000
#: How many keys with children a verification lists, in turn, to find a key that was unreadable from its creation.
VERIFIED_PARENTS = 8


class Subtree:
    """Reads and caches the subtree at `root`."""

    def __init__(self, client: Client, root: str) -> None:
        self._client = client
        self._root = root
        #: The copy, by key. Each value is that of its revision.
        self._keys: dict[str, Change] = {}
        #: The keys whose children are in doubt, and whether each is to be listed or only counted.
        self._doubted: dict[str, bool] = {}
        #: The last key that a verification has listed.
        self._verified = ""

    async def read(self, current: Round) -> tuple[Znodes, int]:
        """Return the value of each key by its relative path, and their revision. An empty root is left out.

        Raises ConfigUnavailable, or the client's errors.
        """
        if current.is_reconnected:
            self._keys = {}
        known = self._keys
        items, revision = await self._range(keys_only=bool(known))
        if self._root not in items:
            await self._value(self._root, revision)  # raises why
        keys, size_bytes = {}, 0
        for key, item in items.items():
            found = known.get(key) if known else Change(item.mod_revision, item.value)
            if found is None or found.revision != item.mod_revision:
                found = current.changes.get(key)
            if found is None or found.revision != item.mod_revision:
                found = Change(item.mod_revision, await self._value(key, revision))
            keys[key] = found
            size_bytes += len(found.value or b"")
            check_size(self._root, len(items), size_bytes)
        self._keys, counts = keys, Counter(_parent(key) for key in keys if key != self._root)
        for key in known | keys:
            if known.get(key) != keys.get(key):
                parent = key if key == self._root else _parent(key)
                self._doubted[parent] = self._doubted.get(parent) or key not in known  # a new key may have children
        if current.verifies:
            self._doubted |= dict.fromkeys(self._next_parents(counts), True)
        await self._require_readable(counts, revision)
        cut = len(self._root.rstrip("/")) + 1
        values = {key[cut:]: keys[key].value or b"" for key in sorted(keys)}
        return {name: value for name, value in values.items() if name or value}, revision

    async def _range(self, keys_only: bool) -> tuple[dict[str, Item], int]:
        items: dict[str, Item] = {}
        after, revision, size_bytes = "", None, 0
        while True:
            page = await self._client.range(
                self._root, after=after, limit=PAGE_KEYS, keys_only=keys_only, revision=revision
            )
            items |= {item.key: item for item in page.items}
            size_bytes += sum(len(item.value) for item in page.items)
            check_size(self._root, len(items), size_bytes)
            if not page.more:
                return items, page.revision
            after, revision = page.items[-1].key, page.revision

    async def _value(self, key: str, revision: int) -> bytes:
        try:
            response = await self._client.call("get", {"key": key, "revision": revision})
        except ApiError as error:
            if error.code == "no_such_key":
                raise ConfigUnavailable(f"{key} does not exist") from None
            raise
        return decoded(response["item"]["value"])

    def _next_parents(self, counts: Counter[str]) -> list[str]:
        parents = sorted({self._root, *counts}, key=lambda key: (key <= self._verified, key))[:VERIFIED_PARENTS]
        self._verified = parents[-1]
        return parents

    async def _require_readable(self, counts: Counter[str], revision: int) -> None:
        """Raise Refused if a doubted key has an unreadable child. `counts` has the numbers of the readable ones."""
        while self._doubted:
            parent, is_listed = next(iter(self._doubted.items()))
            if parent in self._keys and (is_listed or await self._count(parent, revision) != counts[parent]):
                async for page in pages(self._client, parent, revision, keys_only=True):
                    for child in page.children:
                        if child.item is None:
                            raise Refused(denied(child.key))
                        if child.child_count != counts[child.key]:
                            self._doubted[child.key] = True
            del self._doubted[parent]

    async def _count(self, parent: str, revision: int) -> int:
        return (await self._client.children(parent, limit=1, keys_only=True, revision=revision)).child_count


def _parent(key: str) -> str:
    return key.rpartition("/")[0] or "/"


async def pages(client: Client, key: str, revision: int | None, *, keys_only: bool) -> AsyncIterator[Children]:
    """Yield all children of `key` in pages of one revision."""
    page = await client.children(key, limit=PAGE_KEYS, keys_only=keys_only, revision=revision)
    yield page
    while page.more:
        after = page.children[-1].key
        page = await client.children(key, limit=PAGE_KEYS, after=after, keys_only=keys_only, revision=page.revision)
        yield page
