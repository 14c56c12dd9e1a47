"""Translates the `ZOO_*` environment variables that Bitnami's image has and the official image lacks."""

from __future__ import annotations

from collections.abc import Iterator

from znoded.deploy.container import ContainerError
from znoded.deploy.container.environment import Environment, Line, items_of

CLIENT_AUTH, QUORUM_AUTH = "ZOO_ENABLE_AUTH", "ZOO_ENABLE_QUORUM_AUTH"
CLIENT_TLS, QUORUM_TLS = "ZOO_TLS_CLIENT_ENABLE", "ZOO_TLS_QUORUM_ENABLE"
PROTECTIONS = (CLIENT_AUTH, QUORUM_AUTH, CLIENT_TLS, QUORUM_TLS)
_KEYS = {
    "ZOO_MAX_CNXNS": "maxCnxns",
    "ZOO_MAX_SESSION_TIMEOUT": "maxSessionTimeout",
    "ZOO_ADMIN_SERVER_PORT_NUMBER": "admin.serverPort",
}
_SWITCHES = {
    "ZOO_ENABLE_ADMIN_SERVER": "admin.enableServer",
    "ZOO_RECONFIG_ENABLED": "reconfigEnabled",
    "ZOO_LISTEN_ALLIPS_ENABLED": "quorumListenOnAllIPs",
}
_METRICS = "ZOO_ENABLE_PROMETHEUS_METRICS"
_PROMETHEUS = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"


def lines(environment: Environment, has_zookeeper_data: bool) -> Iterator[Line]:
    """Yield zoo.cfg lines for Bitnami's variables, but not for servers, myid or clientPort. Raises ContainerError."""
    yield from (environment.line(name, key) for name, key in _KEYS.items())
    for name, key in _SWITCHES.items():
        yield Line(name, key, environment.get(name) and str(environment.is_on(name)).lower())
    if environment.is_on(_METRICS):
        yield Line(_METRICS, "metricsProvider.className", _PROMETHEUS)
        yield environment.line("ZOO_PROMETHEUS_METRICS_PORT_NUMBER", "metricsProvider.httpPort")
    yield from _tls(environment)
    if environment.is_on(QUORUM_AUTH):
        yield Line(QUORUM_AUTH, "quorum.auth.enableSasl", "true")
    if environment.is_on(CLIENT_AUTH):
        yield Line(CLIENT_AUTH, "authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider")
        # Bitnami's first start restricts the root ACL to its users. A new tree lacks that ACL, so require a login.
        yield Line(CLIENT_AUTH, "sessionRequireClientSASLAuth", "" if has_zookeeper_data else "true")
    elif environment.get("ALLOW_ANONYMOUS_LOGIN") and not environment.is_on("ALLOW_ANONYMOUS_LOGIN"):
        raise ContainerError(f"ALLOW_ANONYMOUS_LOGIN is off, and so is {CLIENT_AUTH}: switch one of them on")
    for name in environment.names("ZOO_CFG_"):
        if name != "ZOO_CFG_EXTRA":
            yield environment.line(name, name.removeprefix("ZOO_CFG_").replace("_", "."))


def _tls(environment: Environment) -> Iterator[Line]:
    """Yield the zoo.cfg lines for client TLS and quorum TLS, if enabled.

    The variables are read even with TLS off, so that they are not rejected as unknown. Bitnami ignores them then too.
    """
    port = environment.get("ZOO_TLS_PORT_NUMBER") or "3181"
    for switch, prefix, auth in (
        (Line(CLIENT_TLS, "secureClientPort", port), "ssl", "ZOO_TLS_CLIENT_AUTH"),
        (Line(QUORUM_TLS, "sslQuorum", "true"), "ssl.quorum", "ZOO_TLS_QUORUM_CLIENT_AUTH"),
    ):
        side = switch.variable.removesuffix("_ENABLE")
        settings = [
            environment.line(f"{side}_{store.upper()}_{ending}", f"{prefix}.{store}.{key}")
            for store in ("keyStore", "trustStore")
            for ending, key in (("FILE", "location"), ("PASSWORD", "password"), ("TYPE", "type"))
        ]
        settings.append(environment.line(auth, f"{prefix}.clientAuth"))
        if environment.is_on(switch.variable):
            yield from (switch, *settings)


def jaas(environment: Environment) -> str:
    """Return the text of a JAAS file for Bitnami's login variables; empty if auth is off. Raises ContainerError."""
    sections = {}
    if environment.is_on(CLIENT_AUTH):
        sections["Server"] = _users(environment, CLIENT_AUTH, "ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS")
    if environment.is_on(QUORUM_AUTH):
        own = _logins(environment, QUORUM_AUTH, "ZOO_QUORUM_LEARNER_USER", "ZOO_QUORUM_LEARNER_PASSWORD")
        sections["QuorumLearner"] = dict(zip(("username", "password"), own, strict=True))
        accepted = "ZOO_QUORUM_SERVER_USERS", "ZOO_QUORUM_SERVER_PASSWORDS"
        sections["QuorumServer"] = _users(environment, QUORUM_AUTH, *accepted)
    return "".join(_section(name, options) for name, options in sections.items())


def _logins(environment: Environment, switch: str, users: str, passwords: str) -> tuple[str, str]:
    if not (environment.get(users) and environment.secret(passwords)):
        raise ContainerError(f"{switch} needs {users} and {passwords}")
    return environment.get(users), environment.secret(passwords)


def _users(environment: Environment, switch: str, users: str, passwords: str) -> dict[str, str]:
    names, secrets = map(items_of, _logins(environment, switch, users, passwords))
    if len(names) != len(secrets):
        raise ContainerError(f"{users} lists {len(names)} and {passwords} {len(secrets)}: each user needs one password")
    return {f"user_{name}": secret for name, secret in zip(names, secrets, strict=True)}


def _section(name: str, options: dict[str, str]) -> str:
    text = "".join(f"\n  {_quoted(option)}={_quoted(value)}" for option, value in options.items())
    return f"{name} {{\n  org.apache.zookeeper.server.auth.DigestLoginModule required{text};\n}};\n"


def _quoted(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'
