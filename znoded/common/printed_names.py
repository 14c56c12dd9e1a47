"""Parses a certificate's subject in the form of RFC 4514, as Java's getName() and `openssl -nameopt RFC2253` print it.

Values are compared exactly, as ZooKeeper compares them.
"""

from __future__ import annotations

import re
from functools import lru_cache

from cryptography import x509

from znoded.common.asn1 import name_parts, string_bytes

#: A distinguished name: its parts (RDNs) in certificate order, each a set of (attribute type, value) pairs.
Name = tuple[frozenset[tuple[str, str]], ...]

#: The attribute types that RFC 2253 gives a keyword; Java writes all others as dotted numbers.
KEYWORDS = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
_OPENSSL_KEYWORDS = {
    "2.5.4.4": "SN",
    "2.5.4.5": "serialNumber",
    "2.5.4.9": "street",
    "2.5.4.12": "title",
    "2.5.4.13": "description",
    "2.5.4.15": "businessCategory",
    "2.5.4.17": "postalCode",
    "2.5.4.41": "name",
    "2.5.4.42": "GN",
    "2.5.4.43": "initials",
    "2.5.4.44": "generationQualifier",
    "2.5.4.46": "dnQualifier",
    "2.5.4.65": "pseudonym",
    "2.5.4.72": "role",
    "2.5.4.97": "organizationIdentifier",
    "1.2.840.113549.1.9.1": "emailAddress",
    "1.2.840.113549.1.9.2": "unstructuredName",
    "1.3.6.1.4.1.311.60.2.1.1": "jurisdictionL",
    "1.3.6.1.4.1.311.60.2.1.2": "jurisdictionST",
    "1.3.6.1.4.1.311.60.2.1.3": "jurisdictionC",
}
#: Hides an attribute's type from `cryptography`, whose limits on lengths refuse keytool's default, C=Unknown.
_UNCHECKED = "2.999."
_TYPES = {
    word: x509.ObjectIdentifier(_UNCHECKED + oid) for oid, word in (*KEYWORDS.items(), *_OPENSSL_KEYWORDS.items())
}
#: T61String, UniversalString and BMPString; the other strings are UTF-8.
_ENCODINGS = {0x14: "latin-1", 0x1C: "utf-32-be", 0x1E: "utf-16-be"}
#: What `cryptography` misreads: a whole value in hex, and in older releases escaped UTF-8.
_HEX = re.compile(r"(?P<type>(?:^|[,+])[\w.]+=)#(?P<value>\w+)|(?P<bytes>(?:\\[89A-Fa-f]\w)+)|\\.")


def decode_name(der: bytes) -> Name:
    """Decode a distinguished name from DER. A value that is not valid text is represented by its hex encoding."""
    return tuple(frozenset((kind, _text(value)) for kind, value in part) for part in name_parts(der))


def attributes_of(name: Name) -> list[tuple[str, str]]:
    """Return the (attribute type, value) pairs of a distinguished name, last part first."""
    return [attribute for part in reversed(name) for attribute in sorted(part)]


@lru_cache(maxsize=1024)
def parse_name(text: str) -> Name:
    """Parse a distinguished name from text. Raises ValueError, whose text is the expected form."""
    try:
        name = x509.Name.from_rfc4514_string(_HEX.sub(_without_hex, text), _TYPES)
    except ValueError:
        raise ValueError(
            'a subject such as "CN=ops,O=Example", with no blanks around "," and "=": what '
            '`openssl x509 -noout -subject -nameopt RFC2253 -in CERTIFICATE` prints after "subject="'
        ) from None
    return tuple(
        frozenset((each.oid.dotted_string.removeprefix(_UNCHECKED), str(each.value)) for each in part)
        for part in name.rdns
    )


def _without_hex(found: re.Match[str]) -> str:
    if found["value"]:
        value = _text(bytes.fromhex(found["value"]))
        return found["type"] + re.sub(r"[\x00-\x7f]", lambda each: f"\\{ord(each[0]):02x}", value)
    return bytes.fromhex(found["bytes"].replace("\\", "")).decode() if found["bytes"] else found[0]


def _text(value: bytes) -> str:
    try:
        return string_bytes(value).decode(_ENCODINGS.get(value[0], "utf-8"))
    except ValueError:
        return f"\0#{value.hex()}"
