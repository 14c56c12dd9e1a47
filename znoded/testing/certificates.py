"""Generates TLS certificates for tests."""

from __future__ import annotations

import ipaddress
from dataclasses import dataclass
from pathlib import Path

try:
    from cryptography import x509
except ModuleNotFoundError as error:
    _MESSAGE = "KazooTestCase and KazooTestHarness make TLS certificates: pip install cryptography"
    raise ModuleNotFoundError(_MESSAGE, name="cryptography") from error

from znoded.common.certificates import CA_CONSTRAINTS, END_CONSTRAINTS, certificate_pem, issue, key_pem

LOOPBACK_NAMES = (x509.DNSName("localhost"), x509.IPAddress(ipaddress.ip_address("127.0.0.1")))


@dataclass(frozen=True, slots=True)
class Certificates:
    """The paths of the PEM files for a test CA, a server and a client."""

    ca_certificate: Path
    server_certificate: Path
    server_key: Path
    client_certificate: Path
    client_key: Path


def make_certificates(directory: Path, client_subject: x509.Name | None = None) -> Certificates:
    """Write new CA, server and client certificates, valid for a day, to `directory`.

    The server certificate is for localhost and 127.0.0.1. The client's subject defaults to CN=client.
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


def write(path: Path, content: bytes) -> Path:
    path.write_bytes(content)
    return path
