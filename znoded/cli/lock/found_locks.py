"""Reads the locks that a command has come across, with plain reads that ZooKeeper also answers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from kazoo.exceptions import NoAuthError

from znoded.cli.subtree.paths import child_path
from znoded.cli.subtree.tree_reader import TreeReader, Znode
from znoded.common.lock_queue import LockQueue
from znoded.common.lock_reading import Reading, Site, site_of, witness_of


class FoundLock(NamedTuple):
    """A lock, with its contenders in order and their states. A znode's value is its client's identifier."""

    path: str
    recipe: str
    queue: list[tuple[Znode, str]]


class LockFinder:
    """Finds locks in listings of children. `denied` collects the znodes without which a lock could not be read."""

    def __init__(self, tree: TreeReader) -> None:
        self._tree = tree
        self._seen: set[Site] = set()
        self.denied: list[str] = []

    def find(self, listings: Mapping[str, list[str]]) -> Iterator[FoundLock]:
        """Yield each lock or semaphore that has a folder among `listings`, unless an earlier call has."""
        children = {parent.encode(): _paths(parent, names) for parent, names in listings.items()}
        paths = [path for each in children.values() for path in each]
        witnesses = {path: witness for path in paths if (witness := witness_of(path))}
        self._list(witnesses.values(), children)
        denied = set(map(str.encode, self.denied))
        known = (path for path in paths if witnesses.get(path) not in denied)
        sites = {site_of(path, children.get(witnesses.get(path, b""))) for path in known}
        new = sorted(filter(None, sites - self._seen), key=lambda site: site.folders)
        self._seen.update(site for site in new if site.semaphore)
        self._list((folder for site in new for folder in site.folders), children)
        denied = set(map(str.encode, self.denied))
        members = {
            site: [
                [path for path in children.get(folder, ()) if site.contender(path, 0, None)] for folder in site.folders
            ]
            for site in new
            if denied.isdisjoint(site.folders)
        }
        wanted = (path.decode() for folders in members.values() for each in folders for path in each)
        znodes = {znode.path.encode(): znode for znode in self._tree.read(wanted, full=True)}
        return filter(None, (_read(site, folders, znodes) for site, folders in members.items()))

    def _list(self, folders: Iterable[bytes], children: dict[bytes, list[bytes]]) -> None:
        """Add those of `folders` that exist to `children`. A semaphore's may lie outside the subtree that was named."""
        missing = [folder.decode() for folder in dict.fromkeys(folders) if folder not in children]
        for folder, names in zip(missing, self._tree.listings(missing), strict=True):
            if isinstance(names, NoAuthError):
                self.denied.append(folder)
            elif isinstance(names, list):
                children[folder.encode()] = _paths(folder, names)


def _paths(parent: str, names: list[str]) -> list[bytes]:
    return [child_path(parent, name).encode() for name in names]


def _read(site: Site, folders: list[list[bytes]], znodes: Mapping[bytes, Znode]) -> FoundLock | None:
    """Return the lock as it was listed. A znode that has gone since then is not shown, and still blocks others."""
    stats = {path: stat for paths in folders for path in paths if path in znodes and (stat := znodes[path].stat)}
    tokens = {path: stat.czxid for path, stat in stats.items()}
    owners = {path: stat.ephemeral_owner for path, stat in stats.items()}
    queues = [
        LockQueue(sorted(filter(None, (site.contender(path, tokens.get(path, 0), owners.get(path)) for path in paths))))
        for paths in folders
    ]
    lock, queue = Reading(site, queues, owners.get), list[tuple[Znode, str]]()
    for contender, state in lock.states():
        if znode := znodes.get(contender.path):
            queue.append((znode._replace(value=znode.value and site.identifier(contender.path, znode.value)), state))
    recipe = lock.recipe(znode.path.encode() for znode, _ in queue)
    return FoundLock(site.path.decode(), recipe, queue) if recipe and queue else None
