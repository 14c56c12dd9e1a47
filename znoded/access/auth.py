"""Authenticates client connections: turns ZooKeeper's `auth` and SASL requests into identities for ACL checks."""

from __future__ import annotations

import hmac
import secrets
from collections.abc import Callable
from functools import lru_cache
from typing import Literal, NamedTuple, Protocol

from twisted.logger import Logger

from znoded.access.kerberos import GssapiServer
from znoded.access.logins import with_superuser
from znoded.access.operator import is_operator_token
from znoded.access.sasl import DigestMd5Server, SaslFailure
from znoded.common.login_schemes import DIGEST, IP, OPERATOR, SASL
from znoded.config import AuthConfig
from znoded.jute.records import AuthRequest
from znoded.tree.acl import SUPER, Identities, digest_id
from znoded.tree.commands import cached_by_identities, cached_identities, encode_identities

NONCE_BYTES = 32
ENSEMBLE, READS = b"ensemble", b"reads"
READ_MODES = (b"linearizable", b"serializable")


class AuthFailed(Exception):
    """The client gave wrong credentials, or an unknown scheme."""


class SaslClient(Protocol):
    """The connection that a SASL exchange runs on."""

    sasl: DigestMd5Server | GssapiServer | None

    def add_identities(self, gained: Identities) -> None: ...


def initial_identities(host: str, config: AuthConfig) -> Identities:
    """Return a connection's identities before any login: its IP address, plus SUPER if `skip_acl` is set.

    Commands carry these identities, so all members agree on whether to skip the ACL checks.
    """
    address = (IP.name, host.encode())
    return (address, SUPER) if config.skip_acl else (address,)


class _Login(NamedTuple):
    """The inputs of a login check: the client's credentials and address, and the server's settings."""

    credentials: bytes | None
    host: str
    config: AuthConfig
    data_dir: str | None


def _by_digest(login: _Login) -> Identities:
    if login.credentials is None:
        raise AuthFailed("digest needs user:password")
    name, super_digest = digest_id(login.credentials), login.config.super_digest
    is_super = super_digest is not None and hmac.compare_digest(name, super_digest.encode())
    return ((DIGEST.name, name), SUPER) if is_super else ((DIGEST.name, name),)


def _by_operator_token(login: _Login) -> Identities:
    if not is_operator_token(login.data_dir, login.credentials or b""):
        raise AuthFailed("this is not the operator token of this server")
    return (SUPER,)


def _read_mode(login: _Login) -> Identities:
    if login.credentials not in READ_MODES:
        raise AuthFailed("reads must be linearizable or serializable")
    return ()


#: The handler of each auth scheme. ENSEMBLE and READS grant no identity: see `check_ensemble` and `reads_serializable`.
_LOGINS: dict[bytes, Callable[[_Login], Identities]] = {
    DIGEST.name: _by_digest,
    IP.name: lambda login: ((IP.name, login.host.encode()),),
    ENSEMBLE: lambda login: (),
    READS: _read_mode,
    OPERATOR.name: _by_operator_token,
}


def authenticate(request: AuthRequest, host: str, config: AuthConfig, data_dir: str | None = None) -> Identities:
    """Return the identities that an auth request proves, or raise AuthFailed. `data_dir` holds the operator token."""
    if request.scheme not in _LOGINS:
        *others, last = map(bytes.decode, _LOGINS)
        raise AuthFailed(f"its scheme must be {', '.join(others)} or {last}")
    return _LOGINS[request.scheme](_Login(request.auth, host, config, data_dir))


def revocable_superusers(identities: Identities, config: AuthConfig) -> list[str]:
    """Return the superusers in `identities` that come from `auth.sasl_users`, and can be revoked without a restart."""
    names = (
        name for scheme, name in identities if scheme == SASL.name and SUPER in with_superuser((scheme, name), config)
    )
    return [user for name in names if (user := name.decode(errors="replace")) in config.sasl_users]


def check_ensemble(request: AuthRequest, config: AuthConfig) -> Literal["success", "skip", "fail"]:
    """Check the ensemble name in an auth request against ours. Return "skip" if either side has no name."""
    if not request.auth or not config.ensemble_names:
        return "skip"
    return "success" if request.auth.decode(errors="replace") in config.ensemble_names else "fail"


def reads_serializable(request: AuthRequest) -> bool | None:
    """Return whether an auth request with the scheme "reads" opts in to stale reads, or None for another scheme."""
    return request.auth == b"serializable" if request.scheme == READS else None


def check_identity_limit(held: Identities, gained: Identities, limit_bytes: int) -> None:
    """Raise AuthFailed if a connection's old and new identities exceed `limit_bytes`. Each write carries them all."""
    size_bytes = sum(len(scheme) + len(name) for scheme, name in {*held, *gained})
    if size_bytes > limit_bytes:
        raise AuthFailed(
            f"its identities would total {size_bytes} bytes, above the limit of {limit_bytes} "
            "(limits.identity_bytes_per_connection)"
        )


def with_identities(held: Identities, gained: Identities) -> tuple[Identities, bytes]:
    """Merge `gained` into `held`. Return the merged identities, and their encoding for the client's Raft commands."""
    return _intern(encode_identities(held + tuple(identity for identity in gained if identity not in held)))


@cached_by_identities
def _intern(record: bytes) -> tuple[Identities, bytes]:
    """Return (decoded identities, their encoding `record`) from a cache, so that equal clients share the objects."""
    return cached_identities(record), record


@lru_cache(maxsize=1)
def _warn_of_no_sasl_users() -> None:
    """Warn, once per process, that a client tried SASL although it is not configured. Kazoo hangs in that case."""
    Logger().warn(
        "a client tried a SASL login, but no SASL users are configured (auth.sasl_users, or the JAAS file of a "
        "zoo.cfg); such a client stays anonymous or hangs. This is logged once"
    )


def _sasl_server(first_token: bytes, config: AuthConfig) -> DigestMd5Server | GssapiServer:
    """Pick the SASL mechanism, which clients do not name: GSSAPI starts with a ticket, DIGEST-MD5 with no data."""
    if first_token and config.kerberos:
        return GssapiServer(config.kerberos)
    if not config.sasl_users:
        raise SaslFailure("it tried DIGEST-MD5, and only Kerberos is configured")
    return DigestMd5Server(config.sasl_users, secrets.token_bytes(NONCE_BYTES))


def sasl_step(connection: SaslClient, token: bytes, config: AuthConfig) -> bytes | None:
    """Process a client's SASL token and return the reply token (protocol.md 13). Raises SaslFailure.

    Return None if there is no reply token or SASL is off. The last step adds the user's identity to the connection.
    """
    if not config.has_sasl:
        _warn_of_no_sasl_users()
        return None
    if connection.sasl is None:
        connection.sasl = _sasl_server(token, config)
    reply = connection.sasl.step(token)
    user = connection.sasl.authorization_id
    if user is not None:
        connection.sasl = None
        connection.add_identities(with_superuser((SASL.name, user), config))
    return reply
