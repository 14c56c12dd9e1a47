"""Tells how to undo `rm -r` or `find --delete`, or that it cannot be undone."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache

from znoded.cli.subtree.change_size import deletion_bytes
from znoded.cli.subtree.history_limit import HistoryLimit
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.cli.subtree.undo_command import UndoNotice, present_revision


@contextmanager
def deletion_notice(tree: LiveTree, path: str, size_bytes: int = 0) -> Iterator[Callable[[list[str]], None]]:
    """Warn if the subtree is too large for the history. The block gets a function to call before its deletions.

    That prints the command with the given flags, and again if they have changed. Nothing is printed for ZooKeeper.
    `size_bytes` is for a deletion of only a part of the subtree.
    """
    connection = tree.connection
    servers = [each for each in connection.cluster.sources.values() if each.is_znoded or each.listeners]
    if not servers:
        yield lambda _flags: None
        return
    admin = connection.admin_if_found()
    limit = HistoryLimit(admin, connection.timeout_s, servers[0])
    url = admin.url if admin else connection.admin_urls or next(servers[0].admin_urls(), "")
    notice = UndoNotice(connection, url, limit, size_bytes or deletion_bytes(tree, path, admin, limit.size_bytes))
    notice.warn()
    first_revision = cache(lambda: present_revision(connection, tree.client))

    def show(flags: list[str]) -> None:
        revision = first_revision()
        notice.begin(f"the subtree is whole at revision {revision}; to get it back", path, revision, flags)

    with notice.checked_afterwards():
        yield show
