"""Detects security settings that have no effect, or less effect than they seem to have.

Such a setting is an error if it leaves open the access that it was meant to restrict. It is only a warning if another
setting restricts that access, or if the configuration explicitly allows the access.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from znoded.common.input_files import secret_text
from znoded.common.login_schemes import VERIFIED
from znoded.config.schema import Config
from znoded.config.values import Problem, read_secret

_HOSTS_UNCHECKED = 'has no effect without [cluster.tls], or with client_auth = "none" there'


def protection_problems(config: Config) -> Iterator[Problem]:
    """Yield an error for each ineffective security setting that must prevent the server from starting."""
    if _has_unchecked_proxy_hosts(config) and not _has_proxy_secret(config):
        yield Problem("proxy.hosts", f"{_HOSTS_UNCHECKED}: no proxy would be checked against it")
    tls = config.client.tls
    if tls and config.client.listen and not tls.listen and not tls.port_unification:
        advice = "is empty, so no client port uses [client.tls]; give it a port, or set port_unification = true"
        yield Problem("client.tls.listen", advice)


def protection_warnings(config: Config) -> Iterator[str]:
    """Yield a log warning for each ineffective security setting that still lets the server start."""
    if _has_unchecked_proxy_hosts(config):
        yield f"proxy.hosts: {_HOSTS_UNCHECKED}; only the secret protects the feed"
    for name, table in config.tls_tables.items():
        if name != "cluster" and table.trusted and table.auth_mode == "none":
            yield f'{name}.tls.client_ca: has no effect, nor has a revocation list, with client_auth = "none"'
    peers = config.cluster.tls
    if peers and peers.verify_hosts and not peers.authenticates and not config.is_proxy:
        yield "cluster.tls.verify_hosts: a peer without a certificate is not checked (client_auth, port_unification)"
    if open_schemes := [scheme for scheme in config.auth.require if scheme not in VERIFIED]:
        yield f"auth.require: keeps nobody out, because any client can get an identity of the scheme {open_schemes[0]}"
    if config.cluster.members and not config.is_proxy and _proxies_share_member_secret(config):
        yield "proxy.secret_file: has the members' secret, so a proxy can pass for a member"


def _has_unchecked_proxy_hosts(config: Config) -> bool:
    proxy = config.proxy
    ports = [(cell.listen, cell.tls or config.cluster.tls) for cell in proxy.cells.values()]
    has_peer_port = config.cluster.members and not config.is_proxy
    tables = [tls for listen, tls in (*ports, (proxy.listen or has_peer_port, config.cluster.tls)) if listen]
    return bool(proxy.hosts) and any(tls is None or tls.auth_mode == "none" for tls in tables)


def _has_proxy_secret(config: Config) -> bool:
    cell_secrets = [cell.secret_file for cell in config.proxy.cells.values() if cell.listen]
    return bool(
        config.proxy.secret_file
        or config.cluster.secret_file
        or config.cluster.secret
        or (cell_secrets and all(cell_secrets))
    )


def _proxies_share_member_secret(config: Config) -> bool:
    own, cell = config.proxy.secret_file, config.cluster
    if not own:
        return False
    with suppress(ValueError):
        members = read_secret(cell.secret_file) if cell.secret_file else (cell.secret or "").encode()
        return secret_text(read_secret(own)) == secret_text(members)
    return False
