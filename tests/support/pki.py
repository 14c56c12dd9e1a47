"""A CA for tests that issues good, expired and revoked certificates, and writes them in several formats."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat, pkcs12

from znoded.common.certificates import certificate_pem, issue, key_pem
from znoded.testing.certificates import LOOPBACK_NAMES, write

PASSWORD = "changeit"


class Issued(NamedTuple):
    """`pem` is a file with the key and the certificate."""

    key: ec.EllipticCurvePrivateKey
    certificate: x509.Certificate
    pem: Path

    def pkcs12(self) -> Path:
        encryption = BestAvailableEncryption(PASSWORD.encode())
        store = pkcs12.serialize_key_and_certificates(b"own", self.key, self.certificate, None, encryption)
        return write(self.pem.with_suffix(".p12"), store)

    def encrypted_pem(self) -> Path:
        key = self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(PASSWORD.encode()))
        return write(self.pem.with_suffix(".locked.pem"), key + certificate_pem(self.certificate))


class Pki:
    """Its certificate is in the file `ca`, its revocation list in `crl`. Certificates name `crl_url`."""

    def __init__(self, directory: Path, subject: str = "ca") -> None:
        self._directory = directory
        self._pair = issue(
            subject, None, x509.BasicConstraints(True, None), until=datetime.now(UTC) + timedelta(days=365)
        )
        self.certificate, self._key = self._pair
        self._name = self.certificate.subject
        self.ca = write(directory / f"{subject}.crt", certificate_pem(self.certificate))
        self.crl = directory / f"{subject}.crl"
        self.crl_url = self.crl.as_uri()
        self.revoke()

    def issue(self, subject: str, days: int = 30) -> Issued:
        """For 127.0.0.1 and localhost, until `days` from now."""
        now = datetime.now(UTC)
        point = x509.DistributionPoint([x509.UniformResourceIdentifier(self.crl_url)], None, None, None)
        extensions = x509.SubjectAlternativeName(LOOPBACK_NAMES), x509.CRLDistributionPoints([point])
        since, until = now - timedelta(days=9), now + timedelta(days=days)
        certificate, key = issue(subject, self._pair, *extensions, since=since, until=until)
        pem = write(self._directory / f"{subject}.pem", key_pem(key) + certificate_pem(certificate))
        return Issued(key, certificate, pem)

    def revoke(self, *revoked: Issued, days: int = 1, encoding: Encoding = Encoding.PEM) -> None:
        """Write a list of just these, whose successor is due in `days`."""
        now = datetime.now(UTC)
        builder = x509.CertificateRevocationListBuilder(self._name, now - timedelta(days=9), now + timedelta(days=days))
        for each in revoked:
            entry = x509.RevokedCertificateBuilder(each.certificate.serial_number, now - timedelta(hours=1))
            builder = builder.add_revoked_certificate(entry.build())
        self.crl.write_bytes(builder.sign(self._key, hashes.SHA256()).public_bytes(encoding))
