"""Reads the current state of znodes, as input for planning a change."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress

import click

from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.zk_client import Connection
from znoded.cli.output import warn
from znoded.cli.progress import count_progress
from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.consistent_read import ALLOW_INCONSISTENT, read_unchanged, shows_more
from znoded.cli.subtree.past_tree import PastTree
from znoded.cli.subtree.paths import SYSTEM, is_within, parent_path
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tenant_roles import TenantRoles
from znoded.cli.subtree.tree_reader import LiveTree, TreeReader, Znode, missing_levels
from znoded.cli.subtree.walk import Walk
from znoded.common.kazoo_types import KazooLike
from znoded.jute.ops import Perm

#: The number of paths at which reading the history in pages becomes faster than one request per znode.
PAGED_PATHS = 100
#: Listing so many names from the history takes as long as asking for one znode.
NAMES_PER_REQUEST = 40


def read_subtree(tree: TreeReader, root: str, depth: int | None = None) -> dict[str, Znode]:
    """Read a subtree with its values and ACLs, showing progress. Return {} if `root` does not exist."""
    for top in tree.read([root]):
        is_paged = depth is None and tree.connection.server_path(root) != "/"  # a page would have /zookeeper
        if is_paged and isinstance(tree, PastTree):
            with count_progress("reading", None) as advance:
                if (below := tree.descendants(top, advance)) is not None:
                    return {znode.path: znode for znode in (top, *below)}
        return {
            znode.path: znode for znode, _ in Walk(tree, root, full=True, depth=depth, system=False, label="reading")
        }
    return {}


def read_paths(tree: TreeReader, root: str, paths: Sequence[str]) -> dict[str, Znode]:
    """Read the znodes at `paths`, skipping missing ones. `paths` is in tree order, and includes all ancestors."""
    if not isinstance(tree, PastTree) or len(paths) < PAGED_PATHS:
        return {znode.path: znode for znode in tree.read(paths, full=True)}
    if any(each.stat for each in tree.read([root])):
        tree.read_ahead(root)
    found, counts, children = dict[str, Znode](), Counter(map(parent_path, paths)), dict[str, set[str]]()
    for path in paths:  # a missing znode would cost a request, so a listing tells of many at once
        parent, name = parent_path(path), path.rpartition("/")[2]
        is_missing = parent and (parent not in found or name not in children.get(parent, [name]))
        for znode in () if is_missing else tree.read([path]):
            found[path] = znode
            if counts[path] and znode.stat and znode.stat.num_children <= counts[path] * NAMES_PER_REQUEST:
                children[path] = set(tree.children(path))
    return found


class Present:
    """Reads the current state of the znodes that a command is about to change.

    If possible it reads the newest revision via the admin listener, which is consistent.
    """

    def __init__(self, connection: Connection, client: KazooLike) -> None:
        self.live = LiveTree(connection, client)
        self.rights = Rights.of(connection, client)
        self.roles = TenantRoles(self.live)
        self.revision = self.live.sync()
        #: The admin listener that serves the history. None if there is none, or once a read from it has failed.
        self.history = connection.admin_if_found() if connection.is_znoded else None

    def read(self, root: str, depth: int | None = None, *, consistent: bool = False) -> dict[str, Znode]:
        """Return a subtree; empty if it does not exist. If `consistent`, raise Refusal rather than mix two states."""
        connection = self.live.connection
        if self.history is not None:
            with suppress(AdminError):
                connection.require_same_cluster(self.live.client)
                found = read_subtree(PastTree(connection, self.history, self.revision, own_hash=True), root, depth)
                if not shows_more(self.live, found.values()):  # it may know more of this client's identities
                    return found
            self.history = None
        if consistent and depth is None:
            advice = f"stop the writers, or copy it with `znoded dump {ALLOW_INCONSISTENT}` and `znoded load`"
            return read_unchanged(self.live, lambda tree: read_subtree(tree, root), advice)
        return read_subtree(self.live, root, depth)


def missing_parents(live: LiveTree, path: str) -> tuple[list[str], Znode | None]:
    """Return the missing ancestors of `path`, parents first, and the nearest existing ancestor if readable."""
    missing = list(missing_levels(live, parent_path(path) or "/"))
    if "/" in missing:
        raise Refusal(f"the chroot {live.connection.chroot} does not exist", "create it first")
    above = next(live.read(filter(None, [parent_path([*missing, path][0])]), full=True), None)
    if above and above.stat and above.stat.ephemeral_owner:
        raise Refusal(f"{above.path} is ephemeral, and cannot have children")
    return missing, above if above and above.stat else None


def require_outside_system(connection: Connection, path: str, verb: str) -> None:
    """Raise ClickException if `path` is within /zookeeper."""
    if is_within(connection.server_path(path), SYSTEM):
        raise click.ClickException(f"refusing to {verb} {SYSTEM}: it belongs to the server")


def warn_if_forbidden(rights: Rights, parent: Znode | None, needed: Perm) -> None:
    """Warn if the ACL of `parent` denies CREATE or DELETE. A dry run still succeeds: the server may ignore ACLs."""
    if parent and rights.missing(parent.acl, needed):
        warn(f"{parent.path}: its ACL does not let this identity {str(needed.name).lower()} its children")
