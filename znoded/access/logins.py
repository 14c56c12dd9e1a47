"""The rules that hold on every listener: who is a superuser, and which login `auth.require` demands."""

from __future__ import annotations

import hmac
from collections.abc import Iterable

from znoded.config import AuthConfig
from znoded.login_schemes import SASL
from znoded.tree.acl import SUPER, Identity


def with_superuser(identity: Identity, config: AuthConfig) -> tuple[Identity, ...]:
    """A verified identity, with SUPER if the configuration makes it a superuser.

    The name `super` counts only if the operator has made that user: Kerberos principals are named by somebody else.
    """
    is_named = b":".join(identity).decode(errors="replace") in config.superusers
    is_super = is_named or (identity == (SASL.name, SASL.wildcard) and SASL.wildcard.decode() in config.sasl_users)
    return (identity, SUPER) if is_super else (identity,)


def sasl_identities(user_password: bytes, config: AuthConfig) -> tuple[Identity, ...]:
    """What USER:PASSWORD proves over HTTP, if those are a SASL user's; else nothing."""
    user, _, password = user_password.partition(b":")
    known = config.sasl_users.get(user.decode(errors="replace"))
    if known is None or not hmac.compare_digest(known.encode(), password):
        return ()
    return with_superuser((SASL.name, user), config)


def has_required(identities: Iterable[Identity], config: AuthConfig) -> bool:
    """Whether a client with these identities may be served. As in ZooKeeper, being a superuser is not enough."""
    return not config.require or any(scheme.decode() in config.require for scheme, _ in identities)


def what_is_required(config: AuthConfig) -> str:
    """For the message of a refusal."""
    return f"a login with {' or '.join(config.require)} is required (auth.require)"
