"""Decides who may call each HTTP route of the admin listener. docs/reference/admin-routes.md lists the rules."""

from __future__ import annotations

import hmac
import socket
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from http import HTTPStatus

from znoded.access.auth import AuthFailed
from znoded.access.kerberos import KerberosFailure
from znoded.access.logins import sasl_identities
from znoded.access.operator import TOKEN_FILE, OperatorAccess, password_credentials
from znoded.access.viewer import Viewer, Viewers
from znoded.config import Config
from znoded.net.http.channel import LimitedRequest
from znoded.net.http.errors import RouteError
from znoded.net.http.hosts import is_known, is_own_page, is_private, name_of
from znoded.tree.acl import SUPER, digest_id

#: How error messages describe each scheme of `admin.require`, with the matching option of the `znoded` command.
LOGIN_HINTS = {
    "digest": "a digest user (--auth digest:USER:PASSWORD)",
    "sasl": "a SASL user (--auth sasl:USER:PASSWORD)",
    "kerberos": "a Kerberos ticket (--auth kerberos)",
    "x509": "a client certificate (--admin-cert FILE)",
    "token": "this member's operator token (--data-dir DIRECTORY)",
}
MAX_NAME_CHARACTERS = 200
EDIT_PATH = "/ui/api/txn"


class Access(Enum):
    """Who may call an admin route. With `admin.require` set, all but health probes (PROBE) also need a login."""

    #: Anyone who can reach the listener.
    PROBE = auto()
    #: Anyone who passes `admin.require`. The route must not reveal znode names.
    STATUS = auto()
    #: Operators, and callers that the client ports would accept. For ZooKeeper's commands, which ignore ACLs.
    WORD = auto()
    #: The same, subject to `admin.anonymous_reads`. The handler applies ACLs through `Call.viewer`.
    CLIENT = auto()
    #: A superuser, or a caller with the operator token.
    OPERATOR = auto()


class Gate:
    """Enforces the routes' access rules. `config` is a callable, as a proxy gets some settings after it starts."""

    def __init__(self, config: Callable[[], Config], operators: OperatorAccess) -> None:
        self._config = config
        self._operators = operators
        self.viewers = Viewers(config, operators)
        self.is_operator = operators.is_operator

    def admit(self, request: LimitedRequest, access: Access) -> None:
        """Raise RouteError unless the caller may use a route of level `access`. Wrong credentials are logged."""
        if request.method == b"POST" and (origin := request.getHeader(b"origin")) is not None:
            if not request.path.endswith(EDIT_PATH.encode()):
                raise RouteError(HTTPStatus.FORBIDDEN, "cross_origin", "a web page may not POST to this listener")
            if not is_own_page(origin, request.getHeader(b"sec-fetch-site"), request.hosts, self._config().admin.hosts):
                message = "only this listener's page may write; a reverse proxy must keep Host, or be in admin.hosts"
                raise RouteError(HTTPStatus.FORBIDDEN, "cross_origin", message)
        if not self._is_own_host(request, access):
            message = "the name in the Host header is not allowed (DNS rebinding protection): use an IP address or "
            raise RouteError(HTTPStatus.FORBIDDEN, "wrong_host", message + "localhost, or add the name to admin.hosts")
        if access is not Access.PROBE:
            self._require_login(request)
        if access in (Access.WORD, Access.CLIENT):
            self.viewer(request, is_word=access is Access.WORD)
        elif access is Access.OPERATOR and not self.is_operator(request):
            raise self._no_operator(request)

    def viewer(self, request: LimitedRequest, is_word: bool = False) -> Viewer:
        """Return the caller's ACL identities. Raises RouteError if the caller fails to authenticate as a client.

        Without `admin.anonymous_reads` it also needs a verified login, unless the request `is_word`.
        """
        admin = self._config().admin
        try:
            viewer = self.viewers.of(request)
            if not (is_word or admin.anonymous_reads or admin.require):
                self.viewers.require_verified(request)
            return viewer
        except AuthFailed as error:
            raise RouteError(HTTPStatus.FORBIDDEN, "auth_failed", str(error)) from None

    def accepts_edit(self, target: bytes, size_bytes: int) -> bool:
        """Return whether editing in the web UI is enabled, and the request has an edit's URL and an allowed size."""
        config = self._config()
        return config.admin.edit and target.endswith(EDIT_PATH.encode()) and size_bytes <= 2 * config.limits.frame_bytes

    def name_of(self, request: LimitedRequest) -> str:
        """Describe the caller and its address for the log, without secrets or control characters."""
        authorization, operators = request.getHeader(b"authorization") or b"", self._operators
        user_password = password_credentials(authorization)
        identities = operators.certificate_identities(request) + sasl_identities(user_password, operators.auth)
        with suppress(KerberosFailure):
            identities += operators.ticket_identities(request)
        names = [b":".join(identity) for identity in identities if identity != SUPER]
        if b":" in user_password and not sasl_identities(user_password, operators.auth):
            names.append(b"digest:" + user_password.partition(b":")[0])
        named = ", ".join(repr(name[:MAX_NAME_CHARACTERS].decode(errors="replace")) for name in names)
        name = "the operator token" if operators.is_token(authorization) else named or "anonymous"
        return f"{name} at {request.peer[0]}"

    def _is_own_host(self, request: LimitedRequest, access: Access) -> bool:
        """Return whether the request's Host header passes the DNS rebinding check.

        A listener that is not on loopback may have DNS names that we do not know. Unless `admin.hosts` is set, such a
        listener checks the name only where an attacker's page could read znodes without a login or TLS. That
        page has no credentials, and its host name would not match the TLS certificate.
        """
        config = self._config()
        if request.isSecure() and not config.admin.hosts:
            return True
        hosts = [host for host in request.hosts if name_of(host) not in config.admin.hosts]
        if not is_known(hosts, (), request.getHost()):
            return False
        is_exposed = access in (Access.WORD, Access.CLIENT) and not (config.admin.require or request.isSecure())
        if not is_exposed and not (config.admin.hosts and access is not Access.PROBE):
            return True
        members = [address for member in config.cluster.members.values() for address in (member.peer, member.client)]
        names = {name_of(each.encode()) for each in (socket.gethostname(), *config.api.hosts, *members)}
        return is_private(hosts, names) or self.is_operator(request)

    def _no_operator(self, request: LimitedRequest) -> RouteError:
        token = f" or this member's {TOKEN_FILE} (--data-dir DIRECTORY)"
        how = "give the superuser (--auth digest:super:PASSWORD)"
        how += token if self._operators.has_token else "; a proxy has no operator token"
        if request.getHeader(b"authorization") is None:
            request.setHeader(b"www-authenticate", b'Bearer realm="znoded"')
            return RouteError(HTTPStatus.UNAUTHORIZED, "operator_required", f"credentials are required: {how}")
        self._operators.log_refusal(request, "the credentials are neither a superuser's nor the operator token")
        return RouteError(HTTPStatus.FORBIDDEN, "operator_required", f"the credentials are wrong: {how}")

    # ---- admin.require

    def _require_login(self, request: LimitedRequest) -> None:
        schemes = self._config().admin.require
        if not schemes or ("x509" in schemes and self._operators.certificate_identities(request)):
            return
        authorization = request.getHeader(b"authorization")
        if authorization is None:
            raise self._no_login(request, "a login is required")
        try:
            if self._is_login(request, authorization):
                return
            why = "unknown user, wrong password or token, or a scheme that is not in admin.require"
        except KerberosFailure as failure:
            why = str(failure)
        self._operators.log_refusal(request, why)
        raise self._no_login(request, "the credentials are wrong")

    def _is_login(self, request: LimitedRequest, authorization: bytes) -> bool:
        admin, auth = self._config().admin, self._operators.auth
        if "token" in admin.require and self._operators.is_token(authorization):
            return True
        if "kerberos" in admin.require and self._operators.ticket_identities(request):
            return True
        user_password = password_credentials(authorization)
        if "sasl" in admin.require and sasl_identities(user_password, auth):
            return True
        # Any password makes a digest identity, so only listed ones count.
        known = filter(None, (auth.super_digest, *admin.digest_users)) if "digest" in admin.require else ()
        return any(hmac.compare_digest(digest_id(user_password), each.encode()) for each in known)

    def _no_login(self, request: LimitedRequest, why: str) -> RouteError:
        """Set the WWW-Authenticate challenges, and return a 401 error.

        A failed login from the web UI's own dialog gets no Basic challenge, which would open the browser's prompt.
        """
        schemes = [each for each in self._config().admin.require if each != "token" or self._operators.has_token]
        challenges = [b"Negotiate"] if "kerberos" in schemes else []
        is_page_dialog = b"/ui/api/" in request.path and request.getHeader(b"authorization") is not None
        if {"digest", "sasl", "token"}.intersection(schemes) and not is_page_dialog:
            challenges.append(b'Basic realm="znoded", charset="UTF-8"')
        request.responseHeaders.setRawHeaders(b"www-authenticate", challenges or [b'Bearer realm="znoded"'])
        how = " or ".join(LOGIN_HINTS[scheme] for scheme in schemes)
        return RouteError(HTTPStatus.UNAUTHORIZED, "login_required", f"{why}: give {how}")
