"""Builds ca.crl for `znoded certs --revoke`. The file holds one standard certificate revocation list (CRL) per CA."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from znoded.common.certificates import BACKDATED, Pair
from znoded.net.tls.revocation import RevocationList, key_id


def with_revoked(
    lists: Sequence[RevocationList], ca: Pair, revoked: Iterable[x509.Certificate]
) -> list[RevocationList]:
    """Return `lists` with this CA's CRLs merged into one that also revokes `revoked`, and expires with the CA."""
    now = datetime.now(UTC)
    own = [each for each in lists if each.is_signed_by(ca.certificate)]
    # If a certificate has two entries, keep the entry that has a key id.
    old = sorted((entry for each in own for entry in each.parsed), key=_has_key)
    entries = {entry.serial_number: entry for entry in old}
    for certificate in revoked:
        entry = x509.RevokedCertificateBuilder(certificate.serial_number, now - BACKDATED)
        entries[certificate.serial_number] = entry.add_extension(key_id(certificate), critical=False).build()
    builder = x509.CertificateRevocationListBuilder(
        ca.certificate.subject,
        now - BACKDATED,
        ca.certificate.not_valid_after_utc,
        revoked_certificates=list(entries.values()),
    )
    number = x509.CRLNumber(max((each.number for each in own), default=0) + 1)
    for extension in number, x509.AuthorityKeyIdentifier.from_issuer_public_key(ca.key.public_key()):
        builder = builder.add_extension(extension, critical=False)
    return [RevocationList(builder.sign(ca.key, hashes.SHA256())), *(each for each in lists if each not in own)]


def _has_key(entry: x509.RevokedCertificate) -> bool:
    return any(extension.oid == x509.SubjectKeyIdentifier.oid for extension in entry.extensions)


def lists_pem(lists: Iterable[RevocationList]) -> bytes:
    """Encode CRLs as PEM, each preceded by a text line per revoked key, so that install.sh keeps newer revocations."""
    content = b""
    for each in lists:
        content += "".join(f"Revoked key {key.hex()}\n" for key in sorted(each.keys)).encode()
        content += each.parsed.public_bytes(Encoding.PEM)
    return content
