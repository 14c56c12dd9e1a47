"""Works out which znodes are old enough for `find --older-than`.

A Stat has the zxid of the last change to its children, but no time. That zxid is dated by comparing it with zxids whose
times are known, from the server's history or from other znodes' Stats.
"""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import islice

import click
from kazoo.exceptions import NoAuthError, NoNodeError

from znoded.admin.responses.znodes import REVISION
from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.kazoo_errors import ERRORS
from znoded.cli.connection.move_notices import NOTICES_ROOT
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.age import Age, Bounds, Witnesses
from znoded.cli.subtree.paths import child_path, with_ancestors
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.jute.stat import Stat

#: Limits on the search outside the subtree: total Stats, Stats per parent, and the size of a child list to fetch.
MAX_STATS = 10_000
MAX_SIBLINGS = 2_000
MAX_LISTED = 100_000


class OlderThan:
    """Decides which znodes are older than `age_ms`. Call `add` for every znode of the subtree, and then `ages`."""

    def __init__(self, tree: LiveTree, age_ms: int) -> None:
        self._tree = tree
        limit_ms, history = _fetch_cutoff(tree.connection, age_ms)
        tree.sync()
        with tree.without_chroot() as whole:
            self._witnesses = Witnesses(limit_ms, history, _read_moves(whole))

    def add(self, path: str, stat: Stat) -> None:
        """Remember the times of a znode's czxid and mzxid, which help to date the pzxids of other znodes."""
        self._witnesses.add(self._tree.connection.server_path(path), stat)

    def ages(self, root: str, stats: Mapping[str, Stat]) -> dict[str, Age]:
        """Return for each znode in `stats` whether it is old, recent, or impossible to date.

        Dating the deletion of a last child takes nearby zxids with known times. If the subtree `root` has too few, this
        reads Stats outside it, for at most the connection's timeout.
        """
        connection = self._tree.connection

        def age(path: str) -> Age:
            return self._witnesses.age(connection.server_path(path), stats[path])

        unproved = [path for path in stats if age(path) is Age.UNPROVED]
        deadline_s = time.monotonic() + connection.timeout_s
        with self._tree.without_chroot() as whole, suppress(click.ClickException, *ERRORS):  # the rest stays unproved
            outside = islice(_znodes_outside(whole, connection.server_path(root)), MAX_STATS)
            while unproved and time.monotonic() < deadline_s and (znode := next(outside, None)):
                if znode.stat:
                    self._witnesses.add(znode.path, znode.stat)
                while unproved and age(unproved[-1]) is not Age.UNPROVED:
                    unproved.pop()
        return {path: age(path) for path in stats}


def _fetch_cutoff(connection: Connection, age_ms: int) -> tuple[float, Bounds]:
    """Return the time `age_ms` ago, by the server's clock if possible, and the nearest known zxids before and after."""
    if connection.is_znoded and (admin := connection.admin_if_found()):
        with suppress(AdminError):
            then = admin.json(REVISION.with_query(f"age_ms={age_ms}"))
            if then["revision"] is None:
                return then["time_ms"], Bounds(recent=then["oldest_revision"] + 1)
            return then["time_ms"], Bounds(then["revision"], then["revision"] + 1)
        with suppress(AdminError):  # the history lacks that time after a restore
            return admin.json(REVISION.with_query("age_ms=0"))["time_ms"] - age_ms, Bounds()
    return time.time() * 1000 - age_ms, Bounds()


def _read_moves(tree: LiveTree) -> Callable[[str], float]:
    """Return a function that gives the zxid at which a tenant last changed clusters: 0 if never, infinity if denied."""
    try:
        names = tree.children(NOTICES_ROOT)
    except NoNodeError:
        names = []
    except NoAuthError:
        return lambda _name: math.inf
    notices = tree.read(child_path(NOTICES_ROOT, name) for name in names)
    zxids = {each.name: each.stat.mzxid if each.stat else math.inf for each in notices}
    return lambda name: zxids.get(name, 0)


def _znodes_outside(tree: LiveTree, root: str) -> Iterator[Znode]:
    """Yield the ancestors of `root`, and then their other descendants breadth first. Long child lists are sampled."""
    ancestors = with_ancestors([root])[-2::-1]
    known, waiting = {root, *ancestors}, deque([tree.read(ancestors)])

    def children(parent: str) -> Iterator[Znode]:
        with suppress(NoNodeError, NoAuthError):
            names = tree.children(parent)
            sample = (child_path(parent, name) for name in names[:: 1 + len(names) // MAX_SIBLINGS])
            yield from tree.read(each for each in sample if each not in known)

    while waiting:
        for znode in waiting.popleft():
            yield znode
            if znode.stat and 0 < znode.stat.num_children <= MAX_LISTED:
                waiting.append(children(znode.path))
