"""Compares certificates and revocation lists with the standard library alone: installed packages may be broken."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

from znoded.deploy.installer.system import checksum

ISSUER, SUBJECT = 2, 4
_VERSION_TAG = 0xA0
_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----(.*?)-----END", re.DOTALL)
_LIST = re.compile(rb"\S.*?^-----END [^\n]*", re.DOTALL | re.MULTILINE)
_REVOKED_KEY = re.compile(rb"^Revoked key \w+", re.MULTILINE)


def names_in(content: bytes, field: int) -> tuple[str, ...]:
    """Return a checksum of one name in each certificate of a PEM file. `field` is ISSUER or SUBJECT."""
    names = []
    for text in _CERTIFICATE.findall(content):
        with suppress(ValueError, IndexError, StopIteration):
            signed = next(_der_values(next(_der_values(base64.b64decode(text)))))
            names.append(checksum(next(islice(_der_values(signed), field, None))))
    return tuple(names)


def _der_values(der: bytes) -> Iterator[bytes]:
    """Yield the content of each value of a DER sequence, except a certificate's optional version."""
    while der:
        start, length = 2, der[1]
        if length & 0x80:
            start += length & 0x7F
            length = int.from_bytes(der[2:start])
        if der[0] != _VERSION_TAG:
            yield der[start : start + length]
        der = der[start + length :]


def lists_as_pem(content: bytes) -> bytes:
    """Convert revocation lists from DER or PEM to PEM with Unix line endings."""
    if re.match(rb"\x30[\x80-\x8f]", content):
        lines = re.findall(b".{1,64}", base64.b64encode(content))
        return b"\n".join([b"-----BEGIN X509 CRL-----", *lines, b"-----END X509 CRL-----\n"])
    return content.replace(b"\r", b"")


def further_lists(installed: bytes, bundled: bytes) -> bytes:
    """Return the `installed` revocation lists that must be kept alongside the new ones in `bundled`.

    A list is kept if it revokes a key that is not revoked in `bundled`, or if znoded did not write it.
    """
    if not (_REVOKED_KEY.search(installed) or _REVOKED_KEY.search(bundled)):
        return b""
    lines = {b"", *lists_as_pem(bundled).splitlines()}
    lists = _LIST.findall(lists_as_pem(installed))
    return b"".join(each + b"\n" for each in lists if set(_REVOKED_KEY.findall(each) or each.splitlines()) - lines)
