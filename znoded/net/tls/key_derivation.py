"""Limits the key derivation work of opening an encrypted key or key store. No library checks the iteration counts."""

from __future__ import annotations

import base64
import math
import re
from collections.abc import Iterable

from znoded.net.tls.der import CONSTRUCTED, Element, elements

#: The limit for a whole file. Java allows 5 million each for a store's checksum, its certificates and a key.
MAX_ITERATIONS = 15_000_000
#: scrypt takes 128 bytes for each step, so a step counts as this many iterations.
SCRYPT_WEIGHT = 16

_INTEGER, _OID = 0x02, 0x06
_SCRYPT = "1.3.6.1.4.1.11591.4.11"
#: The schemes of PKCS5 and PKCS12. The parameters of those that derive a key begin with a salt and a count.
_ITERATED = ("1.2.840.113549.1.5.", "1.2.840.113549.1.12.1.")
_PEM_KEY = re.compile(rb"-----BEGIN ENCRYPTED PRIVATE KEY-----([^-]*)-----END")


def check_iterations(counts: Iterable[int]) -> None:
    """Raise ValueError if the iteration counts add up to more than `MAX_ITERATIONS`."""
    if sum(counts) > MAX_ITERATIONS:
        raise ValueError(
            f"opening it takes more than {MAX_ITERATIONS} iterations of key derivation: it is damaged, or must be "
            "saved again with a lower iteration count"
        )


def check_pem_keys(pem: bytes) -> None:
    """Raise ValueError if the encrypted keys in a PEM file need more than `MAX_ITERATIONS` in total."""
    check_iterations(iterations_in(key) for block in _PEM_KEY.findall(pem) for key in elements(base64.b64decode(block)))


def iterations_in(element: Element) -> int:
    """Return the total iteration count of all key derivations in an ASN.1 element. Raises ValueError."""
    parts = element.parts if element.tag & CONSTRUCTED else []
    own = 0
    if len(parts) > 1 and parts[0].tag == _OID and parts[1].tag & CONSTRUCTED:
        numbers = [count_of(each) for each in parts[1].parts if each.tag == _INTEGER]
        if parts[0].oid == _SCRYPT:
            own = SCRYPT_WEIGHT * math.prod(numbers[:3])
        elif numbers and parts[0].oid.startswith(_ITERATED):
            own = numbers[0]
    return own + sum(map(iterations_in, parts))


def count_of(integer: Element) -> int:
    """Return the value of an ASN.1 INTEGER, capped at `MAX_ITERATIONS + 1`."""
    return min(int.from_bytes(integer.content), MAX_ITERATIONS + 1)
