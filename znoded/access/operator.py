"""Authenticates operators, who may export data or change the cluster: superusers and holders of the operator token.

The token is a file in the data directory that only its owner can read. It is read for each request, so replacing the
file revokes the old token at once. While the disk hangs, the last token stays valid. So it does at a server that has
lost its data files, so that its memory can still be backed up. A proxy has no data directory and so no token.
"""

from __future__ import annotations

import base64
import hmac
import os
import secrets
import time
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache, partial

from twisted.logger import Logger

from znoded.access import token_in_memory
from znoded.access.kerberos import KerberosFailure, accept_negotiate
from znoded.access.logins import sasl_identities, with_superuser
from znoded.access.tls import certificate_identities
from znoded.common.input_files import read_head, secret_text
from znoded.common.login_schemes import SASL
from znoded.config import AuthConfig
from znoded.net.blocking import BlockingCall, wait_at_start
from znoded.net.http.channel import LimitedRequest
from znoded.net.rate_limited_log import ClientLog
from znoded.tree.acl import SUPER, Identity, digest_id

TOKEN_FILE = "operator-token"
TOKEN_MODE = 0o600
TOKEN_BYTES = 32
#: A shorter token, as from an emptied file, is never accepted.
MIN_TOKEN_CHARACTERS = 16
MAX_TOKEN_CHARACTERS = 1024
#: A token whose file has been missing for this long, beside intact data files, was revoked and not lost with them.
REVOKED_AFTER_S = 10.0
#: The interval at which an idle server reads the token, to have a recent one if the disk hangs.
TOKEN_POLL_S = 5.0

log = Logger()
#: By data directory: the token that stands in for the file while the server's data files are lost.
_offered_tokens: dict[str | None, bytes] = {}


def read_token(data_dir: str) -> bytes:
    """Read the operator token from a data directory; b"" if the file holds no valid token. Raises OSError."""
    token = secret_text(read_head(os.path.join(data_dir, TOKEN_FILE), MAX_TOKEN_CHARACTERS)).strip()
    is_printable = all(ord("!") <= byte <= ord("~") for byte in token)
    return token if is_printable and len(token) >= MIN_TOKEN_CHARACTERS else b""


@lru_cache(1)
def _token_file(data_dir: str) -> BlockingCall[bytes]:
    call = BlockingCall(os.path.join(data_dir, TOKEN_FILE), partial(read_token, data_dir))
    call.poll(TOKEN_POLL_S)  # a slow read must not bring back a token that was replaced long ago
    return call


def follow_token(data_dir: str) -> None:
    """Begin to read the token in the background, so that it is known if the disk hangs before its first use."""
    _token_file(data_dir).start()


def is_operator_token(data_dir: str | None, candidate: bytes) -> bool:
    """Return whether `candidate` is the operator token. Always False at a proxy, whose `data_dir` is None."""
    if data_dir is None or not candidate:
        return False
    try:
        token = _token_file(data_dir).latest()
    except OSError:
        token = b""
    return hmac.compare_digest(token or _offered_tokens.get(data_dir, b""), candidate)


def is_still_operator_token(data_dir: str, accepted: bytes) -> bool:
    """Return whether a token accepted earlier is still current. An unreadable or empty file does not revoke it."""
    try:
        return hmac.compare_digest(_token_file(data_dir).latest() or accepted, accepted)
    except OSError:
        return True


def password_credentials(authorization: bytes) -> bytes:
    """Extract USER:PASSWORD from an Authorization header of scheme Basic or ZooKeeper's `digest`; else b""."""
    scheme, _, value = authorization.strip().partition(b" ")
    if scheme.lower() == b"basic":
        with suppress(ValueError):
            return base64.b64decode(value.strip(), validate=True)
    return value.strip() if scheme.lower() == b"digest" else b""


class OperatorAccess:
    """Checks the credentials of an operator at one member, or at a proxy, whose `data_dir` is None."""

    def __init__(self, data_dir: str | None, auth: AuthConfig | Callable[[], AuthConfig]) -> None:
        """Create the checker. At a proxy `auth` is a callable, as a proxy learns its superusers after it starts."""
        self.has_token = data_dir is not None
        self._data_dir = data_dir
        self._real_dir = os.path.realpath(data_dir) if data_dir else ""
        self._auth = auth
        self._last_token, self._last_seen_s = b"", 0.0
        self._offer: int | None = None
        self._refusal_log = ClientLog(lambda: int(time.monotonic() * 1000))

    @property
    def auth(self) -> AuthConfig:
        return self._auth() if callable(self._auth) else self._auth

    def log_refusal(self, request: LimitedRequest, why: str) -> None:
        """Log that the credentials of a request were refused, at a limited rate."""
        self._refusal_log.add(*request.peer, f"admin login: {why}", "refused")

    def create_token(self) -> None:
        """Create the token file unless a valid one exists. A failure, as on a full disk, is only logged."""
        assert self._data_dir is not None
        wait_at_start(os.path.join(self._data_dir, TOKEN_FILE), self._create_token)
        follow_token(self._data_dir)

    def _create_token(self) -> None:
        assert self._data_dir is not None
        path = os.path.join(self._data_dir, TOKEN_FILE)
        if self._data_dir in _offered_tokens:
            return  # the directory is no longer this server's
        if self.remember_token():
            with suppress(OSError):  # the file may be a read-only mounted secret
                os.chmod(path, TOKEN_MODE)  # Kubernetes' fsGroup opens every file of a volume to the group
            return
        try:
            with suppress(FileNotFoundError):
                os.unlink(path)
            with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, TOKEN_MODE), "w") as file:
                file.write(secrets.token_hex(TOKEN_BYTES) + "\n")
        except OSError as error:
            log.warn("cannot create the operator token {path}: {error}; the next start retries", path=path, error=error)
        self.remember_token()

    def remember_token(self) -> bytes:
        """Read and return the token, and keep it for `offer_token`. Blocks."""
        if token := self._token():
            self._last_token, self._last_seen_s = token, time.monotonic()
        elif time.monotonic() - self._last_seen_s > REVOKED_AFTER_S:
            self._last_token = b""
        return token

    def offer_token(self) -> None:
        """Accept the last token, or else a new one, without its file. Commands on this machine can then find it."""
        if self._data_dir not in _offered_tokens:
            token = _offered_tokens[self._data_dir] = self._last_token or secrets.token_hex(TOKEN_BYTES).encode()
            self._offer = token_in_memory.publish(self._real_dir, token)

    def withdraw_token(self) -> None:
        """Undo `offer_token`: only the token's file counts again."""
        if self._offer is not None:
            os.close(self._offer)
        self._offer = None
        _offered_tokens.pop(self._data_dir, None)

    def allows(self, authorization: bytes) -> bool:
        """Return whether an Authorization header holds the operator token or a superuser's password."""
        return self.is_token(authorization) or self._is_superuser(password_credentials(authorization))

    def is_token(self, authorization: bytes) -> bool:
        """Return whether an Authorization header holds the operator token.

        It may be `Bearer TOKEN` or, for a browser's login prompt, a password with an empty user name.
        """
        scheme, _, value = authorization.strip().partition(b" ")
        user, _, password = password_credentials(authorization).partition(b":")
        candidate = value.strip() if scheme.lower() == b"bearer" else b"" if user else password
        return is_operator_token(self._data_dir, candidate)

    def certificate_identities(self, request: LimitedRequest) -> tuple[Identity, ...]:
        """Return the identities from the request's TLS client certificate."""
        return certificate_identities(request.transport, self.auth)

    def ticket_identities(self, request: LimitedRequest) -> tuple[Identity, ...]:
        """Return the identities from the request's Kerberos ticket, if any and if enabled. Raises KerberosFailure."""
        scheme, _, value = (request.getHeader(b"authorization") or b"").strip().partition(b" ")
        if scheme.lower() != b"negotiate" or self.auth.kerberos is None:
            return ()
        if request.kerberos_name is None:
            request.kerberos_name, reply = accept_negotiate(value.strip(), self.auth.kerberos)
            if reply:
                request.setHeader(b"www-authenticate", b"Negotiate " + reply)
        return with_superuser((SASL.name, request.kerberos_name), self.auth)

    def is_operator(self, request: LimitedRequest) -> bool:
        """Return whether a request has the operator token, or a superuser's password, certificate or ticket."""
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
