"""TLS contexts for clients, peers and HTTP, reloaded when their files change.

All contexts come from `make_contexts`. To add a setting, add a field to `TlsSettings` and apply it in one of that
function's three steps: protocols and ciphers, the local certificate and key, or the trusted CAs.
"""

from __future__ import annotations

import hashlib
import os
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from typing import Any, NamedTuple, TypeVar

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from cryptography.x509 import Certificate, load_pem_x509_certificates
from OpenSSL import SSL, crypto
from twisted.internet.interfaces import IOpenSSLClientConnectionCreator, IOpenSSLServerConnectionCreator
from twisted.logger import Logger
from zope.interface import implementer

from znoded.common.input_files import read_pem_or_der
from znoded.common.key_files import Password, TlsFilesError, is_binary_store
from znoded.common.key_stores import (
    AS_CLIENT,
    AS_SERVER,
    KeyEntry,
    choose_keys,
    load_keys,
    load_trusted,
    next_change,
    pem_certificates,
)
from znoded.net.reloaded import Reloaded, shared
from znoded.net.tls.distinguished_name import subject_rfc2253
from znoded.net.tls.removed_cas import RemovedCas
from znoded.net.tls.revocation import DistributionPoints, read_lists
from znoded.net.tls.trust import TlsConnection, Trust

__all__ = [
    "CIPHERS", "ReloadingContext", "TlsConnection", "TlsFilesError", "TlsSettings", "explained", "make_contexts",
    "subject_rfc2253",
]  # fmt: skip

#: For TLS 1.2: forward secrecy and authenticated encryption only. TLS 1.3 has nothing else.
CIPHERS = "ECDHE+AESGCM:ECDHE+CHACHA20:!aNULL"
NO_RENEGOTIATION_ALERT = 100
VERSIONS = {"TLSv1.2": SSL.TLS1_2_VERSION, "TLSv1.3": SSL.TLS1_3_VERSION}
#: OpenSSL's verify mode for each value of `client_auth`. The connecting side always verifies.
VERIFY_MODES = {"need": SSL.VERIFY_PEER | SSL.VERIFY_FAIL_IF_NO_PEER_CERT, "want": SSL.VERIFY_PEER}
#: Matches the last line of a PEM file that ends inside a BEGIN line or in NUL bytes. OpenSSL treats it as a comment.
_CUT_OFF = re.compile(rb"-{1,5}|-----B.*|.*\0")

log = Logger()

Loaded = TypeVar("Loaded")


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """The files and options of a TLS context. `certificate` and `ca` are PEM, PKCS12 or JKS; other files are PEM."""

    #: The file with this side's certificate, followed by its intermediate CAs.
    certificate: str
    private_key: str
    #: If set, the peer's certificate must chain to a certificate in this file.
    ca: str | None = None
    #: Intermediate CAs in a file of their own.
    chain: str | None = None
    dh_parameters: str | None = None
    ciphers: str = CIPHERS
    method: int = SSL.TLS_METHOD
    password: Password = field(default_factory=Password)
    ca_password: Password = field(default_factory=Password)
    #: Whether clients must present a certificate: need, want or none. Applies only if `ca` is set.
    client_auth: str = "need"
    #: A file with revocation lists.
    crl: str | None = None
    crl_distribution_points: bool = False
    protocols: tuple[str, ...] = tuple(VERSIONS)
    #: Empty means OpenSSL's default.
    tls_1_3_ciphers: str = ""

    @property
    def paths(self) -> list[str]:
        """All files that the context is made from."""
        stores = (self.certificate, self.private_key, self.ca, self.chain, self.dh_parameters, self.crl)
        return [path for path in (*stores, self.password.path, self.ca_password.path) if path]

    def read_trusted(self) -> list[Certificate]:
        """Load the trusted certificates from the file `ca`. Raises TlsFilesError."""
        if self.ca is None:
            return []
        if is_binary_store(self.ca):
            return load_trusted(self.ca, self.ca_password.read(), lambda text: log.warn("{text}", text=text))
        return list(pem_certificates(_load(read_pem_or_der, self.ca, "the CA certificates to trust")))


class Contexts(NamedTuple):
    """The OpenSSL contexts for the server and client roles, which differ if a key store has a key for each.

    At `until`, a certificate in the store expires or becomes valid, so the keys must be chosen again.
    """

    server: SSL.Context
    client: SSL.Context
    until: datetime | None = None

    def is_outdated(self) -> bool:
        return self.until is not None and datetime.now(UTC) > self.until


@implementer(IOpenSSLClientConnectionCreator, IOpenSSLServerConnectionCreator)
class ReloadingContext:
    """Creates OpenSSL connections, reloading the certificates and keys when their files change."""

    def __init__(self, settings: TlsSettings, clock: Callable[[], float] = time.monotonic) -> None:
        """Load the TLS files, or raise TlsFilesError. `clock` returns monotonic seconds."""
        self._verifies_clients = settings.client_auth in VERIFY_MODES
        load = partial(make_contexts, settings, DistributionPoints())
        self._contexts = shared(settings, partial(Reloaded, settings.paths, load, clock, Contexts.is_outdated))
        self._ca_file = RemovedCas(settings.ca, self._usable_context, clock) if settings.ca else None

    def _usable_context(self) -> SSL.Context | None:
        contexts = self._contexts.current()
        return None if self._contexts.has_failed else contexts.server

    def _new_connection(self, context: SSL.Context) -> TlsConnection:
        connection = TlsConnection(context, None)
        connection.ca_file = self._ca_file
        return connection

    def clientConnectionForTLS(self, tlsProtocol: Any) -> SSL.Connection:
        """Create the OpenSSL connection for an outgoing connection."""
        return self._new_connection(self._contexts.current().client)

    def serverConnectionForTLS(self, tlsProtocol: Any) -> SSL.Connection:
        """Create the OpenSSL connection for an accepted connection."""
        connection = self._new_connection(self._contexts.current().server)
        if not self._verifies_clients:
            connection.set_verify(SSL.VERIFY_NONE)
        return connection

    @property
    def client_cas(self) -> tuple[str, ...]:
        """The CAs whose clients this context accepts at present, as PEM."""
        trust = self._contexts.current().server.get_app_data()
        return trust.pems if trust is not None and self._verifies_clients else ()

    def would_accept(self, other: SSL.Connection) -> bool:
        """Return whether this context would accept the client certificate of `other`, another listener's connection."""
        trust, certificate = self._contexts.current().server.get_app_data(), other.get_peer_certificate()
        if not self._verifies_clients or certificate is None or trust is None:
            return False
        return bool(trust.accepts(certificate, other.get_peer_cert_chain() or ()))


def make_contexts(settings: TlsSettings, points: DistributionPoints | None = None) -> Contexts:
    """Build the server and client contexts (TLS 1.2+). `points` caches downloaded CRLs. Raises TlsFilesError."""

    def make(load_identity: Callable[[SSL.Context], None]) -> SSL.Context:
        context = SSL.Context(settings.method)
        _set_protocols(context, settings)
        load_identity(context)
        _load_trust(context, settings, points or DistributionPoints())
        return context

    if not is_binary_store(settings.certificate):
        context = make(partial(_load_pem_identity, settings))
        return Contexts(context, context)
    keys, now = load_keys(settings.certificate, settings.password.read()), datetime.now(UTC)
    as_server, as_client = choose_keys(keys, AS_SERVER, now), choose_keys(keys, AS_CLIENT, now)
    server = make(partial(_use_keys, settings.certificate, as_server))
    client = server if as_client == as_server else make(partial(_use_keys, settings.certificate, as_client))
    return Contexts(server, client, next_change(keys, now))


def _set_protocols(context: SSL.Context, settings: TlsSettings) -> None:
    context.set_min_proto_version(min(VERSIONS[name] for name in settings.protocols))
    context.set_max_proto_version(max(VERSIONS[name] for name in settings.protocols))
    context.set_cipher_list(settings.ciphers.encode())
    if settings.tls_1_3_ciphers:
        context.set_tls13_ciphersuites(settings.tls_1_3_ciphers.encode())
    context.set_options(
        SSL.OP_NO_COMPRESSION | SSL.OP_NO_RENEGOTIATION | SSL.OP_NO_TICKET | SSL.OP_CIPHER_SERVER_PREFERENCE
    )
    context.set_info_callback(_note_renegotiation)
    # Disable session resumption, so that every connection's certificate is verified against the current CAs.
    context.set_session_cache_mode(SSL.SESS_CACHE_OFF)
    if settings.dh_parameters:
        _load(context.load_tmp_dh, settings.dh_parameters, "Diffie-Hellman parameters")


def _note_renegotiation(connection: Any, event: int, alert: int) -> None:
    if event == SSL.SSL_CB_WRITE_ALERT and alert & 0xFF == NO_RENEGOTIATION_ALERT:
        connection.tried_renegotiation = True


def _load_pem_identity(settings: TlsSettings, context: SSL.Context) -> None:
    certificate, private_key, password = settings.certificate, settings.private_key, settings.password.read()

    def use_chain(path: str) -> None:
        for each in load_pem_x509_certificates(read_pem_or_der(path)):
            context.add_extra_chain_cert(each)

    def read_key(path: str) -> Any:
        """Load a PEM private key with `cryptography`. OpenSSL would prompt on the terminal for a missing passphrase."""
        pem = read_pem_or_der(path)
        secret = password if b"ENCRYPTED" in pem else ""
        return load_pem_private_key(pem, secret.encode() or None)

    def use_key(_path: str) -> None:
        context.use_privatekey(key)
        context.check_privatekey()  # OpenSSL silently accepts a key whose type differs from the certificate's

    if settings.chain:  # OpenSSL would ignore this file if it also loaded a chain from the certificate file
        _load(context.use_certificate_file, certificate, "the server's certificate")
        _load(use_chain, settings.chain, "the certificates that lead to the server's CA")
    else:
        _load(
            context.use_certificate_chain_file,
            certificate,
            "the server's certificate and its intermediate certificates",
        )
    key = _load(read_key, private_key, f"a private key {'with this password' if password else 'without a passphrase'}")
    _load(use_key, private_key, f"the private key of {certificate}")


def _use_keys(path: str, keys: list[KeyEntry], context: SSL.Context) -> None:
    try:
        for key in keys:
            context.use_certificate(key.chain[0])
            context.use_privatekey(key.private_key)  # type: ignore[arg-type]
            context.check_privatekey()
        for certificate in dict.fromkeys(each for key in keys for each in key.chain[1:]):
            context.add_extra_chain_cert(certificate)
    except (SSL.Error, crypto.Error, TypeError) as error:
        raise TlsFilesError(f"{path} cannot be used for TLS: {explained(error)}") from error


def _load_trust(context: SSL.Context, settings: TlsSettings, points: DistributionPoints) -> None:
    if settings.ca is None:
        return
    store = context.get_cert_store()
    assert store is not None
    digest = _digest_if_complete(settings.ca)
    certificates = settings.read_trusted()
    if is_binary_store(settings.ca):
        try:
            for certificate in certificates:
                store.add_cert(crypto.X509.from_cryptography(certificate))
                context.add_client_ca(certificate)
        except (SSL.Error, crypto.Error) as error:
            raise TlsFilesError(f"{settings.ca} cannot be used for TLS: {explained(error)}") from error
    else:
        _load(context.load_verify_locations, settings.ca, "the CA certificates to trust")
        context.load_client_ca(os.fsencode(settings.ca))
    if digest != _digest_if_complete(settings.ca):  # the file changed during loading
        digest = None
    lists = read_lists(settings.crl) if settings.crl else []
    trust = Trust(store, certificates, lists, points if settings.crl_distribution_points else None, digest)
    context.set_app_data(trust)
    context.set_verify(VERIFY_MODES.get(settings.client_auth, SSL.VERIFY_PEER), trust.verify)


def _digest_if_complete(path: str) -> bytes | None:
    """Return the SHA-256 of a CA file, or None if the file is truncated in a way that OpenSSL would not notice."""
    content = _load(read_pem_or_der, path, "the CA certificates to trust")
    is_cut_off = not is_binary_store(path) and _CUT_OFF.fullmatch(content.rpartition(b"\n")[2])
    return None if is_cut_off else hashlib.sha256(content).digest()


def _load(load: Callable[[str], Loaded], path: str, expected: str) -> Loaded:
    """Return `load(path)`. On failure, raise a TlsFilesError that names the file and its `expected` content."""
    try:
        read_pem_or_der(path)  # OpenSSL has no size limit, and does not say why it cannot open a file
        return load(path)
    except OSError as error:
        raise TlsFilesError(f"{path} cannot be read: {error.strerror}") from error
    except (SSL.Error, crypto.Error, TypeError, ValueError, UnsupportedAlgorithm) as error:
        why = explained(error)
        raise TlsFilesError(f"{path} cannot be used for TLS: it must hold, as PEM, {expected} ({why})") from error


def explained(error: BaseException) -> str:
    """Return an error's message. For an OpenSSL error, omit the library and function names."""
    if isinstance(error, SSL.Error | crypto.Error) and error.args and isinstance(error.args[0], list):
        return "; ".join(reason for _, _, reason in error.args[0] if reason)
    return str(error)
