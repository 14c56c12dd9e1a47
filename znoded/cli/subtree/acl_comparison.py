"""Compares ACLs, without knowing a client's identities. An ACL here is a sequence of Kazoo's `ACL` entries."""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

from kazoo.security import ACL, Id

from znoded.cli.subtree.acl_text import lacks_hash
from znoded.cli.subtree.tree_reader import Znode
from znoded.common.login_schemes import WORLD, scheme_of
from znoded.jute.ops import Perm

ANYONE = Id(WORLD.text, "anyone")


def is_open(acl: Sequence[Any]) -> bool:
    """Return whether an ACL grants all permissions to world:anyone."""
    return _granted(acl, ANYONE) == Perm.ALL


def without_hashes(acl: Sequence[Any]) -> set[tuple[int, str, str]]:
    """Return an ACL as a set of (perms, scheme, id) without password hashes, which only ADMIN may read."""
    return {
        (perms, scheme, name.partition(":")[0] if scheme_of(scheme.encode()).has_hash else name or "")
        for perms, (scheme, name) in acl
    }


def has_no_other_readers(acl: Sequence[Any], other: Sequence[Any]) -> bool:
    """Return whether every identity that `acl` allows to read is also allowed to read by `other`."""
    return all(_granted(other, entry.id) & Perm.READ for entry in acl if entry.perms & Perm.READ)


def grants_more(acl: Sequence[Any], other: Sequence[Any]) -> bool:
    """Return whether `acl` grants any identity a permission that `other` does not."""
    return any(entry.perms & ~_granted(other, entry.id) for entry in acl)


def intersection(acl: Sequence[Any], other: Sequence[Any]) -> list[Any]:
    """Return an ACL with only the permissions that both ACLs grant."""
    ids = dict.fromkeys(entry.id for entry in (*acl, *other))
    return [ACL(perms, each) for each in ids if (perms := _granted(acl, each) & _granted(other, each))]


def _granted(acl: Sequence[Any], identity: Any) -> int:
    perms = 0
    for entry in acl:
        if entry.id in (identity, ANYONE):
            perms |= entry.perms
    return perms


def hides_hashes(znode: Znode) -> bool:
    """Return whether the server masked the password hashes in the znode's ACL."""
    return any(map(_is_masked, znode.acl))


@lru_cache(256)
def _is_masked(entry: Any) -> bool:
    return lacks_hash(entry) and bool(entry.id.id.endswith(":x"))
