"""The certificate builder, for `znoded certs` too, and a set of certificates for a test."""

from __future__ import annotations

import ipaddress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

#: So that a machine whose clock is behind accepts a new certificate.
BACKDATED = timedelta(hours=1)
CA_CONSTRAINTS = x509.BasicConstraints(ca=True, path_length=0)
END_CONSTRAINTS = x509.BasicConstraints(ca=False, path_length=None)
LOOPBACK_NAMES = (x509.DNSName("localhost"), x509.IPAddress(ipaddress.ip_address("127.0.0.1")))


class Pair(NamedTuple):
    """A certificate with its private key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey


@dataclass(frozen=True, slots=True)
class Certificates:
    """PEM files; each key belongs to the certificate of the same name."""

    ca_certificate: Path
    server_certificate: Path
    server_key: Path
    client_certificate: Path
    client_key: Path


def make_certificates(directory: Path, client_subject: x509.Name | None = None) -> Certificates:
    """Write a fresh set below `directory`, valid for a day.

    The server's is for localhost and 127.0.0.1; the client's subject is CN=client unless another one is given.
    """
    ca = issue("ca", None, CA_CONSTRAINTS)
    server = issue("localhost", ca, END_CONSTRAINTS, x509.SubjectAlternativeName(LOOPBACK_NAMES))
    client = issue(client_subject or "client", ca, END_CONSTRAINTS)
    return Certificates(
        ca_certificate=write(directory / "ca.crt", certificate_pem(ca.certificate)),
        server_certificate=write(directory / "server.crt", certificate_pem(server.certificate)),
        server_key=write(directory / "server.key", key_pem(server.key)),
        client_certificate=write(directory / "client.crt", certificate_pem(client.certificate)),
        client_key=write(directory / "client.key", key_pem(client.key)),
    )


def issue(
    subject: str | x509.Name,
    issuer: Pair | None,
    *extensions: x509.ExtensionType,
    since: datetime | None = None,
    until: datetime | None = None,
    with_key_ids: bool = False,
) -> Pair:
    """A new key and its certificate, by default valid for a day. Without an issuer it is self-signed."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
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
    """The same certificate for the same key, with a new serial number and lifetime."""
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


def write(path: Path, content: bytes) -> Path:
    path.write_bytes(content)
    return path
