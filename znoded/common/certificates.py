"""Builds keys and certificates, for `znoded certs` and for tests."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

#: How far a new certificate is backdated, so that a machine whose clock is behind accepts it.
BACKDATED = timedelta(hours=1)
CA_CONSTRAINTS = x509.BasicConstraints(ca=True, path_length=0)
END_CONSTRAINTS = x509.BasicConstraints(ca=False, path_length=None)


class Pair(NamedTuple):
    """A certificate with its private key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey


def issue(
    subject: str | x509.Name,
    issuer: Pair | None,
    *extensions: x509.ExtensionType,
    since: datetime | None = None,
    until: datetime | None = None,
    with_key_ids: bool = False,
    key: ec.EllipticCurvePrivateKey | None = None,
) -> Pair:
    """Issue a certificate for `key` or a new key, by default valid for a day. With no issuer it is self-signed."""
    key, now = key or ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    if isinstance(subject, str):
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, subject)])
    issuer_name, issuer_key = (issuer.certificate.subject, issuer.key) if issuer else (subject, key)
    builder = x509.CertificateBuilder(issuer_name, subject, key.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(since or now - BACKDATED).not_valid_after(until or now + timedelta(days=1))
    if with_key_ids:
        own_id = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
        extensions += own_id, x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key())
    for extension in extensions:
        builder = builder.add_extension(extension, isinstance(extension, x509.BasicConstraints | x509.KeyUsage))
    return Pair(builder.sign(issuer_key, hashes.SHA256()), key)


def renewed(old: x509.Certificate, issuer: Pair, until: datetime) -> x509.Certificate:
    """Reissue a certificate for the same key, with a new serial number and validity period."""
    builder = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(datetime.now(UTC) - BACKDATED).not_valid_after(until)
    for extension in old.extensions:
        builder = builder.add_extension(extension.value, extension.critical)
    return builder.sign(issuer.key, hashes.SHA256())


def certificate_pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def key_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
