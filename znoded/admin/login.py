"""`admin.require`: a login for everything on the admin listener but the health probes."""

from __future__ import annotations

import hmac
import json
from http import HTTPStatus
from typing import Any

from twisted.web.resource import Resource

from znoded.access.kerberos import KerberosFailure
from znoded.access.logins import sasl_identities
from znoded.access.operator import OperatorAccess, password_credentials
from znoded.config import Config
from znoded.tree.acl import digest_id

PROBES = (b"healthz", b"readyz")
#: What each scheme is called in a refusal, with the option of the `znoded` command.
HOW = {
    "digest": "a digest user (--auth digest:USER:PASSWORD)",
    "sasl": "a SASL user (--auth sasl:USER:PASSWORD)",
    "kerberos": "a Kerberos ticket (--auth kerberos)",
    "x509": "a client certificate (--admin-cert FILE)",
    "token": "this member's operator token (--data-dir DIRECTORY)",
}


class Refused(Resource):
    """The answer to a request without a login."""

    isLeaf = True

    def __init__(self, why: str, schemes: tuple[str, ...]) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._why = why
        self._schemes = schemes

    def render(self, request: Any) -> bytes:
        """The Basic challenge makes a browser ask for a password, which the page's own dialog must not cause."""
        challenges = [b"Negotiate"] if "kerberos" in self._schemes else []
        is_page_dialog = b"/ui/api/" in request.path and request.requestHeaders.hasHeader(b"authorization")
        if {"digest", "sasl", "token"}.intersection(self._schemes) and not is_page_dialog:
            challenges.append(b'Basic realm="znoded", charset="UTF-8"')
        request.setResponseCode(HTTPStatus.UNAUTHORIZED)
        request.responseHeaders.setRawHeaders(b"www-authenticate", challenges or [b'Bearer realm="znoded"'])
        request.setHeader(b"content-type", b"application/json")
        request.setHeader(b"cache-control", b"no-store")
        how = " or ".join(HOW[scheme] for scheme in self._schemes)
        return json.dumps({"error": f"{self._why}: give {how}", "code": "login_required"}).encode() + b"\n"


class Login:
    """Decides who may use the listener at all. What they may see and change is decided as without it."""

    def __init__(self, config: Config, access: OperatorAccess) -> None:
        self._config = config
        self._schemes = config.admin.require
        self._usable_schemes = tuple(each for each in self._schemes if each != "token" or access.has_token)
        self._access = access

    def is_operator(self, request: Any) -> bool:
        """Whether a request comes from the superuser or with the operator token."""
        return self._access.allows(request.getHeader(b"authorization") or b"") or self._access.proves_superuser(request)

    def refusal(self, request: Any) -> Refused | None:
        """None if the request may go on. Wrong credentials are logged."""
        if not self._schemes or (len(request.postpath) == 1 and request.postpath[0] in PROBES):
            return None
        if "x509" in self._schemes and self._access.certificate_identities(request):
            return None
        authorization = request.getHeader(b"authorization")
        if authorization is None:
            return Refused("a login is required", self._usable_schemes)
        try:
            if self._accepts(request, authorization):
                return None
            why = "unknown user, wrong password or token, or a scheme that is not in admin.require"
        except KerberosFailure as failure:
            why = str(failure)
        self._access.log_refusal(request, why)
        return Refused("the credentials are wrong", self._usable_schemes)

    def _accepts(self, request: Any, authorization: bytes) -> bool:
        schemes, auth = self._schemes, self._access.auth
        if "token" in schemes and self._access.is_token(authorization):
            return True
        if "kerberos" in schemes and self._access.ticket_identities(request):
            return True
        user_password = password_credentials(authorization)
        if "sasl" in schemes and sasl_identities(user_password, auth):
            return True
        # Any password makes a digest identity, so only listed ones count.
        known = filter(None, (auth.super_digest, *self._config.admin.digest_users))
        return "digest" in schemes and any(hmac.compare_digest(digest_id(user_password), d.encode()) for d in known)
