"""Who a connection is: the `auth` request and the identities that come of it (protocol facts 6)."""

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
    """What a client is before it authenticates. Commands carry identities, so all members agree on `skip_acl`."""
    address = (IP.name, host.encode())
    return (address, SUPER) if config.skip_acl else (address,)


class _Login(NamedTuple):
    """An auth request's credentials, the client's address, and what the server has to check them against."""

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


#: What an auth request gives, by its scheme. Two give no identity: see `check_ensemble` and `reads_serializable`.
_LOGINS: dict[bytes, Callable[[_Login], Identities]] = {
    DIGEST.name: _by_digest,
    IP.name: lambda login: ((IP.name, login.host.encode()),),
    ENSEMBLE: lambda login: (),
    READS: _read_mode,
    OPERATOR.name: _by_operator_token,
}


def authenticate(request: AuthRequest, host: str, config: AuthConfig, data_dir: str | None = None) -> Identities:
    """The identities that an auth request gives. `data_dir` has the operator token. Raises AuthFailed."""
    if request.scheme not in _LOGINS:
        *others, last = map(bytes.decode, _LOGINS)
        raise AuthFailed(f"its scheme must be {', '.join(others)} or {last}")
    return _LOGINS[request.scheme](_Login(request.auth, host, config, data_dir))


def withdrawable_superusers(identities: Identities, config: AuthConfig) -> list[str]:
    """The superusers among these that are in `auth.sasl_users`, and so can be removed without a restart."""
    names = (
        name for scheme, name in identities if scheme == SASL.name and SUPER in with_superuser((scheme, name), config)
    )
    return [user for name in names if (user := name.decode(errors="replace")) in config.sasl_users]


def check_ensemble(request: AuthRequest, config: AuthConfig) -> Literal["success", "skip", "fail"]:
    """Whether a client has reached the ensemble that it names. It is skipped unless both sides have a name."""
    if not request.auth or not config.ensemble_names:
        return "skip"
    return "success" if request.auth.decode(errors="replace") in config.ensemble_names else "fail"


def reads_serializable(request: AuthRequest) -> bool | None:
    """What an auth request says on how fresh the connection's reads must be; None if it is about something else."""
    return request.auth == b"serializable" if request.scheme == READS else None


def require_room(held: Identities, gained: Identities, limit_bytes: int) -> None:
    """Every command of a connection carries its identities: raise AuthFailed if these become more than may be."""
    size_bytes = sum(len(scheme) + len(name) for scheme, name in {*held, *gained})
    if size_bytes > limit_bytes:
        raise AuthFailed(
            f"its identities would total {size_bytes} bytes, above the limit of {limit_bytes} "
            "(limits.identity_bytes_per_connection)"
        )


def with_identities(held: Identities, gained: Identities) -> tuple[Identities, bytes]:
    """The identities after `gained` came to `held`, and their record as commands carry it."""
    return _shared(encode_identities(held + tuple(identity for identity in gained if identity not in held)))


@cached_by_identities
def _shared(record: bytes) -> tuple[Identities, bytes]:
    """The same objects for all clients that are alike, as most are."""
    return cached_identities(record), record


@lru_cache(maxsize=1)
def _warn_of_no_sasl_users() -> None:
    """Once for the process. The client gets ZooKeeper's empty answer, after which Kazoo waits for ever."""
    Logger().warn(
        "a client tried a SASL login, but no SASL users are configured (auth.sasl_users, or the JAAS file of a "
        "zoo.cfg); such a client stays anonymous or hangs. This is logged once"
    )


def _sasl_server(first_token: bytes, config: AuthConfig) -> DigestMd5Server | GssapiServer:
    """The protocol does not name the mechanism. GSSAPI begins with a ticket, DIGEST-MD5 with an empty token."""
    if first_token and config.kerberos:
        return GssapiServer(config.kerberos)
    if not config.sasl_users:
        raise SaslFailure("it tried DIGEST-MD5, and only Kerberos is configured")
    return DigestMd5Server(config.sasl_users, secrets.token_bytes(NONCE_BYTES))


def sasl_step(connection: SaslClient, token: bytes, config: AuthConfig) -> bytes | None:
    """One step of SASL (protocol facts 13): the server's token; None if it has none, or SASL is not configured.

    Raises SaslFailure. After the last step the connection has the user's identity.
    """
    if not config.has_sasl:
        _warn_of_no_sasl_users()
        return None
    if connection.sasl is None:
        connection.sasl = _sasl_server(token, config)
    answer = connection.sasl.step(token)
    user = connection.sasl.authorization_id
    if user is not None:
        connection.sasl = None
        connection.add_identities(with_superuser((SASL.name, user), config))
    return answer
