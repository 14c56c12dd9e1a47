"""Certificate authorities, a server's PEM files and a client's context, for the tests of TLS."""

from __future__ import annotations

import datetime
import os
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from OpenSSL import SSL

from znoded.common.certificates import Pair, issue
from znoded.net.tls.contexts import TlsSettings

PEM = serialization.Encoding.PEM
BORN = datetime.datetime(2020, 1, 1)
DIES = datetime.datetime(2120, 1, 1)


class Authority:
    """A CA, or, below another one, whoever it vouches for."""

    def __init__(self, name: str | x509.Name, issuer: Authority | None = None, *hosts: str) -> None:
        extensions = [x509.BasicConstraints(ca=True, path_length=None)]
        if hosts:
            extensions.append(x509.SubjectAlternativeName(map(x509.DNSName, hosts)))
        signer = issuer and Pair(issuer.certificate, issuer.key)
        self.certificate, self.key = issue(name, signer, *extensions, since=BORN, until=DIES)
        self.name = self.certificate.subject

    def certificate_pem(self) -> bytes:
        return self.certificate.public_bytes(PEM)

    def key_pem(self, passphrase: bytes | None = None) -> bytes:
        encryption: serialization.KeySerializationEncryption = serialization.NoEncryption()
        if passphrase is not None:
            encryption = serialization.BestAvailableEncryption(passphrase)
        return self.key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, encryption)


class Files:
    """The PEM files of a server in a folder."""

    def __init__(self, folder: Path) -> None:
        self.certificate = folder / "server.crt"
        self.private_key = folder / "server.key"
        self.client_ca = folder / "ca.crt"
        self._changes = 0

    def write(self, path: Path, pem: bytes) -> None:
        """Put a new content in place, with another time of change however fast the tests run."""
        path.write_bytes(pem)
        self._changes += 1
        os.utime(path, (self._changes, self._changes))

    def write_server(self, server: Authority, *chain: Authority) -> None:
        self.write(self.certificate, b"".join(each.certificate_pem() for each in (server, *chain)))
        self.write(self.private_key, server.key_pem())

    def config(self, *, client_ca: bool = False) -> TlsSettings:
        return TlsSettings(
            certificate=str(self.certificate),
            private_key=str(self.private_key),
            ca=str(self.client_ca) if client_ca else None,
        )


def client_context(client: Authority | None = None) -> SSL.Context:
    context = SSL.Context(SSL.TLS_CLIENT_METHOD)
    if client is not None:
        context.use_certificate(client.certificate)
        context.use_privatekey(client.key)
    return context
