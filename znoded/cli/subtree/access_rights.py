"""What ACLs allow a connection, and how two ACLs compare. An ACL is a sequence of Kazoo's entries."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kazoo.exceptions import UnimplementedError
from kazoo.security import ACL, Id

from znoded.cli.connection.zk_client import Connection
from znoded.common.kazoo_types import KazooLike
from znoded.common.login_schemes import AUTH, DIGEST, IP, WORLD, scheme_of
from znoded.jute.ops import Op, Perm
from znoded.jute.primitives import Reader
from znoded.jute.records import Acl, WhoAmIReply
from znoded.recipes.connection import send_request
from znoded.tree.acl import READ, SUPER, Acls, Identity, allowed, digest_id, shown_id

_ANYONE = Id(WORLD.text, "anyone")


class Rights:
    """Those of one connection."""

    def __init__(self, identities: Sequence[Identity], is_complete: bool = True) -> None:
        self._is_complete = is_complete
        self._identities = identities
        #: Without ADMIN an ACL is shown without its hashes, so the user's name must do.
        self._matching = [
            *identities,
            *((of, shown_id(of, name) + b":x") for of, name in identities if scheme_of(of).has_hash),
        ]

    @classmethod
    def of(cls, connection: Connection, client: KazooLike) -> Rights:
        """Asks the server."""
        digests = [(DIGEST.name, digest_id(secret.encode())) for of, secret in client.auth_data if of == DIGEST.text]
        try:
            return cls([*sorted(digests), *(each for each in who_am_i(connection, client) if each[0] != DIGEST.name)])
        except UnimplementedError:  # ZooKeeper before 3.7
            return cls(sorted(digests), is_complete=False)

    def missing(self, acl: Sequence[Any], needed: int) -> list[Perm]:
        """Those of the needed permissions that the ACL does not give. In doubt, the server is left to decide."""
        if not self._is_complete and any(entry.id.scheme not in (DIGEST.text, WORLD.text) for entry in acl):
            return []
        stored = stored_acl(acl) if needed else ()
        wanted = (Perm.CREATE, Perm.DELETE, Perm.READ, Perm.WRITE, Perm.ADMIN)
        return [perm for perm in wanted if perm & needed and not allowed(stored, perm, self._matching)]

    def resolved(self, acl: Sequence[Any]) -> list[Any]:
        """The ACL as the server would store it, with this caller's logins for the scheme `auth`."""
        logins = [
            Id(of.decode(), name.decode(errors="replace")) for of, name in self._identities if scheme_of(of).is_user
        ]
        return [
            ACL(perms, each) for perms, who in acl for each in (logins if logins and who.scheme == AUTH.text else [who])
        ]

    def own_entries(self) -> list[Any]:
        """Entries that let this caller write, also in a later run. Others share an address, so it gets no READ."""
        if SUPER in self._identities:
            return [ACL(0, _ANYONE)]  # an ACL cannot be empty
        ids = [Id(scheme.decode(), name.decode(errors="replace")) for scheme, name in self._identities]
        logins = [ACL(int(Perm.ALL), each) for each in ids if each.scheme != IP.text]
        return logins or [ACL(int(Perm.ALL) & ~READ, each) for each in ids]


def stored_acl(acl: Sequence[Any]) -> Acls:
    """In the server's form."""
    return tuple(Acl(entry.perms, entry.id.scheme.encode(), (entry.id.id or "").encode()) for entry in acl)


def is_open(acl: Sequence[Any]) -> bool:
    """Whether an ACL allows everybody everything."""
    return _granted(acl, _ANYONE) == Perm.ALL


def without_hashes(acl: Sequence[Any]) -> set[tuple[int, str, str]]:
    """What a reader without ADMIN can compare."""
    return {
        (perms, scheme, name.partition(":")[0] if scheme_of(scheme.encode()).has_hash else name or "")
        for perms, (scheme, name) in acl
    }


def has_no_other_readers(acl: Sequence[Any], other: Sequence[Any]) -> bool:
    """Whether all who may read by `acl` may read by `other`."""
    return all(_granted(other, entry.id) & READ for entry in acl if entry.perms & READ)


def grants_more(acl: Sequence[Any], other: Sequence[Any]) -> bool:
    """Whether `acl` gives somebody a permission that `other` does not."""
    return any(entry.perms & ~_granted(other, entry.id) for entry in acl)


def intersection(acl: Sequence[Any], other: Sequence[Any]) -> list[Any]:
    """What both ACLs grant."""
    ids = dict.fromkeys(entry.id for entry in (*acl, *other))
    return [ACL(perms, each) for each in ids if (perms := _granted(acl, each) & _granted(other, each))]


def _granted(acl: Sequence[Any], identity: Any) -> int:
    perms = 0
    for entry in acl:
        if entry.id in (identity, _ANYONE):
            perms |= entry.perms
    return perms


def who_am_i(connection: Connection, client: KazooLike, record: bytes = b"") -> list[tuple[bytes, bytes]]:
    """The scheme and the id of each identity of the connection. A digest identity has only its user."""
    reply = connection.result(
        send_request(client, Op.WHO_AM_I, record, lambda data, at: WhoAmIReply.decode(Reader(data, at)))
    )
    return [(each.scheme or b"", each.user or b"") for each in reply.client_infos or ()]
