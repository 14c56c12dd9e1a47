"""Reads the last state of deleted znodes from the history."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from urllib.parse import urlencode

import click

from znoded.admin.responses.endpoint import Endpoint
from znoded.admin.responses.znodes import CHANGES, SubtreeChangePage, ZnodeFields
from znoded.cli.connection.admin_access import when_available
from znoded.cli.connection.admin_client import AdminClient
from znoded.cli.connection.zk_client import Connection
from znoded.cli.progress import count_progress
from znoded.cli.subtree.past_tree import PastTree, znode_of
from znoded.cli.subtree.paths import SYSTEM, child_path, parent_path
from znoded.cli.subtree.revisions import BeyondHistory, history_reach
from znoded.cli.subtree.tree_reader import Znode, path_hint
from znoded.cli.suggestions import similar_name

#: The timeout for one page of a subtree's changes, for which the server may have to search its whole history.
SUBTREE_TIMEOUT_S = 120.0
PAGE_CHANGES = 1_000


class Deletions:
    """Fetches the last state of the znodes deleted in the revisions (`after`, `until`]. Raises ClickException.

    It skips ephemerals, and znodes that no client ever saw because one transaction both created and deleted them.
    """

    def __init__(self, connection: Connection, admin: AdminClient, after: int, until: int) -> None:
        self._connection = connection
        self._admin = admin
        self._after, self._until = after, until
        #: Whether ACLs hid any changes, which may have been deletions.
        self.has_hidden = False

    def of_subtree(self, root: str) -> dict[str, Znode]:
        """Return the most recently deleted znode for each path within `root`."""
        found: dict[str, Znode] = {}
        with count_progress("reading", None) as advance:
            for path, previous in self._newest_first(root):
                if path not in found:
                    found[path] = znode_of(path, previous)
                    advance(1)
        return found

    def of_ancestors(self, paths: set[str]) -> Iterator[Znode]:
        """Yield each of `paths`, a chain of ancestors, as it was when last deleted, unless ACLs hide it."""
        left = set(paths)
        for path, previous in self._newest_first(min(paths)) if paths else ():
            if path in left:
                left.remove(path)
                yield znode_of(path, previous)
            if not left:
                return

    def _newest_first(self, root: str) -> Iterator[tuple[str, ZnodeFields]]:
        """Yield (path, last state) for each deletion within `root` in the revision range, newest first."""
        connection = self._connection
        cursor: str | None = ""
        while cursor is not None:
            route = _route(connection, root, deleted_after=self._after, cursor=cursor)
            page = when_available(connection, partial(self._admin.json, route, None, SUBTREE_TIMEOUT_S))
            if page["oldest_revision"] > self._after:
                raise BeyondHistory(f"the history was compacted meanwhile: {history_reach(self._admin)}")
            self.has_hidden |= page["has_hidden"]
            for change in page["changes"]:
                previous = change["previous"] if change["kind"] == "deleted" else None
                if previous and not change["path"].startswith(f"{SYSTEM}/"):
                    stat = previous["stat"]
                    if stat["czxid"] != change["revision"] <= self._until and not stat["ephemeral_owner"]:
                        yield change["path"].removeprefix(connection.chroot) or "/", previous
            cursor = page["next"]


def hint_with_deleted(connection: Connection, admin: AdminClient, path: str) -> str:
    """Return a "did you mean" suffix for a missing path, from existing znodes or recently deleted siblings, or ""."""
    if hint := path_hint(PastTree(connection, admin, None), path):
        return hint
    parent = parent_path(path)
    with suppress(click.ClickException):
        page = admin.json(_route(connection, parent, deleted_after=0))
        paths = (change["path"].removeprefix(connection.chroot) for change in page["changes"])
        names = {each.rpartition("/")[2] for each in paths if each and parent_path(each) == parent}
        if name := similar_name(path.rpartition("/")[2], names):
            return f"; did you mean {child_path(parent, name)}?"
    return ""


def _route(connection: Connection, root: str, **parameters: object) -> Endpoint[SubtreeChangePage]:
    query = {"path": connection.server_path(root), "fold": "false", "limit": PAGE_CHANGES, "own_hash": 1}
    return CHANGES.with_query(urlencode(query | parameters))
