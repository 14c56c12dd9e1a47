"""TLS towards a quorum port, for an ensemble with `sslQuorum`: the stores are those that its zoo.cfg names."""

from __future__ import annotations

from functools import cached_property
from typing import Any

from OpenSSL import SSL, crypto
from twisted.internet.interfaces import IOpenSSLClientConnectionCreator
from zope.interface import implementer

from znoded.config.old_ensemble import QuorumTls
from znoded.net.tls.certificate_hosts import names_host
from znoded.net.tls.contexts import ReloadingContext, TlsSettings
from znoded.net.tls.key_stores import Password


class QuorumContexts:
    """The stores are read at the first attempt and when they change, so that no start depends on them."""

    def __init__(self, settings: QuorumTls) -> None:
        self._settings = settings

    def creator_for(self, host: str) -> _Creator:
        """Raises TlsFilesError."""
        return _Creator(self._context, host if self._settings.verifies_host else None)

    @cached_property
    def _context(self) -> ReloadingContext:
        own, trusted = self._settings.key_store, self._settings.trust_store
        return ReloadingContext(
            TlsSettings(
                own.path,
                own.path,
                trusted.path,
                ciphers="DEFAULT",  # the old ensemble has chosen its suites
                password=Password(own.password, own.password_path),
                ca_password=Password(trusted.password, trusted.password_path),
            )
        )


@implementer(IOpenSSLClientConnectionCreator)
class _Creator:
    def __init__(self, context: ReloadingContext, host: str | None) -> None:
        self._context, self._host = context, host

    def clientConnectionForTLS(self, tlsProtocol: Any) -> SSL.Connection:
        def verify(connection: SSL.Connection, certificate: crypto.X509, error: int, depth: int, is_valid: int) -> bool:
            is_valid = connection.get_context().get_app_data().verify(connection, certificate, error, depth, is_valid)
            if is_valid and depth == 0 and self._host and not names_host(certificate.to_cryptography(), self._host):
                why = (
                    f"its certificate is not for {self._host}; write the certificate's name into the server line, or "
                    "set ssl.quorum.hostnameVerification=false"
                )
                raise SSL.Error([("", "", why)])  # in the form of OpenSSL's errors, which Twisted takes apart
            return bool(is_valid)

        connection = self._context.clientConnectionForTLS(tlsProtocol)
        connection.set_verify(SSL.VERIFY_PEER, verify)
        return connection
