"""Formats distinguished names exactly as Java does.

An x509 identity in a ZooKeeper ACL is the certificate's subject as `X500Principal.getName()` formats it: RFC 2253, with
some quirks. An ACL matches only if the text is the same byte for byte, so it is built from the name's DER encoding.
"""

from __future__ import annotations

from cryptography.x509 import Certificate

from znoded.common.asn1 import name_parts, string_bytes, subject_of
from znoded.common.printed_names import KEYWORDS

#: The ASN.1 types that have a text: UTF8String, PrintableString, T61String, IA5String, GeneralString and BMPString.
#: Java 17 reads the bytes of them all as UTF-8, even where that makes no sense, and writes the other types in hex.
STRING_TAGS = frozenset((0x0C, 0x13, 0x14, 0x16, 0x1B, 0x1E))
SHOWN_SUBJECT_CHARACTERS = 200
ESCAPED = ',=+<>#;"\\'


def quoted_subject(certificate: Certificate) -> str:
    """Return the certificate's subject for use in a message: quoted, truncated, and with control characters escaped."""
    return repr(subject_rfc2253(certificate).decode()[:SHOWN_SUBJECT_CHARACTERS])


def subject_rfc2253(certificate: Certificate) -> bytes:
    """The subject as Java's X500Principal.getName() gives it, which is what x509 ACLs hold (protocol.md 13)."""
    return rfc2253(subject_of(certificate.tbs_certificate_bytes)).encode()


def rfc2253(name: bytes) -> str:
    """Format a DER-encoded name like `X500Principal.getName()`, with the most specific part first."""
    return ",".join("+".join(_assertion(*each) for each in part) for part in reversed(name_parts(name)))


def _assertion(kind: str, value: bytes) -> str:
    if kind not in KEYWORDS or value[0] not in STRING_TAGS:
        return f"{KEYWORDS.get(kind, kind)}=#{value.hex()}"
    return f"{KEYWORDS[kind]}={_escaped(string_bytes(value).decode(errors='replace'))}"


def _escaped(value: str) -> str:
    text = "".join(f"\\{each}" if each in ESCAPED else each for each in value).replace("\0", "\\00")
    inner = text.strip(" \r")
    start = text.find(inner) if inner else len(text)
    outside = (text[:start], text[start + len(inner) :])
    before, after = ("".join(f"\\{each}" for each in part) for part in outside)
    return before + inner + after
