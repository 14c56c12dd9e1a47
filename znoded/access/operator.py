"""Who may export the data or change the cluster: the superuser, or whoever can read the operator token.

The token is a file in the data directory that only its owner reads. It is read for each request, so that replacing the
file revokes the old token at once. A proxy has no data directory and so no token.
"""

from __future__ import annotations

import base64
import hmac
import os
import secrets
import time
from collections.abc import Callable
from contextlib import suppress

from twisted.logger import Logger

from znoded.access.kerberos import KerberosFailure, accept_negotiate
from znoded.access.logins import sasl_identities, with_superuser
from znoded.access.tls import certificate_identities
from znoded.common.input_files import secret_text
from znoded.common.login_schemes import SASL
from znoded.config import AuthConfig
from znoded.net.http.channel import LimitedRequest
from znoded.net.rate_limited_log import ClientLog
from znoded.tree.acl import SUPER, Identity, digest_id

TOKEN_FILE = "operator-token"
TOKEN_MODE = 0o600
TOKEN_BYTES = 32
#: A shorter token, such as a file that was emptied, opens nothing.
TOKEN_CHARACTERS_LEAST = 16
TOKEN_CHARACTERS_MOST = 1024

log = Logger()


def read_token(data_dir: str) -> bytes:
    """The operator token of a data directory; empty if its file holds none. Raises OSError."""
    with open(os.path.join(data_dir, TOKEN_FILE), "rb") as file:
        token = secret_text(file.read(TOKEN_CHARACTERS_MOST)).strip()
    is_printable = all(ord("!") <= byte <= ord("~") for byte in token)
    return token if is_printable and len(token) >= TOKEN_CHARACTERS_LEAST else b""


def is_operator_token(data_dir: str | None, given: bytes) -> bool:
    """Whether `given` is the token of a data directory. A proxy has neither."""
    try:
        return data_dir is not None and bool(given) and hmac.compare_digest(read_token(data_dir), given)
    except OSError:
        return False


def is_still_operator_token(data_dir: str, accepted: bytes) -> bool:
    """Whether no other token has replaced it. A file that cannot be read, or is being written, withdraws nothing."""
    try:
        return hmac.compare_digest(read_token(data_dir) or accepted, accepted)
    except OSError:
        return True


def password_credentials(authorization: bytes) -> bytes:
    """The USER:PASSWORD of `Basic ...` or, as ZooKeeper takes it, of `digest user:password`; else empty."""
    scheme, _, value = authorization.strip().partition(b" ")
    if scheme.lower() == b"basic":
        with suppress(ValueError):
            return base64.b64decode(value.strip(), validate=True)
    return value.strip() if scheme.lower() == b"digest" else b""


class OperatorAccess:
    """Checks the credentials of an operator at one member, or at a proxy, whose `data_dir` is None."""

    def __init__(self, data_dir: str | None, auth: AuthConfig | Callable[[], AuthConfig]) -> None:
        """A proxy gives a function for `auth`, because it inherits the superusers from its cluster after the start."""
        self.has_token = data_dir is not None
        self._data_dir = data_dir
        self._auth = auth
        self._complaints = ClientLog(lambda: int(time.monotonic() * 1000))

    @property
    def auth(self) -> AuthConfig:
        """The settings in force."""
        return self._auth() if callable(self._auth) else self._auth

    def log_refusal(self, request: LimitedRequest, why: str) -> None:
        """Log that the credentials of a request were refused, at a limited rate."""
        self._complaints.add(*request.peer, f"admin login: {why}", "refused")

    def create_token(self) -> None:
        """Make the token file unless there is one. A failure, as on a full disk, is only logged."""
        assert self._data_dir is not None
        path = os.path.join(self._data_dir, TOKEN_FILE)
        if self._token():
            with suppress(OSError):  # it may be a read-only secret that was mounted there
                os.chmod(path, TOKEN_MODE)  # Kubernetes' fsGroup opens every file of a volume to the group
            return
        try:
            with suppress(FileNotFoundError):
                os.unlink(path)
            with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, TOKEN_MODE), "w") as file:
                file.write(secrets.token_hex(TOKEN_BYTES) + "\n")
        except OSError as error:
            log.warn("cannot create the operator token {path}: {error}; the next start retries", path=path, error=error)

    def allows(self, authorization: bytes) -> bool:
        """Whether an Authorization header has the token or a superuser's password."""
        return self.is_token(authorization) or self._is_superuser(password_credentials(authorization))

    def is_token(self, authorization: bytes) -> bool:
        """Whether it is `Bearer TOKEN` or, for a browser's login prompt, the token as the password of no user."""
        scheme, _, value = authorization.strip().partition(b" ")
        user, _, password = password_credentials(authorization).partition(b":")
        given = value.strip() if scheme.lower() == b"bearer" else b"" if user else password
        return is_operator_token(self._data_dir, given)

    def certificate_identities(self, request: LimitedRequest) -> tuple[Identity, ...]:
        """What the client's certificate proves."""
        return certificate_identities(request.transport, self.auth)

    def ticket_identities(self, request: LimitedRequest) -> tuple[Identity, ...]:
        """What `Authorization: Negotiate` proves; nothing without that or without Kerberos. Raises KerberosFailure."""
        scheme, _, value = (request.getHeader(b"authorization") or b"").strip().partition(b" ")
        if scheme.lower() != b"negotiate" or self.auth.kerberos is None:
            return ()
        if request.kerberos_name is None:
            request.kerberos_name, answer = accept_negotiate(value.strip(), self.auth.kerberos)
            if answer:
                request.setHeader(b"www-authenticate", b"Negotiate " + answer)
        return with_superuser((SASL.name, request.kerberos_name), self.auth)

    def is_operator(self, request: LimitedRequest) -> bool:
        """Whether a request has the token, or a superuser's password, certificate or Kerberos ticket."""
        if self.allows(request.getHeader(b"authorization") or b""):
            return True
        with suppress(KerberosFailure):
            return SUPER in self.certificate_identities(request) or SUPER in self.ticket_identities(request)
        return False

    def _is_superuser(self, user_password: bytes) -> bool:
        digest = self.auth.super_digest
        if digest is not None and hmac.compare_digest(digest_id(user_password), digest.encode()):
            return True
        return SUPER in sasl_identities(user_password, self.auth)

    def _token(self) -> bytes:
        try:
            return b"" if self._data_dir is None else read_token(self._data_dir)
        except OSError:
            return b""
