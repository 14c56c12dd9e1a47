"""Compares ACLs, without knowing a client's identities. The entries have the shape of Kazoo's, so those work too."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple, TypeAlias

READ, WRITE, CREATE, DELETE, ADMIN, ALL = 1, 2, 4, 8, 16, 31


class Id(NamedTuple):
    scheme: str
    id: str


class Entry(NamedTuple):
    perms: int
    id: Id


#: A sequence of `Entry`, or of Kazoo's `ACL`.
Acl: TypeAlias = Sequence[Any]

ANYONE = Id("world", "anyone")
OPEN: Acl = (Entry(ALL, ANYONE),)


def granted(acl: Acl, identity: Id) -> int:
    """Return the permissions of the entries that name `identity` or world:anyone."""
    perms = 0
    for entry in acl:
        if entry.id in (identity, ANYONE):
            perms |= entry.perms
    return perms


def is_open(acl: Acl) -> bool:
    """Return whether an ACL grants all permissions to world:anyone."""
    return granted(acl, ANYONE) == ALL


def grants_more(acl: Acl, other: Acl, perms: int = ALL) -> bool:
    """Return whether `acl` grants any identity one of `perms` that `other` does not."""
    return any(entry.perms & perms & ~granted(other, entry.id) for entry in acl)


def has_no_other_readers(acl: Acl, other: Acl) -> bool:
    """Return whether every identity that `acl` allows to read is also allowed to read by `other`."""
    return not grants_more(acl, other, READ)


def intersection(acl: Acl, other: Acl) -> list[Entry]:
    """Return an ACL with only the permissions that both ACLs grant."""
    ids = dict.fromkeys(entry.id for entry in (*acl, *other))
    return [Entry(perms, each) for each in ids if (perms := granted(acl, each) & granted(other, each))]


def masked(identity: Id) -> Id:
    """Return an id as getACL shows it to a client without ADMIN, which is without a password hash."""
    return Id("digest", f"{identity.id.partition(':')[0]}:x") if identity.scheme == "digest" else identity


def is_masked(identity: Id) -> bool:
    """Return whether the server has hidden the password hash of this id."""
    return identity.scheme == "digest" and identity.id.endswith(":x")
