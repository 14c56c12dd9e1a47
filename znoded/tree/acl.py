"""Access control: who is who, what an ACL allows, and which ACLs may be stored (protocol facts 6)."""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import re
from collections.abc import Collection, Iterable
from functools import cached_property, lru_cache
from typing import TypeAlias

from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Perm
from znoded.jute.primitives import JuteError, readable
from znoded.jute.records import ACL_VECTOR, Acl
from znoded.tree.options import TreeOptions
from znoded.tree.refusal import Refused

#: A scheme and an id in it, as a connection has gained them: ("ip", its address), ("digest", "user:hash").
Identity: TypeAlias = tuple[bytes, bytes]
Identities: TypeAlias = tuple[Identity, ...]
Acls: TypeAlias = tuple[Acl, ...]

#: Who has this identity may do everything.
SUPER: Identity = (b"super", b"")

#: Everyone may do everything. A znode with this ACL has no entry in `Tree.acls`.
OPEN_ACL: Acls = (Acl(Perm.ALL, b"world", b"anyone"),)
OPEN_ACL_RECORD = ACL_VECTOR.encode(OPEN_ACL)

READ, WRITE, CREATE, DELETE, ADMIN = (
    int(perm) for perm in (Perm.READ, Perm.WRITE, Perm.CREATE, Perm.DELETE, Perm.ADMIN)
)

#: With more entries, a stored ACL is a `LongAcl`.
SHORT_ACL_ENTRIES = 4

_AUTHENTICATED_SCHEMES = frozenset((b"digest", b"sasl", b"x509"))
_OCTET = re.compile(rb"[+-]?[0-9]{1,10}")
_IPV6 = re.compile(rb"[0-9A-Fa-f:]+")  # ZooKeeper takes neither scopes nor dotted ends
_PRINCIPAL = re.compile(rb"[^/@]*(?:/[^/@]*)?@[^/@]*")  # a part may be empty
# There must be one way only to read a name: else a long wrong one takes for ever. Hence the possessive repetitions, of
# single characters only: those of groups are wrong in Python 3.11 before 3.11.5 (its issue 106052). The keywords are
# those that Java knows.
_X509_KEYWORD = (
    rb"CN|C|L|ST?|OU?|T|IP|STREET|DC|DNQ(?:UALIFIER)?|SURNAME|GIVENNAME|INITIALS|GENERATION|EMAIL(?:ADDRESS)?|UID"
    rb"|SERIALNUMBER"
)
_X509_OID = rb"(?:OID\.)?(?:[01]\.[1-3]?[0-9]|2\.[0-9]++)(?:\.[0-9]++)*"
_X509_VALUE = rb"\"[^\"]*\"|#(?:[0-9A-F]{2})+|(?!#)(?:[^,+\"\\<>;]++|\\.)*"
_X509_ATTRIBUTE = rb"\s*+(?:%s|%s)\s*+=\s*+(?:%s)" % (_X509_KEYWORD, _X509_OID, _X509_VALUE)
_X509_NAME = re.compile(rb"%s(?:[,;+]%s)*" % (_X509_ATTRIBUTE, _X509_ATTRIBUTE), re.DOTALL | re.IGNORECASE)


class LongAcl(tuple[Acl, ...]):
    """An ACL that computes once what takes a pass over its entries: one multi can use it tens of thousands of times."""

    def __hash__(self) -> int:
        return self._hash

    @cached_property
    def _hash(self) -> int:
        return super().__hash__()

    @cached_property
    def size_bytes(self) -> int:
        """See the function of this name."""
        return size_bytes(tuple(self))

    @cached_property
    def encoded(self) -> bytes:
        """As a vector."""
        return ACL_VECTOR.encode(self)

    @cached_property
    def rights(self) -> _Rights:
        """The entries, indexed."""
        return _Rights(self)


class _Rights:
    """What an ACL grants, by identity. It has to agree with `allowed`."""

    __slots__ = ("_by_id", "_by_network", "_of_sasl_super", "_of_world")

    def __init__(self, acl: Acls) -> None:
        self._of_world = self._of_sasl_super = 0
        self._by_id: dict[bytes | None, dict[bytes | None, int]] = {}
        #: By the width of an address and its bits that do not count, then by those that do.
        self._by_network: dict[tuple[int, int], dict[int, int]] = {}
        for perms, scheme, acl_id in acl:
            ids = self._by_id.setdefault(scheme, {})
            ids[acl_id] = ids.get(acl_id, 0) | perms
            if scheme == b"world":
                self._of_world |= perms
            elif scheme == b"sasl":
                self._of_sasl_super |= perms
            elif scheme == b"ip" and (wanted := _known_address_range(acl_id or b"")):
                number, width_bits, bits = wanted
                host_bits = width_bits - bits
                networks = self._by_network.setdefault((width_bits, host_bits), {})
                networks[number >> host_bits] = networks.get(number >> host_bits, 0) | perms

    def of(self, identities: Iterable[Identity]) -> int:
        """The rights of these identities together."""
        perms = self._of_world
        for scheme, identity_id in identities:
            ids = self._by_id.get(scheme)
            if ids is None:
                continue
            perms |= ids.get(identity_id, 0)
            if scheme == b"sasl" and identity_id == b"super":
                perms |= self._of_sasl_super
            elif scheme == b"ip" and (address := _known_address(identity_id)):
                for (width_bits, host_bits), networks in self._by_network.items():
                    if width_bits == address[1]:
                        perms |= networks.get(address[0] >> host_bits, 0)
        return perms


def indexed(acl: Acls) -> Acls:
    """The same ACL, in the form to keep it in."""
    return LongAcl(acl) if len(acl) > SHORT_ACL_ENTRIES and type(acl) is not LongAcl else acl


def encode_acl(acl: Acls | None) -> bytes:
    """An ACL as a vector."""
    return acl.encoded if type(acl) is LongAcl else ACL_VECTOR.encode(acl)


def digest_id(user_password: bytes) -> bytes:
    """The id of scheme digest for `user:password`; without a colon, the whole text is the user and is hashed."""
    user = user_password.partition(b":")[0]
    return user + b":" + base64.b64encode(hashlib.sha1(user_password).digest())


def allowed(acl: Acls | None, perms: int, identities: Collection[Identity]) -> bool:
    """Whether one of `identities` has one of the rights `perms` by `acl` (None: the open one)."""
    if acl is None:
        return True
    if type(acl) is LongAcl:
        return SUPER in identities or bool(acl.rights.of(identities) & perms)
    for entry_perms, scheme, acl_id in acl:
        if entry_perms & perms and (
            (scheme, acl_id) in identities or scheme == b"world" or _includes(scheme, acl_id, identities)
        ):
            return True
    return SUPER in identities


def _includes(scheme: bytes | None, acl_id: bytes | None, identities: Collection[Identity]) -> bool:
    """Whether an entry stands for one of `identities` without naming it."""
    if scheme == b"ip":
        for identity_scheme, address in identities:
            if identity_scheme == scheme and _address_matches(address, acl_id or b""):
                return True
    return scheme == b"sasl" and (b"sasl", b"super") in identities


def fix_acl(acl: Acls | None, identities: Iterable[Identity], options: TreeOptions) -> Acls:
    """The ACL to store for the one in a request: without duplicates, `auth` entries replaced by who is asking.

    Raises Refused (INVALID_ACL, or QUOTA_EXCEEDED above the limit of entries) or, for a null id where one is needed,
    JuteError (protocol facts 6.3, 6.4, 1.1).
    """
    fixed: list[Acl] = []
    for entry in dict.fromkeys(acl or ()):
        if entry.scheme == b"auth":
            mine = [Acl(entry.perms, *identity) for identity in identities if identity[0] in _AUTHENTICATED_SCHEMES]
            if not mine:
                raise Refused(ErrorCode.INVALID_ACL)
            fixed += mine
        elif _is_valid(entry, options):
            fixed.append(entry)
        else:
            raise Refused(ErrorCode.INVALID_ACL)
        if len(fixed) > options.acl_entries:
            raise Refused(ErrorCode.QUOTA_EXCEEDED)
    if not fixed:
        raise Refused(ErrorCode.INVALID_ACL)
    return indexed(tuple(fixed))


def _is_valid(entry: Acl, options: TreeOptions) -> bool:
    scheme, acl_id = entry.scheme, entry.id
    check = {
        b"world": _is_anyone,
        b"digest": _is_digest_id,
        b"ip": _is_address_range,
        b"sasl": _is_principal if options.sasl_ids else None,
        b"x509": _is_x509_name if options.x509_ids else None,
    }.get(scheme or b"")
    if check is None:
        return False
    if acl_id is None:
        raise JuteError("an ACL entry without an id")
    return check(acl_id)


def _is_anyone(acl_id: bytes) -> bool:
    return acl_id == b"anyone"


def _is_digest_id(acl_id: bytes) -> bool:
    # Java's split leaves out empty parts at the end.
    return len(acl_id.rstrip(b":").split(b":")) == 2


def _is_principal(acl_id: bytes) -> bool:
    return b"@" not in acl_id or _PRINCIPAL.fullmatch(acl_id) is not None


def _is_x509_name(acl_id: bytes) -> bool:
    return not acl_id or _X509_NAME.fullmatch(acl_id) is not None


def _is_address_range(acl_id: bytes) -> bool:
    return _address_range(acl_id) is not None


def _address_range(acl_id: bytes) -> tuple[int, int, int] | None:
    """The number, the width in bits and the bits that count of `address` or `address/bits`; None if it is neither."""
    text, slash, bits_text = acl_id.partition(b"/")
    address = _address(text)
    if address is None or (slash and not _OCTET.fullmatch(bits_text)):
        return None
    number, width_bits = address
    bits = int(bits_text) if slash else width_bits
    return (number, width_bits, bits) if 0 <= bits <= width_bits else None


def _address(text: bytes) -> tuple[int, int] | None:
    """An address as a number and its width in bits (32 or 128), or None."""
    octets = text.split(b".")
    if len(octets) == 4 and all(_OCTET.fullmatch(octet) and 0 <= int(octet) <= 255 for octet in octets):
        return int.from_bytes(bytes([int(octet) for octet in octets]), "big"), 32
    if not _IPV6.fullmatch(text):
        return None
    try:
        return int(ipaddress.IPv6Address(text.decode("ascii"))), 128
    except ValueError:
        return None


# The same addresses come with each request: they are parsed once.
_known_address = lru_cache(4096)(_address)
_known_address_range = lru_cache(4096)(_address_range)


@lru_cache(4096)
def _address_matches(address_text: bytes, acl_id: bytes) -> bool:
    address, wanted = _known_address(address_text), _known_address_range(acl_id)
    if address is None or wanted is None or address[1] != wanted[1]:
        return False
    number, width_bits, bits = wanted
    return (address[0] ^ number) >> (width_bits - bits) == 0


def redacted(acl: Acls) -> Acls:
    """The ACL as getACL shows it to who lacks ADMIN: without the hashes (protocol facts 6.5)."""
    return tuple(
        Acl(perms, scheme, shown_user(acl_id or b"") + b":x") if scheme == b"digest" else Acl(perms, scheme, acl_id)
        for perms, scheme, acl_id in acl
    )


def shown_user(digest_text: bytes) -> bytes:
    """The user of an id of scheme digest, without the hash."""
    return readable(digest_text.partition(b":")[0])


def size_bytes(acl: Acls) -> int:
    """About what it takes to keep an ACL."""
    if type(acl) is LongAcl:
        return acl.size_bytes
    total_bytes = 0
    for _, _, acl_id in acl:
        total_bytes += len(acl_id or b"") + 32
    return total_bytes
