"""Finds conflicts between configuration values that are each valid on their own."""

from __future__ import annotations

from collections.abc import Iterator

from znoded.common.addresses import is_wildcard, listener_key
from znoded.common.login_schemes import REQUIRABLE
from znoded.config import values
from znoded.config.old_ensemble import migration_problems
from znoded.config.protections import protection_problems
from znoded.config.schema import ELECTION_HEARTBEATS, MAX_CLUSTER_COMMAND_BYTES, Config
from znoded.config.several_cells import cell_problems
from znoded.config.values import Problem, shown, wrong


def contradictions(config: Config) -> Iterator[Problem]:
    """Yield a problem for each conflict between values that are valid on their own."""
    if not config.client.listen and not config.client.tls_listen:
        yield Problem("client.listen", 'no client listener: set one here, such as ["tcp:2181"], or in [client.tls]')
    if config.session_timeout_min_ms > config.session_timeout_max_ms:
        expected = f"at most {config.session_timeout_max_ms} ms, the maximum session timeout"
        yield wrong("limits.session_timeout_min_ms", f"{config.session_timeout_min_ms} ms", expected)
    yield from _listener_conflicts(config)
    yield from _cluster_conflicts(config)
    yield from _security_conflicts(config)
    yield from protection_problems(config)
    yield from migration_problems(config)
    yield from cell_problems(config)


def _security_conflicts(config: Config) -> Iterator[Problem]:
    for name, table in config.tls_tables.items():
        yield from table.problems(f"{name}.tls")
        if name not in ("client", "cluster") and (getattr(config, name).listen or "").startswith("ssl:"):
            yield Problem(f"{name}.listen", f"must be a tcp endpoint, because [{name}.tls] adds the TLS")
    if config.cluster.secret and config.cluster.secret_file:
        yield Problem("cluster.secret", "is given beside cluster.secret_file: give one of them")
    if config.audit.file and not config.audit.enabled:
        yield Problem("audit.file", "needs audit.enabled = true")
    if config.auth.kerberos:
        yield from config.auth.kerberos.problems("auth.kerberos")
    yield from _admin_login_conflicts(config)
    required = [REQUIRABLE[name] for name in config.auth.require]
    if required and not any(scheme.is_enabled(config) for scheme in required):
        missing = " or ".join(scheme.needs for scheme in required)
        yield Problem("auth.require", f"no client could log in: it needs {missing}")


def _admin_login_conflicts(config: Config) -> Iterator[Problem]:
    admin, auth = config.admin, config.auth
    needs = {
        "digest": (auth.super_digest or admin.digest_users, "auth.super_digest or admin.digest_users"),
        "sasl": (auth.sasl_users, "auth.sasl_users"),
        "kerberos": (auth.kerberos, "[auth.kerberos]"),
        "x509": (admin.tls and admin.tls.auth_mode != "none", "[admin.tls] with client_ca"),
    }
    for scheme, (is_configured, needed) in needs.items():
        if scheme in admin.require and not is_configured:
            yield Problem("admin.require", f"nobody could log in with {scheme}: it needs {needed}")
    if admin.digest_users and "digest" not in admin.require:
        yield Problem("admin.digest_users", 'has no effect without "digest" in admin.require')


def _listener_conflicts(config: Config) -> Iterator[Problem]:
    """Yield a problem for each listener whose port and interface another listener already uses."""
    taken: dict[str, values.BindAddress] = {}
    for key, endpoint in listeners(config):
        bind = values.bind_address(endpoint)
        if bind is None:
            continue
        other = next((other for other, where in taken.items() if bind.collides(where)), None)
        if other:
            yield wrong(key, shown(endpoint), f"a different port or interface from {other}")
        taken[key] = bind


def listeners(config: Config) -> Iterator[tuple[str, str]]:
    """Yield the configuration key and the endpoint of each of this server's listeners."""
    for key, endpoints in (("client.listen", config.client.listen), ("client.tls.listen", config.client.tls_listen)):
        yield from ((f"{key}[{index}]", endpoint) for index, endpoint in enumerate(endpoints))
    if config.member in config.cluster.members and not config.is_proxy:
        yield "cluster.listen" if config.cluster.listen else f"cluster.members.{config.member}.peer", config.peer_listen
    for name in ("admin", "metrics", "api", "proxy"):
        if endpoint := getattr(config, name).listen:
            yield f"{name}.listen", endpoint
    yield from ((f"proxy.cells.{name}.listen", cell.listen) for name, cell in config.proxy.cells.items() if cell.listen)


def _cluster_conflicts(config: Config) -> Iterator[Problem]:
    cell, members = config.cluster, config.cluster.members
    if cell.election_ms < ELECTION_HEARTBEATS * cell.heartbeat_ms:
        min_ms = ELECTION_HEARTBEATS * cell.heartbeat_ms
        yield wrong(
            "cluster.election_ms", f"{cell.election_ms} ms", f"at least {min_ms} ms, {ELECTION_HEARTBEATS} heartbeats"
        )
    limits = config.limits
    if members and limits.frame_bytes + limits.identity_bytes_per_connection > MAX_CLUSTER_COMMAND_BYTES:
        expected = (
            f"at most {MAX_CLUSTER_COMMAND_BYTES} bytes in a cluster, limits.identity_bytes_per_connection included"
        )
        yield wrong("limits.frame_bytes", f"{limits.frame_bytes} bytes", expected)
    if members and config.member not in members:
        yield Problem(
            "member", f"{config.member} is not in cluster.members, which lists {', '.join(map(str, members))}"
        )
    if members and all(member.role != "voter" for member in members.values()):
        first = min(members)
        yield wrong(f"cluster.members.{first}.role", '"learner"', '"voter" for at least one member')
    taken: dict[str, str] = {}
    for number, member in members.items():
        for name in ("peer", "client"):
            key, address = f"cluster.members.{number}.{name}", getattr(member, name)
            if name == "peer" and number != config.member and is_wildcard(address):
                yield wrong(key, shown(address), "an address at which the other members reach this one")
            if address and (other := taken.setdefault(listener_key(address, member.peer), key)) != key:
                yield wrong(key, shown(address), f"a different address from {other}")
