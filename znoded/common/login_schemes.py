"""The login schemes: one row for each, with all that the server and the client commands need to know of it.

An identity is a scheme and an id. `access/auth.py` gives identities to clients, and `tree/acl.py` matches them.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Iterable
from enum import Enum, auto
from operator import attrgetter
from typing import NamedTuple

from znoded.common.feature_level import Level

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


class Match(Enum):
    """Which identities an ACL entry stands for."""

    EQUAL = auto()
    ANYONE = auto()
    #: The addresses in the network that the entry names.
    NETWORK = auto()


class Scheme(NamedTuple):
    """The traits of a scheme. All that decides what an ACL means is fixed once its level is released."""

    name: bytes
    #: Whether an id may stand in a stored ACL or a tenant's role. None: no id of this scheme may.
    is_valid: Callable[[bytes], bool] | None = None
    #: What an id looks like, for messages.
    form: str = ""
    #: The feature level from which ACLs and roles may have it.
    level: Level = Level.BASE
    match: Match = Match.EQUAL
    #: The id that matches every entry of the scheme.
    wildcard: bytes = b""
    #: It counts as authenticated: the ACL entry `auth` stands for it.
    is_user: bool = False
    #: The server checks who gets an id. So requiring it keeps somebody out, and `auth.superusers` may name one.
    is_verified: bool = False
    #: The id is USER:HASH. The hash is shown only in an ACL, to a client with the right ADMIN.
    has_hash: bool = False
    #: If the scheme has to be configured: the attribute of `Config` that is then true, the key to set, and in words.
    enabled_by: str = ""
    setting: str = ""
    needs: str = ""
    #: The field of `TreeOptions` without which an ACL may not have it.
    acl_option: str = ""

    @property
    def text(self) -> str:
        """The name as the configuration and the command line have it."""
        return self.name.decode()

    def is_enabled(self, config: object) -> bool:
        """Whether a client can get an identity of this scheme under a `Config`."""
        return not self.enabled_by or bool(attrgetter(self.enabled_by)(config))


def _is_digest_id(acl_id: bytes) -> bool:
    # Java's split leaves out empty parts at the end.
    return len(acl_id.rstrip(b":").split(b":")) == 2


def _is_principal(acl_id: bytes) -> bool:
    return b"@" not in acl_id or _PRINCIPAL.fullmatch(acl_id) is not None


def _is_x509_name(acl_id: bytes) -> bool:
    return not acl_id or _X509_NAME.fullmatch(acl_id) is not None


def parse_network(acl_id: bytes) -> tuple[int, int, int] | None:
    """The number, the width in bits and the bits that count of `address` or `address/bits`; None if it is neither."""
    text, slash, bits_text = acl_id.partition(b"/")
    address = parse_address(text)
    if address is None or (slash and not _OCTET.fullmatch(bits_text)):
        return None
    number, width_bits = address
    bits = int(bits_text) if slash else width_bits
    return (number, width_bits, bits) if 0 <= bits <= width_bits else None


def parse_address(text: bytes) -> tuple[int, int] | None:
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


DIGEST = Scheme(b"digest", _is_digest_id, "USER:HASH", is_user=True, has_hash=True)
SASL = Scheme(
    b"sasl",
    _is_principal,
    "NAME",
    wildcard=b"super",
    is_user=True,
    is_verified=True,
    enabled_by="auth.has_sasl",
    setting="auth.sasl_users",
    needs="SASL users (auth.sasl_users, or a JAAS file)",
    acl_option="sasl_ids",
)
X509 = Scheme(
    b"x509",
    _is_x509_name,
    "SUBJECT",
    is_user=True,
    is_verified=True,
    enabled_by="knows_x509",
    setting="client.tls.client_ca",
    needs="TLS with client certificates",
    acl_option="x509_ids",
)
#: Every client has the identity of its address.
IP = Scheme(b"ip", lambda name: parse_network(name) is not None, "ADDRESS[/BITS]", match=Match.NETWORK)
WORLD = Scheme(b"world", lambda name: name == b"anyone", "anyone", match=Match.ANYONE)
#: In the ACL of a request only: it is replaced by the sender's authenticated identities.
AUTH = Scheme(b"auth")
#: Its one identity, `acl.SUPER`, passes every ACL.
SUPERUSER = Scheme(b"super")
#: A login with the operator token, which gives `acl.SUPER`; and the sender of an operator's reconfig.
OPERATOR = Scheme(b"operator")

SCHEMES = {scheme.name: scheme for scheme in (DIGEST, SASL, X509, IP, WORLD, AUTH, SUPERUSER, OPERATOR)}
#: By their names as text, those that `auth.superusers` may have, and those that `auth.require` may.
VERIFIED = {scheme.text: scheme for scheme in SCHEMES.values() if scheme.is_verified}
REQUIRABLE = VERIFIED | {scheme.text: scheme for scheme in SCHEMES.values() if scheme.is_user or scheme is IP}
_UNKNOWN = Scheme(b"")


def scheme_of(name: bytes | None) -> Scheme:
    """The row of a name; one without any trait for an unknown name, as an ACL from ZooKeeper can have."""
    return SCHEMES.get(name or b"", _UNKNOWN)


def forms_of(schemes: Iterable[Scheme]) -> str:
    """The identities of two or more schemes, for a message: "sasl:NAME or x509:SUBJECT"."""
    *others, last = (f"{scheme.text}:{scheme.form}" for scheme in schemes)
    return f"{', '.join(others)} or {last}"
