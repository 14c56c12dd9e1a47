"""Reads PKCS12 (RFC 7292) data that `cryptography` does not expose: iteration counts, extra keys, trusted entries.

Only `iteration_counts` reads a file before the library has checked its password and its integrity.
The part that holds the certificates is decrypted here, in the schemes that keytool and openssl write.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Iterator
from itertools import cycle, islice

from cryptography.hazmat.decrepit.ciphers.algorithms import TripleDES
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from znoded.net.tls.der import Element, elements
from znoded.net.tls.key_derivation import count_of, iterations_in

_PBES2, _PBKDF2 = "1.2.840.113549.1.5.13", "1.2.840.113549.1.5.12"
_TRIPLE_DES, _RC2_128, _RC2_40 = (f"1.2.840.113549.1.12.1.{number}" for number in (3, 5, 6))
#: The size of each cipher's key.
_LEGACY_KEY_BYTES = {_TRIPLE_DES: 24, _RC2_128: 16, _RC2_40: 5}
_AES_KEY_BYTES = {f"2.16.840.1.101.3.4.1.{number}": size for number, size in ((2, 16), (22, 24), (42, 32))}
_HASHES = {f"1.2.840.113549.2.{number}": f"sha{bits}" for number, bits in enumerate((1, 224, 256, 384, 512), 7)}
_SEQUENCE = 0x30
_UNSUPPORTED = "its certificates are encrypted in an unsupported way; convert it with keytool -importkeystore"

#: PITABLE of RFC 2268.
_RC2_TABLE = bytes.fromhex(
    "d978f9c419ddb5ed28e9fd794aa0d89dc67e37832b76538e624c6488448bfba2179a59f587b34f1361456d8d09817d32"
    "bd8f40eb86b77b0bf09521225c6b4e8254d66593ce60b21c7356c014a78cf1dc1275ca1f3bbee4d1423dd430a33cb626"
    "6fbf0eda4669075727f21d9bbc944303f811c7f690ef3ee706c3d52fc8661ed708e8eade8052eef784aa72ac354d6a2a"
    "961ad2715a1549744b9fd05e0418a4ecc2e0416e0f51cbcc2491af50a1f47039997c3a8523b8b47afc02365b25559731"
    "2d5dfa98e38a92ae05df2910676cbac9d300e6cfe19ea82c6316013f58e289a90d38341bab33ffb0bb480c5fb9b1cd2e"
    "c5f3db47e5a59c770aa62068fe7fc1ad"
)


def decrypt(scheme: Element, encrypted: bytes, password: str) -> bytes:
    """Decrypt with the AlgorithmIdentifier `scheme`, and return the plaintext with its padding. Raises ValueError."""
    name, parameters = scheme.parts
    if name.oid == _PBES2:
        return _pbes2(parameters, encrypted, password)
    if name.oid not in _LEGACY_KEY_BYTES:
        raise ValueError(_UNSUPPORTED)
    salt, iterations = parameters.parts
    seed = (password + "\0").encode("utf-16-be"), salt.octets, int.from_bytes(iterations.content)
    key, iv = _legacy_key(*seed, 1, _LEGACY_KEY_BYTES[name.oid]), _legacy_key(*seed, 2, 8)
    if name.oid == _TRIPLE_DES:
        return Cipher(TripleDES(key), modes.CBC(iv)).decryptor().update(encrypted)
    return _rc2_cbc(key, iv, encrypted)


def _pbes2(parameters: Element, encrypted: bytes, password: str) -> bytes:
    (derivation, options), (cipher, iv) = (each.parts for each in parameters.parts)
    if derivation.oid != _PBKDF2 or cipher.oid not in _AES_KEY_BYTES:
        raise ValueError(_UNSUPPORTED)
    salt, iterations, *optional = options.parts
    digest = next((_HASHES.get(each.parts[0].oid) for each in optional if each.tag == _SEQUENCE), "sha1")
    if digest is None:
        raise ValueError(_UNSUPPORTED)
    count = int.from_bytes(iterations.content)
    key = hashlib.pbkdf2_hmac(digest, password.encode(), salt.octets, count, _AES_KEY_BYTES[cipher.oid])
    return Cipher(algorithms.AES(key), modes.CBC(iv.octets)).decryptor().update(encrypted)


def _legacy_key(password: bytes, salt: bytes, iterations: int, purpose: int, size_bytes: int) -> bytes:
    """Derive a key or IV from a password, as in RFC 7292, B.2, with SHA-1."""
    source = b"".join(_repeated(each, -(-len(each) // 64) * 64) for each in (salt, password))
    key = b""
    while len(key) < size_bytes:
        digest = bytes([purpose]) * 64 + source
        for _ in range(iterations):
            digest = hashlib.sha1(digest, usedforsecurity=False).digest()
        key += digest
        step = int.from_bytes(_repeated(digest, 64)) + 1
        blocks = (int.from_bytes(source[start : start + 64]) for start in range(0, len(source), 64))
        source = b"".join(((block + step) % (1 << 512)).to_bytes(64) for block in blocks)
    return key[:size_bytes]


def _repeated(data: bytes, size_bytes: int) -> bytes:
    return bytes(islice(cycle(data), size_bytes))


def _rc2_cbc(key: bytes, iv: bytes, encrypted: bytes) -> bytes:
    """Decrypt RC2-CBC (RFC 2268). Java 8 and OpenSSL 1 use 40-bit keys, which `cryptography` does not support."""
    size, expanded = len(key), list(key)
    for index in range(size, 128):
        expanded.append(_RC2_TABLE[(expanded[-1] + expanded[index - size]) & 0xFF])
    expanded[128 - size] = _RC2_TABLE[expanded[128 - size]]
    for index in reversed(range(128 - size)):
        expanded[index] = _RC2_TABLE[expanded[index + 1] ^ expanded[index + size]]
    keys = struct.unpack("<64H", bytes(expanded))
    plain, previous = bytearray(), struct.unpack("<4H", iv)
    for block in struct.iter_unpack("<4H", encrypted):
        words = list(block)
        for round_number in reversed(range(16)):
            for at, shift in (3, 5), (2, 3), (1, 2), (0, 1):
                rotated = words[at] >> shift | words[at] << 16 - shift
                mixed = (words[at - 1] & words[at - 2]) + (~words[at - 1] & words[at - 3])
                words[at] = (rotated - keys[4 * round_number + at] - mixed) & 0xFFFF
            if round_number in (5, 11):
                for at in 3, 2, 1, 0:
                    words[at] = (words[at] - keys[words[at - 1] & 63]) & 0xFFFF
        plain += struct.pack("<4H", *(word ^ other for word, other in zip(words, previous, strict=True)))
        previous = block
    return bytes(plain)


_DATA, _ENCRYPTED_DATA = "1.2.840.113549.1.7.1", "1.2.840.113549.1.7.6"
_KEY_BAG, _ENCRYPTED_KEY_BAG, _CERTIFICATE_BAG = (f"1.2.840.113549.1.12.10.1.{number}" for number in (1, 2, 3))
#: The attribute by which Java marks a trusted entry.
_TRUSTED_KEY_USAGE = "2.16.840.1.113894.746875.1.1"


def iteration_counts(data: bytes) -> Iterator[int]:
    """Yield the key derivation iteration counts of a PKCS12 file's checksum and of each of its parts.

    Raises ValueError for a malformed file. The message says if the file is truncated, which `cryptography` does not.
    """
    for checksum in next(elements(data)).parts[2:]:
        digest, _salt, *count = checksum.parts
        yield iterations_in(digest) + sum(map(count_of, count))
    for kind, content in _safes(data):
        yield iterations_in(next(elements(content.octets)) if kind == _DATA else content)


def private_keys(data: bytes) -> Iterator[tuple[bytes, bool]]:
    """Yield (PKCS8 data, is encrypted) for each private key in a PKCS12 file. Keys are in unencrypted containers."""
    for kind, content in _safes(data):
        for bag in next(elements(content.octets)).parts if kind == _DATA else ():
            bag_kind, value, *_ = bag.parts
            if bag_kind.oid in (_KEY_BAG, _ENCRYPTED_KEY_BAG):
                yield value.content, bag_kind.oid == _ENCRYPTED_KEY_BAG


def trusted_certificates(data: bytes, password: str) -> Iterator[bytes]:
    """Yield the DER of each certificate that Java has marked as trusted. Raises ValueError."""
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
