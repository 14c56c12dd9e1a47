"""A copy of a subtree as it was at one moment, read with ordinary requests and one-time watches."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from kazoo.exceptions import NoNodeError

from znoded.common.kazoo_types import KazooLike
from znoded.recipes.errors import ConfigUnavailable

MAX_ZNODES = 10_000
MAX_BYTES = 16 << 20
#: Of reading what changed, before a subtree counts as too busy.
MAX_ROUNDS = 20
#: Reads of values in flight at once, which bounds what is fetched beyond MAX_BYTES.
WINDOW = 64


class _Znode(NamedTuple):
    data: bytes
    stat: Any
    children: list[str]


class Subtree:
    """`watch` is set on every znode that is read. `result` waits for the answer to one of Kazoo's `_async` calls."""

    def __init__(
        self, client: KazooLike, root: str, watch: Callable[[Any], None], result: Callable[[Any], Any]
    ) -> None:
        self._client = client
        self._root = root
        self._watch = watch
        self._result = result
        #: By the path relative to the root, which is "". Each had both watches set when it had this Stat.
        self._znodes: dict[str, _Znode] = {}

    def forget(self) -> None:
        """The watches are gone, as after a reconnect: read everything again."""
        self._znodes = {}

    def read(self) -> dict[str, bytes]:
        """The data by relative path; the root's only if it has any. Raises ConfigUnavailable and KazooException.

        The copy counts once no Stat differs from it, so it never shows a part of a transaction.
        """
        self._result(self._client.sync_async(self._root))
        self._drop_changed()
        for _ in range(MAX_ROUNDS):
            if not self._result(self._client.exists_async(self._root, self._watch)):
                raise ConfigUnavailable(f"{self._root} does not exist")
            try:
                self._znodes = self._walk()
            except NoNodeError:
                self._drop_changed()
                continue
            if not self._drop_changed():
                return {name: znode.data for name, znode in sorted(self._znodes.items()) if name or znode.data}
        raise ConfigUnavailable(f"{self._root} changed during each of {MAX_ROUNDS} reads")

    def _drop_changed(self) -> bool:
        """Forget the znodes that changed. Returns whether there were any."""
        answers = {name: self._client.exists_async(self._path(name)) for name in self._znodes}
        changed = [name for name, answer in answers.items() if self._result(answer) != self._znodes[name].stat]
        for name in changed:
            del self._znodes[name]
        return bool(changed)

    def _walk(self) -> dict[str, _Znode]:
        """The znodes that can be reached from the root. Reads those that are not known."""
        names, size_bytes, done = [""], 0, 0
        while batch := names[done : done + WINDOW]:
            done += len(batch)
            self._fetch([name for name in batch if name not in self._znodes])
            for name in batch:
                size_bytes += len(self._znodes[name].data)
                names += (f"{name}/{child}" if name else child for child in self._znodes[name].children)
            if len(names) > MAX_ZNODES or size_bytes > MAX_BYTES:
                raise ConfigUnavailable(f"{self._root} has more than {MAX_ZNODES} znodes or {MAX_BYTES >> 20} MiB")
        return {name: self._znodes[name] for name in names}

    def _fetch(self, names: list[str]) -> None:
        client, watch = self._client, self._watch
        answers = [
            (client.get_async(path, watch), client.get_children_async(path, watch)) for path in map(self._path, names)
        ]
        for name, (value, children) in zip(names, answers, strict=True):
            data, stat = self._result(value)
            self._znodes[name] = _Znode(data or b"", stat, self._result(children))

    def _path(self, name: str) -> str:
        return f"{self._root.rstrip('/')}/{name}" if name else self._root
