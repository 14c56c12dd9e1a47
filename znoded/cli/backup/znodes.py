"""Reads the znodes of a backup. This module needs the server's storage code, which cannot be imported on Windows."""

from __future__ import annotations

import tempfile
from collections.abc import Iterable, Iterator

from kazoo.security import ACL, Id

from znoded.cli.backup.restore import read_backup, reading_errors, seed_from_directory
from znoded.cli.backup.source import BackupSource, is_data_directory
from znoded.cli.connection.zk_client import Connection
from znoded.cli.signals import interrupted_by_sigterm
from znoded.cli.subtree.tree_reader import TreeReader, Znode
from znoded.jute.primitives import Reader
from znoded.member.backup.store import BackupError
from znoded.member.offline_tree import read_copy
from znoded.tree.acl import OPEN_ACL
from znoded.tree.tree import Tree
from znoded.tree.znode import parsed_stat
from znoded.zab_raft.storage.directory import read_meta


class BackupTree(TreeReader):
    """A `TreeReader` over a backup or data directory, which is fully verified on loading. Raises ClickException.

    `cluster_id` is the id of the backed-up cluster, in hexadecimal; empty if the backup does not record it.
    """

    def __init__(self, connection: Connection, source: BackupSource) -> None:
        self.connection = connection
        with reading_errors(source.place, "read", "; nothing was changed"):
            if is_data_directory(source.place):
                self.place, self._tree = source.place, _read_data_directory(source.place)
                meta = read_meta(source.place)
                self.name, self.cluster_id = f"the backup in {self.place}", meta.cell or meta.copy_of
            else:
                self.place, header, self._tree = read_backup(source, "reading the backup")
                self.name, self.cluster_id = f"the backup of {header.created}", header.cluster_id
            if self._tree.migration is not None and not self._tree.migration.has_whole_tree:
                raise BackupError("it was taken before the whole tree had come from ZooKeeper")
        self.revision = self._tree.zxid

    def read(self, paths: Iterable[str], *, full: bool = False) -> Iterator[Znode]:
        tree = self._tree
        for path in paths:
            key = self.connection.server_path(path).encode()
            if (node := tree.nodes.get(key)) is not None:
                acl = [
                    ACL(perms, Id(_text(scheme), _text(name))) for perms, scheme, name in tree.acls.get(key, OPEN_ACL)
                ]
                yield Znode(path, parsed_stat(node), Reader(node).buffer(), acl, tree.kinds.get(key))

    def children(self, path: str) -> list[str]:
        paths = self._tree.children.get(self.connection.server_path(path).encode(), ())
        return sorted(_text(each.rpartition(b"/")[2]) for each in paths)


def _read_data_directory(path: str) -> Tree:
    """Load the tree of a data directory through a temporary copy, so that the directory is not modified."""
    with interrupted_by_sigterm(), tempfile.TemporaryDirectory(prefix="znoded-revert-") as scratch:
        seed_from_directory(path, scratch, None, "reading the backup")
        return read_copy(scratch).tree


def _text(text: bytes | None) -> str:
    return (text or b"").decode(errors="replace")
