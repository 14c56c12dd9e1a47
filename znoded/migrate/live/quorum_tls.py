"""Client TLS for the quorum ports of an ensemble with `sslQuorum`, using the key and trust stores in its zoo.cfg."""

from __future__ import annotations

from typing import Any

from OpenSSL import SSL, crypto
from twisted.internet.interfaces import IOpenSSLClientConnectionCreator
from zope.interface import implementer

from znoded.common.key_files import Password
from znoded.config.old_ensemble import QuorumTls
from znoded.net.blocking import BlockingCall
from znoded.net.tls.certificate_hosts import names_host
from znoded.net.tls.contexts import ReloadingContext, TlsSettings


class QuorumContexts:
    """Provides TLS contexts for quorum ports. The key stores are read on first use and on change, not at startup."""

    def __init__(self, settings: QuorumTls) -> None:
        self._settings = settings
        self._context: ReloadingContext | None = None
        self._first_load = BlockingCall("the key stores for ZooKeeper's quorum ports", self._load)

    async def creator_for(self, host: str) -> _Creator:
        """Return a Twisted TLS connection creator for `host`. Raises TlsFilesError if the stores cannot be loaded."""
        self._context = self._context or await self._first_load.deferred()
        return _Creator(self._context, host if self._settings.verifies_host else None)

    def _load(self) -> ReloadingContext:
        own, trusted = self._settings.key_store, self._settings.trust_store
        return ReloadingContext(
            TlsSettings(
                own.path,
                own.path,
                trusted.path,
                ciphers="DEFAULT",  # leave the choice of cipher suites to ZooKeeper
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
                raise SSL.Error([("", "", why)])  # shaped like OpenSSL's errors, which Twisted unpacks
            return bool(is_valid)

        connection = self._context.clientConnectionForTLS(tlsProtocol)
        connection.set_verify(SSL.VERIFY_PEER, verify)
        return connection
