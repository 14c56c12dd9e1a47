"""What `cryptography` does not tell of a PKCS12 file (RFC 7292): its cost, its further keys, Java's trusted entries.

Only `iteration_counts` reads a file before the library has checked its password and its integrity.
"""

from __future__ import annotations

from collections.abc import Iterator

from znoded.net.tls.der import Element, elements
from znoded.net.tls.key_derivation import count_of, iterations_in
from znoded.net.tls.pkcs12_ciphers import decrypt

_DATA, _ENCRYPTED_DATA = "1.2.840.113549.1.7.1", "1.2.840.113549.1.7.6"
_KEY_BAG, _ENCRYPTED_KEY_BAG, _CERTIFICATE_BAG = (f"1.2.840.113549.1.12.10.1.{number}" for number in (1, 2, 3))
#: The attribute by which Java marks a trusted entry.
_TRUSTED_KEY_USAGE = "2.16.840.1.113894.746875.1.1"


def iteration_counts(data: bytes) -> Iterator[int]:
    """Of the checksum and of each part. Raises ValueError, and says if a file is cut short, unlike the library."""
    for checksum in next(elements(data)).parts[2:]:
        digest, _salt, *count = checksum.parts
        yield iterations_in(digest) + sum(map(count_of, count))
    for kind, content in _safes(data):
        yield iterations_in(next(elements(content.octets)) if kind == _DATA else content)


def private_keys(data: bytes) -> Iterator[tuple[bytes, bool]]:
    """Each key as PKCS8, and whether it is encrypted. Keys are in the parts that are not encrypted as a whole."""
    for kind, content in _safes(data):
        for bag in next(elements(content.octets)).parts if kind == _DATA else ():
            bag_kind, value, *_ = bag.parts
            if bag_kind.oid in (_KEY_BAG, _ENCRYPTED_KEY_BAG):
                yield value.content, bag_kind.oid == _ENCRYPTED_KEY_BAG


def trusted_certificates(data: bytes, password: str) -> Iterator[bytes]:
    """The DER of each trusted entry. Raises ValueError."""
    for kind, content in _safes(data):
        for bag in _bags(kind, content, password):
            bag_kind, value, *attributes = bag.parts
            names = [attribute.parts[0].oid for each in attributes for attribute in each.parts]
            if bag_kind.oid == _CERTIFICATE_BAG and _TRUSTED_KEY_USAGE in names:
                yield value.parts[0].parts[1].parts[0].octets


def _safes(data: bytes) -> Iterator[tuple[str, Element]]:
    _version, envelope, *_ = next(elements(data)).parts
    for safe in next(elements(envelope.parts[1].parts[0].octets)).parts:
        kind, content = safe.parts
        yield kind.oid, content.parts[0]


def _bags(kind: str, content: Element, password: str) -> list[Element]:
    if kind == _DATA:
        return next(elements(content.octets)).parts
    if kind != _ENCRYPTED_DATA:
        return []
    _kind, scheme, encrypted = content.parts[1].parts
    return next(elements(decrypt(scheme, encrypted.octets, password))).parts
