"""Reads a subtree as it was at one moment, although other clients write to it.

znoded's history serves one revision. A client port cannot, so there the subtree is read, and then checked for changes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import TypeVar

from znoded.cli.connection.admin_client import AdminClient, AdminError
from znoded.cli.retries import Retrier
from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.past_tree import PastTree
from znoded.cli.subtree.paths import SYSTEM, child_path, parent_path
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import GET_ACL, LiveTree, TreeReader, Znode, stat_in
from znoded.jute.stat import Stat

T = TypeVar("T")

ALLOW_INCONSISTENT = "--allow-inconsistent"
MAX_READS = 5
#: How often one check lists the parents whose children keep changing.
MAX_LISTINGS = 20


class _HiddenInHistory(Exception):
    """The admin listener shows less than the client port, which may know more of this client's identities."""


class _History(PastTree):
    """The tree at the newest revision. Its reads raise _HiddenInHistory, too."""

    def __init__(self, live: LiveTree, admin: AdminClient) -> None:
        super().__init__(live.connection, admin, live.sync())
        self._live = live

    def read(self, paths: Iterable[str], *, full: bool = False) -> Iterator[Znode]:
        for znode in super().read(paths, full=full):
            if not _is_whole(znode) and shows_more(self._live, [znode]):
                raise _HiddenInHistory
            yield znode


def _is_whole(znode: Znode) -> bool:
    return znode.stat is not None and not any(map(lacks_hash, znode.acl))


def shows_more(live: LiveTree, znodes: Iterable[Znode]) -> bool:
    """Return whether the client port shows more of these znodes, which were read from the history."""
    hidden = {each.path: each for each in znodes if not _is_whole(each)}
    return any(_is_whole(each) or (each.stat and not hidden[each.path].stat) for each in live.read(hidden, full=True))


class _CheckedTree(LiveTree):
    """Reads through the client port, and remembers enough to find a change of a persistent znode meanwhile."""

    def __init__(self, live: LiveTree, is_ignored: Callable[[str], bool]) -> None:
        super().__init__(live.connection, live.client)
        self._live = live
        self._is_ignored = is_ignored
        self._revision = live.sync()
        self._stats: dict[str, Stat] = {}
        #: Whether each reply so far proves by its zxids that it is as at `_revision`.
        self._is_proved = True
        self._listed_pzxids: list[int] = []

    def read(self, paths: Iterable[str], *, full: bool = False) -> Iterator[Znode]:
        expected = iter(paths := list(paths))
        for znode in super().read(paths, full=full):  # the caller may stop at any znode
            self._is_proved &= next(expected) == znode.path and znode.stat is not None
            if znode.stat and not znode.stat.ephemeral_owner:
                self._stats.setdefault(znode.path, znode.stat)
                self._is_proved &= max(znode.stat.mzxid, znode.stat.pzxid) <= self._revision
            yield znode
        self._is_proved &= next(expected, None) is None

    def _note_reply(self, op: int, record: bytes) -> None:
        if not record:
            self._is_proved = False
        elif op == GET_ACL:  # a setACL leaves no zxid
            self._is_proved &= (stat := stat_in(record)).czxid <= self._revision and not stat.aversion
        else:
            self._listed_pzxids.append(pzxid := stat_in(record).pzxid)
            self._is_proved &= pzxid <= self._revision

    def find_change(self) -> str | None:
        """Return a persistent znode that has changed since it was read, or None if all that was read is one state.

        Unless that is the state at the start, each znode is checked again, which proves the state at the end.
        """
        if self._is_proved or self.sync() == self._revision:
            return None
        unchecked, parents = dict(self._stats), []
        for path, now, *_ in self._live.read(self._stats):
            old, parent = unchecked.pop(path), self._stats.get(parent_path(path))
            if now is None or (now.czxid, now.mzxid, now.aversion) != (old.czxid, old.mzxid, old.aversion):
                return path
            if parent and old.czxid > max(parent.pzxid, self._revision):  # the parent's counter was read too early
                return path
            if now.pzxid != old.pzxid:
                parents.append(path)
        return next(iter(unchecked), None) or self._find_new_child(parents)

    def _find_new_child(self, parents: list[str]) -> str | None:
        """Return a persistent child of `parents` that was not read. Their Stats do not tell it from an ephemeral.

        A znode can move between two listings, so they are repeated until the parents rest, or MAX_LISTINGS times.
        """
        known, last_pzxids = set(self._stats), None
        for _ in range(MAX_LISTINGS):
            paths, pzxids = self._list(parents)
            if pzxids == last_pzxids:
                break
            new = [path for path in paths if path not in known and self._counts(path)]
            for path, stat, *_ in self._live.read(new, full=True):
                if stat and not stat.ephemeral_owner:
                    return path
                known.add(path)
            last_pzxids = pzxids
        return None

    def _counts(self, path: str) -> bool:
        return self.connection.server_path(path) != SYSTEM and not self._is_ignored(path)

    def _list(self, parents: list[str]) -> tuple[list[str], list[int]]:
        """Return the children and the pzxids of `parents`."""
        paths, self._listed_pzxids = list[str](), []
        for parent, names in zip(parents, self.listings(parents), strict=True):
            if not isinstance(names, Exception):
                paths += (child_path(parent, name) for name in names)
        return paths, self._listed_pzxids


def read_unchanged(
    live: LiveTree, read: Callable[[TreeReader], T], advice: str, is_ignored: Callable[[str], bool] = lambda _: False
) -> T:
    """Repeat `read` at the client port until no persistent znode changes meanwhile. Raises Refusal with `advice`.

    `read` must walk whole subtrees, except for /zookeeper and the paths that `is_ignored`.
    """
    retrier = Retrier(count=MAX_READS - 1, first_s=0.2, max_s=1.0)
    while True:
        result = read(tree := _CheckedTree(live, is_ignored))
        if (changed := tree.find_change()) is None:
            return result
        if not retrier.pause():
            raise Refusal(f"the subtree changed during each of {MAX_READS} reads, last at {changed}", advice)


def read_consistently(
    tree: TreeReader,
    read: Callable[[TreeReader], T],
    *,
    allows_inconsistent: bool,
    is_ignored: Callable[[str], bool] = lambda _: False,
) -> T:
    """Return what `read` finds in one state of `tree`: from the history if possible, or else by `read_unchanged`."""
    if not isinstance(tree, LiveTree):
        return read(tree)
    connection = tree.connection
    if connection.is_znoded and (admin := connection.admin_if_found()):
        with suppress(AdminError, _HiddenInHistory):
            connection.require_same_cluster(tree.client)
            return read(_History(tree, admin))
    if allows_inconsistent:
        return read(tree)
    history = "give --admin for a listener that keeps a history and knows this login, " if connection.is_znoded else ""
    advice = f"{history}stop the writers, or accept parts of transactions with {ALLOW_INCONSISTENT}"
    return read_unchanged(tree, read, advice, is_ignored)
