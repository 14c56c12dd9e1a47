"""Finds the deepest existing ancestor of a new znode, whose ACL that znode inherits."""

from __future__ import annotations

from typing import Any

from kazoo.exceptions import NoAuthError

from znoded.cli.connection.kazoo_errors import failure
from znoded.cli.subtree.acl_comparison import hides_hashes
from znoded.cli.subtree.paths import parent_path
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import LiveTree, Znode, missing_levels

CREATE_FIRST = "create it first, with `znoded create --acl`"


def surroundings(tree: LiveTree, full_path: str) -> tuple[list[str], Znode | None]:
    """Return the missing levels of `full_path`, parents first, and the deepest level that exists, with its ACL.

    All paths include the chroot, which may be missing too. Raises RequestFailed if the path's tenant has moved.
    """
    with tree.without_chroot() as whole:
        whole.sync()  # a follower may lack the latest ACL
        missing: list[str] = []
        if not (found := next(whole.read_acls([full_path]), None)):
            missing += missing_levels(whole, full_path)
            found = next(whole.read_acls([parent_path(missing[0]) if missing else full_path]), None)
        if found and not found.stat:
            denied = failure(found.path, NoAuthError())
            if (explained := whole.explain_move(denied)) is not denied:
                raise explained
        return missing, found


def inherited_acl(path: str, above: Znode | None, advice: str) -> list[Any]:
    """Return the ACL of `above` for the new znode `path`. Raises Refusal if this identity cannot read all of it."""
    if above is None or not above.acl or hides_hashes(above):
        reason = f"{path}: permission denied: it would get its parent's ACL, which this identity may not read whole"
        raise Refusal(reason, f"give --auth with an identity that has the admin permission there, or {advice}")
    return list(above.acl)
