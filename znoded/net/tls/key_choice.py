"""Which keys of a key store are shown in a handshake, by the rules of Java's PKIX key manager."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from znoded.net.tls.key_stores import KeyEntry

AS_SERVER, AS_CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH


def choose_keys(keys: Sequence[KeyEntry], role: x509.ObjectIdentifier, now: datetime) -> list[KeyEntry]:
    """Of the best keys, the first of each algorithm: the other end picks among those.

    A certificate that is made for the role is better than one that is not; after that, one that is valid now.
    """

    def faults(key: KeyEntry) -> tuple[bool, bool]:
        own = key.chain[0]
        return not _is_for(own, role), not own.not_valid_before_utc <= now <= own.not_valid_after_utc

    fewest = min(map(faults, keys))
    chosen: dict[type, KeyEntry] = {}
    for key in keys:
        if faults(key) == fewest:
            chosen.setdefault(type(key.private_key), key)
    return list(chosen.values())


def next_change(keys: Sequence[KeyEntry], now: datetime) -> datetime | None:
    """When the choice may change next; None if it never does."""
    times = (time for key in keys for time in (key.chain[0].not_valid_before_utc, key.chain[0].not_valid_after_utc))
    return min((time for time in times if time >= now), default=None) if len(keys) > 1 else None


def _is_for(certificate: x509.Certificate, role: x509.ObjectIdentifier) -> bool:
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
