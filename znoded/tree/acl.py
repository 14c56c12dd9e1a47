"""ACLs: permission checks, validation, sharing of equal ACLs, and redaction of password hashes."""

from __future__ import annotations

import base64
import hashlib
import hmac
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import TypeAlias

from znoded.common.feature_level import CURRENT
from znoded.common.login_schemes import (
    AUTH,
    IP,
    SCHEMES,
    SUPERUSER,
    WORLD,
    Match,
    parse_address,
    parse_network,
    scheme_of,
)
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import Perm
from znoded.jute.primitives import JuteError, readable
from znoded.jute.records import ACL_VECTOR, Acl
from znoded.tree.options import TreeOptions

#: An identity of a connection as (scheme, id), such as ("ip", its address) or ("digest", "user:hash").
Identity: TypeAlias = tuple[bytes, bytes]
Identities: TypeAlias = tuple[Identity, ...]
Acls: TypeAlias = tuple[Acl, ...]

#: The superuser's identity, which passes every permission check.
SUPER: Identity = (SUPERUSER.name, b"")

#: Everyone may do everything. A znode with this ACL has no entry in `Tree.acls`.
OPEN_ACL: Acls = (Acl(Perm.ALL, WORLD.name, b"anyone"),)
OPEN_ACL_RECORD = ACL_VECTOR.encode(OPEN_ACL)
READ_ONLY_ACL: Acls = (Acl(int(Perm.READ), WORLD.name, b"anyone"),)

READ, WRITE, CREATE, DELETE, ADMIN = (
    int(perm) for perm in (Perm.READ, Perm.WRITE, Perm.CREATE, Perm.DELETE, Perm.ADMIN)
)

#: A stored ACL with more entries than this is a `LongAcl`.
SHORT_ACL_ENTRIES = 4
#: A client with more identities than this has them stored as `ManyIdentities`.
FEW_IDENTITIES = 4

# Lookup tables derived from `SCHEMES`, to keep `allowed` fast.
_FOR_ANYONE = frozenset(name for name, scheme in SCHEMES.items() if scheme.match is Match.ANYONE)
_BY_NETWORK = frozenset(name for name, scheme in SCHEMES.items() if scheme.match is Match.NETWORK)
_WILDCARDS: dict[bytes | None, Identity] = {
    name: (name, scheme.wildcard) for name, scheme in SCHEMES.items() if scheme.wildcard
}


class LongAcl(tuple[Acl, ...]):
    """An ACL that caches its hash, size, encoding and index, since one multi can use it tens of thousands of times."""

    def __hash__(self) -> int:
        return self._hash

    @cached_property
    def _hash(self) -> int:
        return super().__hash__()

    @cached_property
    def size_bytes(self) -> int:
        """The approximate memory size of the ACL."""
        return size_bytes(tuple(self))

    @cached_property
    def encoded(self) -> bytes:
        """The ACL encoded as a jute vector."""
        return ACL_VECTOR.encode(self)

    @cached_property
    def rights(self) -> _Rights:
        """The permissions that the ACL grants, indexed by identity."""
        return _Rights(self)


class ManyIdentities(tuple[Identity, ...]):
    """A client's identities, indexed for fast lookup: one request can need tens of thousands of ACL checks."""

    def __init__(self, identities: Identities) -> None:
        self._set = frozenset(identities)
        self._hash = hash(identities)
        self.addresses = tuple(identity for identity in identities if identity[0] in _BY_NETWORK)
        #: A cache key for these identities that does not keep them in memory.
        self.token = object()

    def __hash__(self) -> int:
        return self._hash

    def __contains__(self, identity: object) -> bool:
        return identity in self._set


def indexed_identities(identities: Identities) -> Identities:
    """Wrap a long tuple of identities in `ManyIdentities` for fast lookup; return a short tuple unchanged."""
    return ManyIdentities(identities) if len(identities) > FEW_IDENTITIES else identities


class _Rights:
    """An index of the permissions that an ACL grants to each identity. It must agree with the function `allowed`."""

    __slots__ = ("_by_id", "_by_network", "_last", "_world_perms")

    def __init__(self, acl: Acls) -> None:
        self._world_perms = 0
        self._last: tuple[object, int] = None, 0  # the last `ManyIdentities.token` seen, and its permissions
        self._by_id: dict[bytes | None, dict[bytes | None, int]] = {}
        #: (address width in bits, host bits) -> network prefix -> permissions.
        self._by_network: dict[tuple[int, int], dict[int, int]] = {}
        for perms, scheme, acl_id in acl:
            ids = self._by_id.setdefault(scheme, {})
            ids[acl_id] = ids.get(acl_id, 0) | perms
            if scheme in _FOR_ANYONE:
                self._world_perms |= perms
            elif wildcard := _WILDCARDS.get(scheme):
                ids[wildcard[1]] = ids.get(wildcard[1], 0) | perms
            elif scheme in _BY_NETWORK and (wanted := _known_network(acl_id or b"")):
                number, width_bits, bits = wanted
                host_bits = width_bits - bits
                networks = self._by_network.setdefault((width_bits, host_bits), {})
                networks[number >> host_bits] = networks.get(number >> host_bits, 0) | perms

    def granted_to(self, identities: Iterable[Identity]) -> int:
        """Return the union of the permission bits that the ACL grants to these identities."""
        if type(identities) is not ManyIdentities:
            return self._granted_to_each(identities)
        if self._last[0] is not identities.token:
            self._last = identities.token, self._granted_to_many(identities)
        return self._last[1]

    def _granted_to_many(self, identities: ManyIdentities) -> int:
        """Return the permission bits that the ACL grants to `identities`, looping over the shorter of the two."""
        if len(identities) <= sum(map(len, self._by_id.values())):
            return self._granted_to_each(identities)
        perms = self._granted_to_each(identities.addresses)
        for scheme, ids in self._by_id.items():
            for acl_id, granted in ids.items():
                if (scheme, acl_id) in identities:
                    perms |= granted
        return perms

    def _granted_to_each(self, identities: Iterable[Identity]) -> int:
        perms = self._world_perms
        for scheme, identity_id in identities:
            ids = self._by_id.get(scheme)
            if ids is None:
                continue
            perms |= ids.get(identity_id, 0)
            if scheme in _BY_NETWORK and (address := _known_address(identity_id)):
                for (width_bits, host_bits), networks in self._by_network.items():
                    if width_bits == address[1]:
                        perms |= networks.get(address[0] >> host_bits, 0)
        return perms


def indexed(acl: Acls) -> Acls:
    """Wrap a long ACL in `LongAcl` for fast checks; return a short ACL unchanged."""
    return LongAcl(acl) if len(acl) > SHORT_ACL_ENTRIES and type(acl) is not LongAcl else acl


def encode_acl(acl: Acls | None) -> bytes:
    """Encode an ACL as a jute vector."""
    return acl.encoded if type(acl) is LongAcl else ACL_VECTOR.encode(acl)


def digest_id(user_password: bytes) -> bytes:
    """Return the digest id `user:hash` for `user:password`. Without a colon, the whole text is also the user."""
    user = user_password.partition(b":")[0]
    return user + b":" + base64.b64encode(hashlib.sha1(user_password).digest())


def allowed(acl: Acls | None, perms: int, identities: Collection[Identity]) -> bool:
    """Return whether `acl` grants any of the bits in `perms` to any of `identities`. None is the open ACL."""
    if acl is None:
        return True
    if type(acl) is LongAcl:
        return SUPER in identities or bool(acl.rights.granted_to(identities) & perms)
    for entry_perms, scheme, acl_id in acl:
        if not entry_perms & perms:
            continue
        if (scheme, acl_id) in identities or scheme in _FOR_ANYONE:
            return True
        if scheme in _BY_NETWORK:
            for identity_scheme, address in identities.addresses if type(identities) is ManyIdentities else identities:
                if identity_scheme == scheme and _address_matches(address, acl_id or b""):
                    return True
        elif scheme in _WILDCARDS and _WILDCARDS[scheme] in identities:
            return True
    return SUPER in identities


def fix_acl(acl: Acls | None, identities: Iterable[Identity], options: TreeOptions, level: int = CURRENT) -> Acls:
    """Validate a requested ACL, drop its duplicates, and expand its `auth` entries to the sender's identities.

    Schemes newer than the cluster's feature `level` are not accepted. Raises Refused (INVALID_ACL, or QUOTA_EXCEEDED
    for too many entries), or JuteError if a required id is null. See docs/internals/protocol.md, 6.3 and 6.4.
    """
    fixed: list[Acl] = []
    for entry in dict.fromkeys(acl or ()):
        if entry.scheme == AUTH.name:
            known = (identity for identity in identities if scheme_of(identity[0]).level <= level)
            expanded = [Acl(entry.perms, *identity) for identity in known if scheme_of(identity[0]).is_user]
            if not expanded:
                raise Refused(ErrorCode.INVALID_ACL)
            fixed += expanded
        elif _is_valid(entry, options, level):
            fixed.append(entry)
        else:
            raise Refused(ErrorCode.INVALID_ACL)
        if len(fixed) > options.acl_entries:
            raise Refused(ErrorCode.QUOTA_EXCEEDED, "limits.acl_entries", options.acl_entries)
    if not fixed:
        raise Refused(ErrorCode.INVALID_ACL)
    return indexed(tuple(fixed))


def _is_valid(entry: Acl, options: TreeOptions, level: int) -> bool:
    scheme = scheme_of(entry.scheme)
    if (
        scheme.is_valid is None
        or scheme.level > level
        or (scheme.acl_option and not getattr(options, scheme.acl_option))
    ):
        return False
    if entry.id is None:
        raise JuteError("an ACL entry without an id")
    return scheme.is_valid(entry.id)


# Cached, because the same addresses recur in every request.
_known_address = lru_cache(4096)(parse_address)
_known_network = lru_cache(4096)(parse_network)


@lru_cache(4096)
def _address_matches(address_text: bytes, acl_id: bytes) -> bool:
    address, wanted = _known_address(address_text), _known_network(acl_id)
    if address is None or wanted is None or address[1] != wanted[1]:
        return False
    number, width_bits, bits = wanted
    return (address[0] ^ number) >> (width_bits - bits) == 0


def redacted(acl: Acls) -> Acls:
    """Return the ACL without its password hashes, as getACL shows it to clients without ADMIN."""
    return tuple(
        Acl(perms, scheme, shown_id(scheme, acl_id or b"") + b":x" if scheme_of(scheme).has_hash else acl_id)
        for perms, scheme, acl_id in acl
    )


def shown_id(scheme: bytes | None, name: bytes) -> bytes:
    """Return an ACL id as ZooKeeper displays it, without any password hash."""
    return readable(name.partition(b":")[0]) if scheme_of(scheme).has_hash else name


def public_id(scheme: bytes | None, name: bytes) -> bytes | None:
    """Return an ACL id without its password hash, so that it is safe to log or show.

    Returns None if a digest login lacked the colon of `user:password`, since its user name is then the password.
    """
    if not scheme_of(scheme).has_hash:
        return name
    user = name.partition(b":")[0]
    return None if hmac.compare_digest(digest_id(user), name) else user


def login_texts(identities: Iterable[Identity]) -> list[str]:
    """Format each identity except the IP address as `scheme:name`, without secrets."""
    logins = ((scheme, public_id(scheme, name)) for scheme, name in identities if scheme != IP.name)
    return [(scheme + b":" + name if name else scheme).decode(errors="replace") for scheme, name in logins]


def size_bytes(acl: Acls) -> int:
    """Estimate the memory size of an ACL."""
    if type(acl) is LongAcl:
        return acl.size_bytes
    total_bytes = 0
    for _, _, acl_id in acl:
        total_bytes += len(acl_id or b"") + 32
    return total_bytes


#: The cache of requested ACLs is cleared when it exceeds this size, as measured by `size_bytes`.
MAX_REQUESTED_BYTES = 256 * 1024


@dataclass(slots=True)
class _Shared:
    acl: Acls
    znodes: int = 0


class SharedAcls:
    """A reference-counted pool in which equal ACLs share one object. The tree's memory estimate relies on that."""

    def __init__(self) -> None:
        self._by_acl: dict[Acls, _Shared] = {}
        #: (id of a requested ACL, identities) -> (that ACL, held so that its id is not reused; the ACL to store).
        self._requested: dict[tuple[int, Identities], tuple[Acls | None, Acls | None]] = {}
        self._requested_bytes = 0
        self._options: TreeOptions | None = None

    def resolve(self, acl: Acls | None, identities: Identities, options: TreeOptions, level: int) -> Acls | None:
        """Validate a requested ACL, with caching. Return the ACL to store, None if open. Raises like `fix_acl`."""
        key = id(acl), identities  # without `level`: a new level always comes with a new options object
        known = self._requested.get(key) if options is self._options else None
        if known is None:
            fixed = fix_acl(acl, identities, options, level)
            if options is not self._options or self._requested_bytes > MAX_REQUESTED_BYTES:
                self._requested, self._requested_bytes, self._options = {}, 0, options
            known = self._requested[key] = acl, self.stored(fixed)
            self._requested_bytes += size_bytes(acl or ()) + size_bytes(fixed)
            self._requested_bytes += sum(len(name) + 32 for _, name in identities)
        return known[1]

    def znodes_with(self, acl: Acls) -> int:
        shared = self._by_acl.get(acl)
        return shared.znodes if shared else 0

    def stored(self, acl: Acls) -> Acls | None:
        """Return the object that a znode stores for `acl`: None if it is open, and the pool's copy if it has one."""
        if acl == OPEN_ACL:
            return None
        shared = self._by_acl.get(acl)
        return shared.acl if shared else indexed(acl)

    def add(self, acl: Acls) -> Acls:
        """Add one znode's reference to `acl`, and return the shared object for that znode to store."""
        shared = self._by_acl.get(acl)
        if shared is None:
            acl = indexed(acl)
            shared = self._by_acl[acl] = _Shared(acl)
        shared.znodes += 1
        return shared.acl

    def remove(self, acl: Acls) -> None:
        """Release one znode's reference to `acl`."""
        shared = self._by_acl[acl]
        shared.znodes -= 1
        if not shared.znodes:
            del self._by_acl[acl]
