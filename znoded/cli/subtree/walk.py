"""Walks a subtree depth first. It reads ahead along each level, so that narrow parents share their requests."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator

from kazoo.exceptions import NoAuthError, NoNodeError

from znoded.cli.connection.kazoo_errors import failure
from znoded.cli.progress import count_progress
from znoded.cli.subtree.paths import SYSTEM
from znoded.cli.subtree.tree_reader import Listing, TreeReader, Znode

#: Parents are listed ahead until they have so many children together.
MAX_LISTED_AHEAD = 10_000
#: The values that are read ahead have at most this size. Beyond it, each level may still hold a few small ones.
MAX_AHEAD_BYTES, MIN_LEVEL_BYTES = 8 << 20, 64 << 10


class _Level:
    """The znodes at one depth that the walk knows of and has not reached yet, in order."""

    def __init__(self) -> None:
        self.unread: deque[str] = deque()
        #: None stands for a znode that was deleted after its parent was listed.
        self.znodes: deque[Znode | None] = deque()
        #: For the first parents among `znodes`: the listing, and how many paths it has added to the next level.
        self.listings: deque[tuple[Listing, int]] = deque()
        #: How many of them belong to the parent that the walk is in.
        self.siblings_left = 0


class Walk:
    """Iterates over a subtree, parents first and siblings by name. `denied` collects the unreadable paths."""

    def __init__(
        self,
        tree: TreeReader,
        root: str,
        *,
        full: bool = False,
        depth: int | None = None,
        system: bool = True,
        skips: Callable[[str], bool] | None = None,
        label: str = "",
    ) -> None:
        """Prepare a walk. `full` also reads values and ACLs, and a `label` shows a progress bar.

        It leaves out the subtrees below the root that it `skips`, and /zookeeper if `system` is false.
        """
        self._tree = tree
        self._root = root
        self._full = full
        self._depth = depth
        self._left_out = None if system or tree.connection.chroot else SYSTEM
        self._skips = skips
        self._label = label
        self._ahead_bytes = 0
        self.denied: list[str] = []

    def __iter__(self) -> Iterator[tuple[Znode, list[str]]]:
        """Yield each znode with the names of all its children. At the depth limit, the list of names is empty."""
        if self._depth is None:
            self._tree.read_ahead(self._root)
        root = next(self._tree.read([self._root], full=self._full), None)
        if root is None:
            raise failure(self._root, NoNodeError())
        yield from self.starting_at([root])

    def starting_at(self, tops: Iterable[Znode]) -> Iterator[tuple[Znode, list[str]]]:
        """Walk the subtrees of these znodes, which have been read already."""
        levels, depth = [_Level()], 0
        levels[0].znodes += tops
        levels[0].siblings_left = len(levels[0].znodes)
        self._ahead_bytes = sum(len(each.value or b"") for each in levels[0].znodes if each)
        with count_progress(self._label, None, bool(self._label)) as advance:
            while depth >= 0:
                level = levels[depth]
                if not level.siblings_left:
                    depth -= 1
                    continue
                level.siblings_left -= 1
                if not level.znodes:
                    advance(self._read(level))
                if (znode := level.znodes.popleft()) is None:
                    continue
                if znode.value:
                    self._ahead_bytes -= len(znode.value)
                names: Listing = []
                if znode.stat and znode.stat.num_children and depth != self._depth:
                    depth += 1
                    if depth == len(levels):
                        levels.append(_Level())
                    if not level.listings:
                        self._list(znode, level, levels[depth])
                    names, levels[depth].siblings_left = level.listings.popleft()
                    if isinstance(names, NoNodeError):
                        continue
                    if isinstance(names, NoAuthError):  # ZooKeeper before 3.8.4 gives anybody the Stat
                        znode, names = Znode(znode.path, None), []
                if znode.stat is None:
                    self.denied.append(znode.path)
                yield znode, names

    def _read(self, level: _Level) -> int:
        """Read the level's next znodes, as far as their values fit, and return how many there are."""
        paths = [level.unread.popleft() for _ in range(min(len(level.unread), self._tree.batch_size))]
        found, max_bytes = dict[str, Znode](), max(MAX_AHEAD_BYTES, self._ahead_bytes + MIN_LEVEL_BYTES)
        for znode in self._tree.read(paths, full=self._full):
            if znode.value:
                if found and self._ahead_bytes + len(znode.value) > max_bytes:
                    count = paths.index(znode.path)
                    level.unread.extendleft(reversed(paths[count:]))
                    paths = paths[:count]
                    break
                self._ahead_bytes += len(znode.value)
            found[znode.path] = znode
        level.znodes += map(found.get, paths)
        return len(found)

    def _list(self, first: Znode, level: _Level, below: _Level) -> None:
        """List the children of `first` and of the level's next parents, and queue them in the level `below`."""
        parents, count = list[str](), 0
        for znode in (first, *level.znodes):
            if znode and znode.stat and znode.stat.num_children:
                count += znode.stat.num_children
                if parents and count > MAX_LISTED_AHEAD:
                    break
                parents.append(znode.path)
        for parent, names in zip(parents, self._tree.listings(parents), strict=True):
            prefix = f"{parent.rstrip('/')}/"
            paths = [] if isinstance(names, Exception) else [prefix + name for name in names]
            if self._skips or parent == "/":
                paths = [each for each in paths if each != self._left_out and not (self._skips and self._skips(each))]
            below.unread += paths
            level.listings.append((names, len(paths)))
