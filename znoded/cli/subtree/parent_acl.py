"""Applies `common/acl_rule.py` to a new znode without a source, and finds the ancestor whose ACL it inherits."""

from __future__ import annotations

from functools import cache

from kazoo.exceptions import NoAuthError

from znoded.cli.connection.kazoo_errors import failure
from znoded.cli.subtree.paths import parent_path
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import LiveTree, Znode, missing_levels
from znoded.common.acl_rule import Caller, NoAcl, ParentHidden, Use, choose_acl, unmasked
from znoded.common.acls import Acl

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


def inherited_acl(
    path: str, above: Znode | None, caller: Caller, advice: str = CREATE_FIRST, use: Use = Use.VALUE
) -> Acl:
    """Return the ACL for the new znode `path`, whose deepest existing ancestor is `above`. Raises Refusal."""
    try:
        return choose_acl(unmasked(above.acl if above else (), caller), caller, use)
    except NoAcl as error:
        raise refusal_of(path, error, advice) from None


def refusal_of(path: str, error: NoAcl, advice: str) -> Refusal:
    """Return the refusal of a znode for which no ACL is right. `advice` says how the user can name one."""
    login = "an identity that has the admin permission there" if isinstance(error, ParentHidden) else "a login"
    return Refusal(f"{path}: permission denied: {error}", f"give --auth with {login}, or {advice}")


def caller_of(tree: LiveTree) -> Caller:
    """Return the tree's client as a `Caller`, which asks the server for its identities only if they matter."""

    @cache
    def known() -> Caller:
        from znoded.cli.subtree.access_rights import Rights  # slow to import

        return Rights.of(tree.connection, tree.client).caller

    return Caller(lambda acl: known().perms(acl), lambda: known().logins())
