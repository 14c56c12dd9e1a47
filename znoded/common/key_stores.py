"""Reads Java key stores and trust stores. The format, PKCS12 or JKS, is detected from the content.

The keys to present in a handshake are chosen by the rules of Java's PKIX key manager.
"""

from __future__ import annotations

import hashlib
import hmac
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from io import BytesIO
from typing import NamedTuple, TypeVar

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import load_der_private_key, pkcs12
from cryptography.x509 import Certificate, InvalidVersion, load_der_x509_certificate, load_pem_x509_certificate
from cryptography.x509.oid import ExtendedKeyUsageOID

from znoded.common.input_files import read_pem_or_der
from znoded.common.key_files import JKS_MAGIC, PasswordError, TlsFilesError

AS_SERVER, AS_CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH


def choose_keys(keys: Sequence[KeyEntry], role: x509.ObjectIdentifier, now: datetime) -> list[KeyEntry]:
    """Choose the keys to offer in the client or server `role`: at most one per algorithm, for the peer to pick from.

    Keys whose certificate allows the role are preferred, and among them those whose certificate is valid now.
    """

    def faults(key: KeyEntry) -> tuple[bool, bool]:
        own = key.chain[0]
        return not is_for(own, role), not own.not_valid_before_utc <= now <= own.not_valid_after_utc

    fewest = min(map(faults, keys))
    chosen: dict[type, KeyEntry] = {}
    for key in keys:
        if faults(key) == fewest:
            chosen.setdefault(type(key.private_key), key)
    return list(chosen.values())


def next_change(keys: Sequence[KeyEntry], now: datetime) -> datetime | None:
    """Return the next time at which `choose_keys` may choose differently, or None if it never will."""
    times = (time for key in keys for time in (key.chain[0].not_valid_before_utc, key.chain[0].not_valid_after_utc))
    return min((time for time in times if time >= now), default=None) if len(keys) > 1 else None


def is_for(certificate: x509.Certificate, role: x509.ObjectIdentifier) -> bool:
    """Return whether the certificate's key usage extensions allow the client or server `role`."""
    try:
        values = [extension.value for extension in certificate.extensions]
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        return False
    roles = {role, ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE}
    return not any(
        (isinstance(value, x509.ExtendedKeyUsage) and roles.isdisjoint(value))
        or (isinstance(value, x509.KeyUsage) and not value.digital_signature)
        for value in values
    )


_JKS_SALT = b"Mighty Aphrodite"
_JKS_KEY, _JKS_TRUSTED = 1, 2
_SHA1_BYTES = 20
_PEM_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----")

Opened = TypeVar("Opened")


class KeyEntry(NamedTuple):
    """A private key and its certificate chain, leaf first."""

    private_key: PrivateKeyTypes
    chain: list[Certificate]


def load_keys(path: str, password: str = "") -> list[KeyEntry]:
    """Load the keys of a JKS or PKCS12 store that its password decrypts. Raises TlsFilesError if there are none."""
    keys = _load(path, password, _jks_keys, _pkcs12_keys)
    if not keys:
        raise PasswordError(f"{path} has no private key with a certificate, or its password is missing")
    return keys


def load_trusted(
    path: str, password: str = "", warn: Callable[[str], object] = lambda _text: None
) -> list[Certificate]:
    """Load the trusted certificates of a JKS or PKCS12 store: as in Java, its trusted entries and each key's leaf.

    The CAs in a key's chain are not trusted. Raises TlsFilesError.
    """
    entries, chains = _load(path, password, _jks_certificates, _pkcs12_certificates)
    if not entries and not chains:
        raise TlsFilesError(f"{path} has no certificate to trust")
    if not entries and any(len(chain) > 1 for chain in chains):
        warn(
            f"the trust store {path} has no trusted entry, so it trusts only the certificate of its own key; add the "
            "CA with keytool -importcert, or use a PEM file of it"
        )
    return list(dict.fromkeys([*entries, *(chain[0] for chain in chains)]))


def pem_certificates(content: bytes) -> Iterator[Certificate]:
    """Yield the certificates in PEM data. Skip any that only OpenSSL can parse, as found in some system CA bundles."""
    for block in _PEM_CERTIFICATE.findall(content):
        with suppress(ValueError, InvalidVersion):
            yield load_pem_x509_certificate(block)


def _load(
    path: str, password: str, from_jks: Callable[[bytes, str], Opened], from_pkcs12: Callable[[bytes, str], Opened]
) -> Opened:
    try:
        data = read_pem_or_der(path)
        parse = from_jks if data.startswith(JKS_MAGIC) else from_pkcs12
        return parse(data, password)
    except OSError as error:
        raise TlsFilesError(f"{path} cannot be read: {error.strerror}") from error
    except (ValueError, TypeError, UnsupportedAlgorithm, InvalidVersion) as error:
        kind = PasswordError if isinstance(error, PasswordError) else TlsFilesError
        raise kind(f"{path} cannot be used for TLS: {error}") from error


# ---- PKCS12


def _pkcs12(data: bytes, password: str) -> tuple[PrivateKeyTypes | None, list[Certificate]]:
    """Parse a PKCS12 store. Return its first key and all its certificates."""
    try:
        key, own, others = pkcs12.load_key_and_certificates(data, password.encode() or None)
    except ValueError as error:
        raise PasswordError(f"the password is wrong, or the file is cut short or damaged ({error})") from error
    return key, [own, *others] if own else others


def _pkcs12_keys(data: bytes, password: str) -> list[KeyEntry]:
    from znoded.common.asn1 import pkcs12_keys  # a command with PEM files does not need pyasn1

    first, certificates = _pkcs12(data, password)
    keys = [first] if first else []
    for encoded, is_encrypted in pkcs12_keys(data)[len(keys) :]:
        with suppress(ValueError, TypeError, UnsupportedAlgorithm):
            keys.append(load_der_private_key(encoded, password.encode() if is_encrypted else None))
    pairs = ((key, each) for key in keys for each in dict.fromkeys(certificates) if _key_matches(key, each))
    return [KeyEntry(key, _chain(own, certificates)) for key, own in pairs]


def _pkcs12_certificates(data: bytes, password: str) -> tuple[list[Certificate], list[list[Certificate]]]:
    """Return a PKCS12 store's trusted certificates, and the certificate chain of each of its keys.

    In a store without keys all certificates are trusted, because `openssl pkcs12 -nokeys` marks none as trusted.
    """
    key, certificates = _pkcs12(data, password)
    if not key:
        return certificates, []
    from znoded.common.asn1 import pkcs12_trusted

    entries = list(map(load_der_x509_certificate, pkcs12_trusted(data, password)))
    return entries, [each.chain for each in _pkcs12_keys(data, password)]


def _key_matches(key: PrivateKeyTypes, certificate: Certificate) -> bool:
    with suppress(ValueError, UnsupportedAlgorithm):
        return certificate.public_key() == key.public_key()
    return False


def _chain(own: Certificate, certificates: Sequence[Certificate]) -> list[Certificate]:
    """Build the certificate chain of `own` from `certificates`, because PKCS12 does not store chains.

    If several CAs have the issuer's name, prefer one whose signature matches, and then the one that expires last.
    """
    chain = [own]
    while chain[-1].issuer != chain[-1].subject:
        issuers = [each for each in certificates if each.subject == chain[-1].issuer and each not in chain]
        if not issuers:
            break
        chain.append(max(issuers, key=lambda each: (has_signed(each, chain[-1]), each.not_valid_after_utc)))
    return chain


def has_signed(issuer: Certificate, certificate: Certificate) -> bool:
    with suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        certificate.verify_directly_issued_by(issuer)
        return True
    return False


# ---- JKS


def _jks(data: bytes, password: str) -> tuple[list[Certificate], list[tuple[bytes, list[Certificate]]]]:
    """Parse JKS into (trusted certificates, encrypted keys with chains). As in Java, no password skips the checksum."""
    secret, body = password.encode("utf-16-be"), data[:-_SHA1_BYTES]
    if password and not hmac.compare_digest(_sha1(secret + _JKS_SALT + body), data[-_SHA1_BYTES:]):
        raise PasswordError("the password is wrong, or the file is damaged")
    stream = BytesIO(body[len(JKS_MAGIC) :])
    has_types = _number(stream, 4) > 1

    def certificate() -> Certificate:
        if has_types:
            _take(stream, _number(stream, 2))
        return load_der_x509_certificate(_take(stream, _number(stream, 4)))

    entries, keys = [], []
    for _ in range(_number(stream, 4)):
        kind = _number(stream, 4)
        _take(stream, _number(stream, 2) + 8)  # alias and date
        if kind == _JKS_TRUSTED:
            entries.append(certificate())
        elif kind == _JKS_KEY:
            keys.append((_take(stream, _number(stream, 4)), [certificate() for _ in range(_number(stream, 4))]))
        else:
            raise ValueError(f"a JKS entry of the unknown kind {kind}")
    return entries, [(protected, chain) for protected, chain in keys if chain]


def _jks_certificates(data: bytes, password: str) -> tuple[list[Certificate], list[list[Certificate]]]:
    entries, keys = _jks(data, password)
    return entries, [chain for _, chain in keys]


def _jks_keys(data: bytes, password: str) -> list[KeyEntry]:
    """Decrypt the private keys of a JKS store. As in Java, skip keys that have a different password."""
    _, locked = _jks(data, password)
    secret = password.encode("utf-16-be")
    keys = [KeyEntry(key, chain) for protected, chain in locked if (key := _jks_key(protected, secret))]
    if password and locked and not keys:
        raise PasswordError("its key has another password than the store")
    return keys


def _jks_key(protected: bytes, secret: bytes) -> PrivateKeyTypes | None:
    """Decrypt one JKS private key. Return None if the password is wrong.

    `protected` is a DER sequence of the algorithm and a string: a salt, the key XOR a SHA-1 chain, and a checksum.
    """
    from znoded.common.asn1 import encrypted_data

    value = encrypted_data(protected)
    block, encrypted, mask = value[:_SHA1_BYTES], value[_SHA1_BYTES:-_SHA1_BYTES], bytearray()
    while len(mask) < len(encrypted):
        block = _sha1(secret + block)
        mask += block
    key = bytes(byte ^ other for byte, other in zip(encrypted, mask, strict=False))
    is_right = hmac.compare_digest(_sha1(secret + key), value[-_SHA1_BYTES:])
    return load_der_private_key(key, None) if is_right else None


def _number(stream: BytesIO, size_bytes: int) -> int:
    return int.from_bytes(_take(stream, size_bytes))


def _take(stream: BytesIO, size_bytes: int) -> bytes:
    taken = stream.read(size_bytes)
    if len(taken) < size_bytes:
        raise ValueError("the JKS file is cut short")
    return taken


def _sha1(data: bytes) -> bytes:
    return hashlib.sha1(data, usedforsecurity=False).digest()
