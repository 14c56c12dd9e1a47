"""Chooses the ACL of the znodes that `znoded lock` creates: the lock's path, its parents and the contender."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from kazoo.security import READ_ACL_UNSAFE

from znoded.cli.subtree.acl_comparison import hides_hashes, is_open
from znoded.cli.subtree.parent_acl import CREATE_FIRST, inherited_acl, surroundings
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.jute.ops import Perm

if TYPE_CHECKING:
    from znoded.cli.subtree.access_rights import Rights


def lock_acl(tree: LiveTree, path: str) -> list[Any]:
    """Return the ACL of the lock's znode or, if that is missing, of the znode above. Raises Refusal.

    If the ACL of an existing lock hides who else may take it, everybody may read the contender, as the next one must.
    """
    missing, above = surroundings(tree, tree.connection.server_path(path))
    if not missing and above and (not above.acl or hides_hashes(above)):
        return [*READ_ACL_UNSAFE, *_rights(tree).own_entries()]
    acl = inherited_acl([*missing, path][0], above, CREATE_FIRST)
    if missing and not is_open(acl) and _rights(tree).missing(acl, Perm.READ | Perm.DELETE):
        reason = f"{missing[0]}: permission denied: with its parent's ACL, this identity could not use the lock"
        raise Refusal(reason, f"give --auth with an identity that may read and delete there, or {CREATE_FIRST}")
    return acl


def _rights(tree: LiveTree) -> Rights:
    from znoded.cli.subtree.access_rights import Rights  # slow to import, and only some ACLs need it

    return Rights.of(tree.connection, tree.client)
