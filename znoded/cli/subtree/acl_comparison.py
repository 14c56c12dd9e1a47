"""Compares ACLs whose password hashes the server may have hidden. `common/acls.py` has the other comparisons."""

from __future__ import annotations

from znoded.cli.subtree.tree_reader import Znode
from znoded.common.acls import Acl, is_masked
from znoded.common.login_schemes import scheme_of


def without_hashes(acl: Acl) -> set[tuple[int, str, str]]:
    """Return an ACL as a set of (perms, scheme, id) without password hashes, which only ADMIN may read."""
    return {
        (perms, scheme, name.partition(":")[0] if scheme_of(scheme.encode()).has_hash else name or "")
        for perms, (scheme, name) in acl
    }


def hides_hashes(znode: Znode) -> bool:
    """Return whether the server masked the password hashes in the znode's ACL."""
    return any(is_masked(entry.id) for entry in znode.acl)
