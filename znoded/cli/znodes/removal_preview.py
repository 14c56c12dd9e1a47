"""`znoded rm --dry-run`: prints what would be deleted."""

from __future__ import annotations

from collections import Counter

from kazoo.exceptions import NotEmptyError

from znoded.cli.connection.kazoo_errors import failure
from znoded.cli.output import print_json, print_table, warn
from znoded.cli.subtree.access_rights import Rights
from znoded.cli.subtree.paths import parent_path
from znoded.cli.subtree.present import warn_if_forbidden
from znoded.cli.subtree.tree_reader import LiveTree, wrong_version
from znoded.cli.subtree.writes import Plan
from znoded.common.acls import is_open
from znoded.jute.ops import Perm


def print_plan(tree: LiveTree, plan: Plan, recursive: bool, as_json: bool) -> None:
    """Print the paths that `rm` would delete, and warn of deletions that the server would reject.

    A path that an ACL seems to protect is still listed, since a server may be configured to ignore ACLs.
    """
    paths, deleted_children = [], Counter[str]()
    for write in plan.writes:
        path, stat = write.znode.path, write.znode.stat
        if stat and not recursive and stat.num_children > deleted_children[path]:
            warn(failure(path, NotEmptyError()).message)
        elif stat and write.version not in (-1, stat.version):
            warn(wrong_version(tree, path, write.version).message)
        else:
            paths.append(path)
            deleted_children[parent_path(path)] += 1
    parents = tree.read(sorted(deleted_children), full=True)
    if guarded := [each._replace(value=None) for each in parents if each.stat and not is_open(each.acl)]:
        rights = Rights.of(tree.connection, tree.client)
        for parent in guarded:
            warn_if_forbidden(rights, parent, Perm.DELETE)
    if as_json:
        print_json({"would_delete": paths})
    else:
        print_table((), ([path] for path in paths))
