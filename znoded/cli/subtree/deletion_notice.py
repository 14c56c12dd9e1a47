"""Prints how to undo `rm -r` or `find --delete`, or warns that the deletion cannot be undone."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from znoded.cli.subtree.change_size import deletion_bytes
from znoded.cli.subtree.footprint import Footprint
from znoded.cli.subtree.history_limit import HistoryLimit
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.cli.subtree.undo_command import UndoNotice, present_revision


class Deletion:
    """Tracks the deletion of `paths`, or of all of `root` if there are none, and prints the command that undoes it."""

    def __init__(self, tree: LiveTree, notice: UndoNotice | None, root: str, paths: Sequence[str]) -> None:
        self._tree = tree
        self._notice = notice
        self._root, self._paths = root, paths
        #: The revision before the first deletion; None until `begin`.
        self.revision: int | None = None
        #: The paths that were deleted, or may have been. Filled by the caller.
        self.written: set[str] = set()
        #: Whether exactly the announced znodes were deleted. Set by the caller at the end.
        self.is_as_planned = False

    def begin(self, has_denied: bool = False) -> None:
        """Print the `znoded revert` command that undoes the deletion. Later calls print it only if it has changed."""
        if self._notice is not None:
            connection = self._tree.connection
            self.revision = self.revision or present_revision(connection, self._tree.client)
            footprint = Footprint(
                connection.cluster.cluster_id,
                connection.chroot,
                self.revision,
                deleted=self._paths,
                deletes_all=not self._paths,
            )
            heading = f"the subtree is whole at revision {self.revision}; to get it back"
            self._notice.begin(heading, self._root, footprint, ["--skip-denied"] * has_denied)


@contextmanager
def deletion_notice(tree: LiveTree, root: str, paths: Sequence[str] = (), size_bytes: int = 0) -> Iterator[Deletion]:
    """Yield a `Deletion`, which prints how to undo deleting `root`, or only `paths` of `size_bytes` in total.

    It warns if the deletion is too large to undo. Against ZooKeeper, which has no undo, nothing is printed.
    """
    connection = tree.connection
    servers = [each for each in connection.cluster.sources.values() if each.is_znoded or each.listeners]
    if not servers:
        yield Deletion(tree, None, root, paths)
        return
    admin = connection.admin_if_found()
    limit = HistoryLimit(admin, connection.timeout_s, servers[0])
    url = admin.url if admin else connection.admin_urls or next(servers[0].admin_urls(), "")
    notice = UndoNotice(connection, url, limit, size_bytes or deletion_bytes(tree, root, admin, limit.size_bytes))
    notice.warn()
    deletion = Deletion(tree, notice, root, paths)
    with notice.checked_afterwards():
        try:
            yield deletion
        finally:
            if not deletion.is_as_planned:
                notice.correct(deletion.written)
