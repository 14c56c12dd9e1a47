"""Matches host names and IP addresses against a certificate."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import ip_address

from cryptography import x509
from service_identity import CertificateError
from service_identity.hazmat import DNS_ID, DNSPattern


def host_names(certificate: x509.Certificate) -> list[str]:
    """Return the subject alternative names or, as in ZooKeeper, the common name if there are none."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return [str(name.value) for name in certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)]
    except (ValueError, x509.DuplicateExtension, x509.UnsupportedGeneralNameType):
        return []
    return [*names.get_values_for_type(x509.DNSName), *map(str, names.get_values_for_type(x509.IPAddress))]


def names_host(certificate: x509.Certificate, host: str) -> bool:
    """Return whether the certificate is valid for `host`, a name or an IP address. No DNS lookup is made.

    Each name is matched separately, because service-identity rejects a whole certificate for one invalid name, such as
    the DNS name 127.0.0.1 that Helm charts generate.
    """
    return any(_matches(name, host.strip("[]").rstrip(".")) for name in host_names(certificate))


def _matches(name: str, host: str) -> bool:
    with suppress(ValueError):
        return ip_address(host) == ip_address(name)
    with suppress(CertificateError, ValueError):
        return DNS_ID(host).verify(DNSPattern.from_bytes(name.rstrip(".").encode()))
    return False
