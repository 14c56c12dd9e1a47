"""Applies `common/acl_rule.py` to a znode whose creator names no ACL. Part of the log's meaning from level 8."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING

from znoded.common import acls
from znoded.common.acl_rule import INHERIT, Caller, NoAcl, Undeletable, Use, choose_acl
from znoded.common.feature_level import Level
from znoded.common.login_schemes import scheme_of
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.records import Acl
from znoded.tree.acl import CREATE, DELETE, READ, WRITE, Acls, Identities, allowed

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: The name of the refusal if no ACL is right. Its value is 1 for a contender that could not be deleted, else 0.
LOCKED_OUT = "locked_out"
_USES: dict[Acls, int] = {(Acl(int(use), INHERIT.scheme.encode(), INHERIT.id.encode()),): use for use in Use}


def requested_use(tree: Tree, acl: Acls) -> int:
    """Return the `Use` if a create's ACL asks the server to choose one, and otherwise 0."""
    return _USES.get(acl, 0) if len(acl) == 1 and tree.level >= Level.INHERITED_ACLS else 0


# Cached, so that a create costs no more below a long ACL. The cache is small, since an ACL can have a megabyte.
@lru_cache(16)
def child_acl(parent: Acls, identities: Identities, use: int) -> Acls:
    """Return the ACL for a znode that `identities` create below one with the ACL `parent`. Raises NoAcl."""
    entries = [acls.Entry(perms, _id(scheme, name)) for perms, scheme, name in parent]
    logins = [_id(*each) for each in identities if scheme_of(each[0]).is_user]

    def perms(_: acls.Acl) -> int:
        return sum(perm for perm in (READ, WRITE, CREATE, DELETE) if allowed(parent, perm, identities))

    chosen = choose_acl(entries, Caller(perms, lambda: logins), use)
    if chosen is entries:
        return parent
    return tuple(Acl(each.perms, *(text.encode("latin-1") for text in each.id)) for each in chosen)


def inherited_acl(tree: Tree, parent: Acls, use: int) -> Acls | None:
    """Return the ACL to store for a znode that the current command creates below the ACL `parent`. Raises Refused."""
    identities = tree.sender()
    if tree.undo is not None:  # this bounds the work of a transaction, as for the entries that `auth` adds
        tree.undo.added_acl_entries += len(parent) + len(identities)
    try:
        return tree.requested_acl(child_acl(parent, identities, use))
    except NoAcl as error:
        raise Refused(ErrorCode.NO_AUTH, LOCKED_OUT, int(isinstance(error, Undeletable))) from None


def _id(scheme: bytes | None, name: bytes | None) -> acls.Id:
    return acls.Id((scheme or b"").decode("latin-1"), (name or b"").decode("latin-1"))
