"""Client-side permission checks. An ACL here is a sequence of Kazoo's `ACL` entries."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kazoo.exceptions import UnimplementedError
from kazoo.security import ACL, Id

from znoded.cli.connection.zk_client import Connection
from znoded.common.acl_rule import Caller
from znoded.common.acls import ALL, ANYONE
from znoded.common.kazoo_types import KazooLike
from znoded.common.login_schemes import AUTH, DIGEST, IP, WORLD, scheme_of
from znoded.jute.ops import Op, Perm
from znoded.jute.primitives import Reader, encode_int
from znoded.jute.records import Acl, WhoAmIReply
from znoded.recipes.connection import send_request
from znoded.tree.acl import READ, SUPER, Acls, Identity, allowed, digest_id, shown_id
from znoded.tree.tenants.policy import MORE_ROLES, ROLES, ROLES_REQUEST


class Rights:
    """A connection's authenticated identities, used to predict which operations an ACL will allow it."""

    def __init__(self, identities: Sequence[Identity], is_complete: bool = True) -> None:
        self._is_complete = is_complete
        self._identities = identities
        #: The identities plus their masked forms (`user:x`), since getACL hides password hashes without ADMIN.
        self._matching = [
            *identities,
            *((of, shown_id(of, name) + b":x") for of, name in identities if scheme_of(of).has_hash),
        ]

    @classmethod
    def of(cls, connection: Connection, client: KazooLike) -> Rights:
        """Create `Rights` from the client's identities: its own digest logins, and the others that whoAmI reports."""
        digests = [(DIGEST.name, digest_id(secret.encode())) for of, secret in client.auth_data if of == DIGEST.text]
        try:
            return cls([*sorted(digests), *(each for each in who_am_i(connection, client) if each[0] != DIGEST.name)])
        except UnimplementedError:  # ZooKeeper before 3.7
            return cls(sorted(digests), is_complete=False)

    def missing(self, acl: Sequence[Any], needed: int) -> list[Perm]:
        """Return the `needed` permissions that the ACL denies this connection. If unsure, assume they are granted."""
        if not self._is_complete and any(entry.id.scheme not in (DIGEST.text, WORLD.text) for entry in acl):
            return []
        return self.unproved(acl, needed)

    def unproved(self, acl: Sequence[Any], needed: int) -> list[Perm]:
        """Return the `needed` permissions that the ACL grants to none of this connection's known identities."""
        stored = stored_acl(acl) if needed else ()
        wanted = (Perm.CREATE, Perm.DELETE, Perm.READ, Perm.WRITE, Perm.ADMIN)
        return [perm for perm in wanted if perm & needed and not allowed(stored, perm, self._matching)]

    def resolved(self, acl: Sequence[Any]) -> list[Any]:
        """Return the ACL as the server would store it, with `auth` entries expanded to this connection's logins."""
        logins = self._logins()
        return [
            ACL(perms, each) for perms, who in acl for each in (logins if logins and who.scheme == AUTH.text else [who])
        ]

    def _logins(self) -> list[Any]:
        users = ((of, name) for of, name in self._identities if scheme_of(of).is_user)
        return [Id(of.decode(), name.decode(errors="replace")) for of, name in users]

    @property
    def caller(self) -> Caller:
        """This connection, as the rule for new ACLs takes it."""
        return Caller(lambda acl: ALL - sum(self.missing(acl, ALL)), self._logins)

    def own_entries(self) -> list[Any]:
        """Return ACL entries that let this client write to a znode, now and in a later run of the command.

        If the client has no login, the entries name its IP address and omit READ, since other clients may share the
        address.
        """
        if SUPER in self._identities:
            return [ACL(0, ANYONE)]  # an ACL cannot be empty
        ids = [Id(scheme.decode(), name.decode(errors="replace")) for scheme, name in self._identities]
        logins = [ACL(int(Perm.ALL), each) for each in ids if each.scheme != IP.text]
        return logins or [ACL(int(Perm.ALL) & ~READ, each) for each in ids]


def stored_acl(acl: Sequence[Any]) -> Acls:
    """Convert a Kazoo ACL to the server's representation."""
    return tuple(Acl(entry.perms, entry.id.scheme.encode(), (entry.id.id or "").encode()) for entry in acl)


def who_am_i(connection: Connection, client: KazooLike, record: bytes = b"") -> list[tuple[bytes, bytes]]:
    """Send whoAmI and return the connection's identities as (scheme, id). A digest id is only the user name."""
    reply = connection.result(
        send_request(client, Op.WHO_AM_I, record, lambda data, at: WhoAmIReply.decode(Reader(data, at)))
    )
    return [(each.scheme or b"", each.user or b"") for each in reply.client_infos or ()]


def own_roles(connection: Connection, client: KazooLike) -> list[tuple[str, str]]:
    """Fetch the client's tenant roles as (role, path), with a whoAmI request. ZooKeeper reports none."""
    roles: list[tuple[str, str]] = []
    start: bytes | None = b"0"
    while start is not None:
        page = who_am_i(connection, client, ROLES_REQUEST + encode_int(int(start)))
        texts = ((role.decode(errors="replace"), path.decode(errors="replace")) for role, path in page)
        roles += [(role, path) for role, path in texts if role in ROLES]
        start = dict(page).get(MORE_ROLES)
    return roles
