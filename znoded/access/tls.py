"""Applies the configuration's TLS tables to listeners, and derives identities from client certificates."""

from __future__ import annotations

from typing import Any

from znoded.access.logins import with_superuser
from znoded.common.asn1 import subject_of
from znoded.common.key_files import Password
from znoded.common.login_schemes import X509
from znoded.common.printed_names import decode_name, parse_name
from znoded.config import AuthConfig
from znoded.config.tls_tables import TLS_1_2_SUITES, TLS_1_3_SUITES, TlsTable
from znoded.net.reactor.interface import Reactor
from znoded.net.tls.contexts import CIPHERS, ReloadingContext, TlsSettings, subject_rfc2253
from znoded.net.tls.transport import TlsFactory
from znoded.tree.acl import SUPER, Identity


def settings_of(table: TlsTable) -> TlsSettings:
    """Convert a TLS table of the configuration to the settings for a TLS context."""
    listed = table.cipher_suites or ()
    return TlsSettings(
        table.certificate,
        table.private_key or table.certificate,
        table.trusted,
        password=Password(table.password or "", table.password_file),
        ca_password=Password(table.ca_password or "", table.ca_password_file),
        client_auth=table.auth_mode,
        crl=table.crl,
        crl_distribution_points=table.crl_distribution_points,
        protocols=table.usable_protocols,
        ciphers=":".join(suite for suite in listed if suite in TLS_1_2_SUITES) or CIPHERS,
        tls_1_3_ciphers=":".join(suite for suite in listed if suite in TLS_1_3_SUITES),
    )


def with_tls(table: TlsTable | None, factory: Any, reactor: Reactor) -> Any:
    """Wrap an HTTP listener's factory in TLS, unless `table` is None. Raises TlsFilesError."""
    if table is None:
        return factory
    return TlsFactory(ReloadingContext(settings_of(table)), factory, reactor, accepts_plain=table.port_unification)


def certificate_identities(transport: Any, config: AuthConfig) -> tuple[Identity, ...]:
    """Return the identities of the client certificate that the TLS handshake verified, or () if there is none."""
    certificate = transport.getPeerCertificate() if hasattr(transport, "getPeerCertificate") else None
    if certificate is None:
        return ()
    own = certificate.to_cryptography()
    identity = (X509.name, subject_rfc2253(own))
    names = [name for scheme, _, name in (each.partition(":") for each in config.superusers) if scheme == X509.text]
    if names and decode_name(subject_of(own.tbs_certificate_bytes)) in map(parse_name, names):
        return identity, SUPER
    return with_superuser(identity, config)
