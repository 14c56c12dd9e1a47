"""The table of authentication schemes (digest, sasl, x509, ip and others), shared by the server and the CLI.

An identity is a scheme and an id. `access/auth.py` assigns identities to clients, and `tree/acl.py` matches them.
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
_IPV6 = re.compile(rb"[0-9A-Fa-f:]+")  # ZooKeeper accepts neither scope ids nor embedded IPv4
_PRINCIPAL = re.compile(rb"[^/@]*(?:/[^/@]*)?@[^/@]*")  # a part may be empty
# The X.509 name pattern must be unambiguous, or a long invalid name causes catastrophic backtracking. Possessive
# quantifiers are used only on single characters: on groups they are broken before Python 3.11.5 (CPython issue 106052).
# The keywords are those that Java accepts.
_X509_KEYWORD = (
    rb"CN|C|L|ST?|OU?|T|IP|STREET|DC|DNQ(?:UALIFIER)?|SURNAME|GIVENNAME|INITIALS|GENERATION|EMAIL(?:ADDRESS)?|UID"
    rb"|SERIALNUMBER"
)
_X509_OID = rb"(?:OID\.)?(?:[01]\.[1-3]?[0-9]|2\.[0-9]++)(?:\.[0-9]++)*"
_X509_VALUE = rb"\"[^\"]*\"|#(?:[0-9A-F]{2})+|(?!#)(?:[^,+\"\\<>;]++|\\.)*"
_X509_ATTRIBUTE = rb"\s*+(?:%s|%s)\s*+=\s*+(?:%s)" % (_X509_KEYWORD, _X509_OID, _X509_VALUE)
#: Compiled on first use, since every command imports this module.
_X509_NAME = rb"(?si)%s(?:[,;+]%s)*" % (_X509_ATTRIBUTE, _X509_ATTRIBUTE)


class Match(Enum):
    """How the id in an ACL entry is matched against a client's identities."""

    EQUAL = auto()
    ANYONE = auto()
    #: The addresses in the network that the entry names.
    NETWORK = auto()


class Scheme(NamedTuple):
    """An authentication scheme. Fields that affect the meaning of an ACL must never change after a release."""

    name: bytes
    #: Validates an id for a stored ACL or a tenant's role. None if the scheme is not allowed there.
    is_valid: Callable[[bytes], bool] | None = None
    #: What an id looks like, for messages.
    form: str = ""
    #: The feature level from which ACLs and roles may use the scheme.
    level: Level = Level.BASE
    match: Match = Match.EQUAL
    #: The id that matches every entry of the scheme.
    wildcard: bytes = b""
    #: Whether its identities count as authenticated, so that the ACL entry `auth` expands to them.
    is_user: bool = False
    #: Whether the server verifies logins. Only then can it keep clients out, or appear in `auth.superusers`.
    is_verified: bool = False
    #: Whether ids are USER:HASH. The hash is shown only in an ACL, to a client with the ADMIN permission.
    has_hash: bool = False
    #: For an optional scheme: the `Config` attribute that enables it, the key to set, and a description for messages.
    enabled_by: str = ""
    setting: str = ""
    needs: str = ""
    #: The `TreeOptions` flag that must be set before an ACL may use the scheme.
    acl_option: str = ""

    @property
    def text(self) -> str:
        """The scheme's name as a string, as used in the configuration and on the command line."""
        return self.name.decode()

    def is_enabled(self, config: object) -> bool:
        """Return whether `config`, a `Config`, lets clients authenticate with this scheme."""
        return not self.enabled_by or bool(attrgetter(self.enabled_by)(config))


def _is_digest_id(acl_id: bytes) -> bool:
    # Java's split leaves out empty parts at the end.
    return len(acl_id.rstrip(b":").split(b":")) == 2


def _is_principal(acl_id: bytes) -> bool:
    return b"@" not in acl_id or _PRINCIPAL.fullmatch(acl_id) is not None


def _is_x509_name(acl_id: bytes) -> bool:
    return not acl_id or re.fullmatch(_X509_NAME, acl_id) is not None


def parse_network(acl_id: bytes) -> tuple[int, int, int] | None:
    """Parse `address` or `address/bits` into (address as an int, width in bits, prefix length); None if invalid."""
    text, slash, bits_text = acl_id.partition(b"/")
    address = parse_address(text)
    if address is None or (slash and not _OCTET.fullmatch(bits_text)):
        return None
    number, width_bits = address
    bits = int(bits_text) if slash else width_bits
    return (number, width_bits, bits) if 0 <= bits <= width_bits else None


def parse_address(text: bytes) -> tuple[int, int] | None:
    """Parse an IP address into (address as an int, width of 32 or 128 bits); None if invalid."""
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
#: The scheme of a login with the operator token, which grants `acl.SUPER`, and of an operator's reconfig request.
OPERATOR = Scheme(b"operator")

SCHEMES = {scheme.name: scheme for scheme in (DIGEST, SASL, X509, IP, WORLD, AUTH, SUPERUSER, OPERATOR)}
#: The schemes allowed in `auth.superusers` and in `auth.require`, by name.
VERIFIED = {scheme.text: scheme for scheme in SCHEMES.values() if scheme.is_verified}
REQUIRABLE = VERIFIED | {scheme.text: scheme for scheme in SCHEMES.values() if scheme.is_user or scheme is IP}
_UNKNOWN = Scheme(b"")


def scheme_of(name: bytes | None) -> Scheme:
    """Look up a scheme by name. An unknown name, as in an imported ACL, gives a Scheme with default fields."""
    return SCHEMES.get(name or b"", _UNKNOWN)


def forms_of(schemes: Iterable[Scheme]) -> str:
    """Describe the id formats of two or more schemes, for a message: "sasl:NAME or x509:SUBJECT"."""
    *others, last = (f"{scheme.text}:{scheme.form}" for scheme in schemes)
    return f"{', '.join(others)} or {last}"
