"""Authenticates requests to the admin listener, and decides which znodes their sender, the viewer, may see.

The client's address gives no identity, so `ip:` ACL entries never apply. The listener is usually reached through a
tunnel or a reverse proxy, whose address, and thus whose rights, all viewers would otherwise share.
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from znoded.access import auth, logins
from znoded.access.kerberos import KerberosFailure
from znoded.access.operator import OperatorAccess
from znoded.access.tls import settings_of
from znoded.common.login_schemes import DIGEST, IP, X509
from znoded.config import AuthConfig, Config
from znoded.config.schema import ClientConfig
from znoded.config.values import bind_address
from znoded.jute.records import AuthRequest
from znoded.net.blocking import BlockingCall
from znoded.net.http.channel import LimitedRequest
from znoded.net.http.hosts import LOCALHOST, is_loopback
from znoded.net.tls.contexts import ReloadingContext, TlsFilesError
from znoded.tree.acl import SUPER, Identities
from znoded.tree.paths import parent_of
from znoded.tree.tree import Tree

NEEDS_CERTIFICATE = (
    "the client ports need a certificate, so this route does too: give one that they accept (--admin-cert FILE, "
    "with client_ca in [admin.tls]), or an operator's credentials to read"
)


@dataclass(frozen=True, slots=True)
class Viewer:
    """The sender of an admin request, with the identities from its Authorization header and its certificate."""

    identities: Identities

    def may_read(self, tree: Tree, path: bytes) -> bool:
        """Return whether the viewer may see a znode's value, Stat and children's names."""
        return tree.may_read(path, tree.acls.get(path), self.identities)

    def may_find(self, tree: Tree, path: bytes) -> bool:
        """Return whether the viewer may read all ancestors of `path`. Only then may a response reveal the path."""
        while path != b"/":
            path = parent_of(path)
            if not self.may_read(tree, path):
                return False
        return True


class Viewers:
    """Authenticates admin requests. Admits superusers, the operator token, and anyone the client ports would serve."""

    def __init__(self, config: Callable[[], Config], operators: OperatorAccess) -> None:
        self._config = config
        self._operators = operators
        self._first_load = BlockingCall("the TLS files of the client ports", self._load_client_tls)

    def of(self, request: LimitedRequest) -> Viewer:
        """Authenticate a request and return its sender's identities as a `Viewer`. Raises AuthFailed.

        A request without credentials is anonymous. An operator gets the superuser's identity. HTTP Basic credentials
        log in a digest or SASL user.
        """
        if self._operators.is_operator(request):
            return Viewer((SUPER,))
        try:
            identities = self.as_client(request)
        except auth.AuthFailed as failed:
            if request.getHeader(b"authorization") is not None:
                self._operators.log_refusal(request, str(failed))
            raise
        return Viewer((SUPER,) if self._config().auth.skip_acl else identities)

    def writer(self, request: LimitedRequest) -> Identities:
        """Return the identities for a write: those that the caller would have at a client port. Raises AuthFailed."""
        identities = self.as_client(request) + ((SUPER,) if self._config().auth.skip_acl else ())
        auth.check_identity_limit((), identities, self._config().limits.identity_bytes_per_connection)
        # The address is for the audit log and the history. With the suffix it matches no `ip:` entry.
        return ((IP.name, request.channel.host.encode() + (b"" if SUPER in identities else b" (page)")), *identities)

    def as_client(self, request: LimitedRequest) -> Identities:
        """Return the identities that the request's credentials would have on the client ports. Raises AuthFailed."""
        config, is_token = self._config(), self._operators.is_token(request.getHeader(b"authorization") or b"")
        identities = ((SUPER,) if is_token else self._by_header(request, config.auth)) + self._by_certificate(request)
        if needs_certificate(config.client, request.getHost()) and X509.name not in dict(identities):
            raise auth.AuthFailed(NEEDS_CERTIFICATE)
        if IP.text not in config.auth.require and not logins.has_required(identities, config.auth):
            raise auth.AuthFailed(logins.login_required_text(config.auth))
        return identities

    def _by_certificate(self, request: LimitedRequest) -> Identities:
        """Return the identities in the caller's TLS certificate, or () if the client ports' CAs or CRLs reject it."""
        identities = self._operators.certificate_identities(request)
        if not identities or not self._config().knows_x509:
            return identities
        transport: Any = request.transport
        try:
            return identities if any(port.would_accept(transport.getHandle()) for port in self._client_tls) else ()
        except (TlsFilesError, TimeoutError) as error:
            raise auth.AuthFailed("the TLS files of the client ports cannot be read") from error

    @cached_property
    def _client_tls(self) -> list[ReloadingContext]:
        return self._first_load.latest()

    def _load_client_tls(self) -> list[ReloadingContext]:
        config = self._config()
        return [ReloadingContext(settings_of(table)) for table in (config.client.tls, config.api.tls) if table]

    def _by_header(self, request: LimitedRequest, config: AuthConfig) -> Identities:
        try:
            identities = self._operators.ticket_identities(request)
        except KerberosFailure as failure:
            raise auth.AuthFailed(str(failure)) from None
        authorization = request.getHeader(b"authorization")
        if authorization is None or identities:
            return identities
        scheme, _, value = authorization.strip().partition(b" ")
        if scheme.lower() == b"bearer":
            no_token = "a proxy has no operator token; sign in as the superuser"
            wrong_token = "this is not the operator token of this member"
            raise auth.AuthFailed(wrong_token if self._operators.has_token else no_token)
        if scheme.lower() == b"basic":
            try:
                value = base64.b64decode(value.strip(), validate=True)
            except ValueError:
                raise auth.AuthFailed("the Basic credentials are not base64") from None
        elif scheme.lower() != b"digest":
            raise auth.AuthFailed("the Authorization scheme must be Basic or Bearer")
        identities = auth.authenticate(AuthRequest(0, DIGEST.name, value), "", config)
        return (*identities, *logins.sasl_identities(value, config))


def needs_certificate(client: ClientConfig, local_address: object) -> bool:
    """Return whether all client ports need a TLS certificate from a caller who reached this host at `local_address`."""
    if client.tls is None or not client.tls.listen or client.tls.auth_mode != "need":
        return False
    host = getattr(local_address, "host", None)
    if host is None:  # a Unix socket
        return not client.listen
    interfaces = [place.interface for place in map(bind_address, client.listen) if place is not None]
    return all(_is_local(interface) and not is_loopback(host) for interface in interfaces)


def _is_local(interface: str) -> bool:
    return interface == LOCALHOST or is_loopback(interface)
