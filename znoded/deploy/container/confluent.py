"""Translates the `ZOOKEEPER_*` environment variables of Confluent's image to zoo.cfg lines."""

from __future__ import annotations

import re
from collections.abc import Iterator

from znoded.deploy.container.environment import Environment, Line

_TLS_KEYS = """clientAuth keyStore.location keyStore.password keyStore.type trustStore.location trustStore.password
    trustStore.type enabledProtocols ciphersuites context.supplier.class hostnameVerification clientHostnameVerification
    crl ocsp protocol handshakeDetectionTimeoutMillis"""
_OTHER_KEYS = """tickTime initLimit syncLimit globalOutstandingLimit preAllocSize snapCount traceFile maxClientCnxns
    clientPortAddress minSessionTimeout maxSessionTimeout autopurge.snapRetainCount autopurge.purgeInterval syncEnabled
    electionAlg leaderServes cnxTimeout forceSync jute.maxbuffer fsync.warningthresholdms skipACL quorumListenOnAllIPs
    clientCnxnSocket serverCnxnSocket serverCnxnFactory secureClientPort secureClientPortAddress client.portUnification
    sslQuorum ssl.authProvider X509AuthenticationProvider.superUser 4lw.commands.whitelist audit.enable
    admin.enableServer admin.serverAddress admin.serverPort admin.idleTimeout admin.commandURL admin.forceHttps
    admin.needClientAuth sessionRequireClientSASLAuth requireClientAuthScheme allowSaslFailedClients jaasLoginRenew
    enforce.auth.enabled enforce.auth.schemes quorum.auth.enableSasl quorum.auth.learnerRequireSasl
    quorum.auth.serverRequireSasl quorum.auth.learner.saslLoginContext quorum.auth.server.saslLoginContext
    kerberos.removeHostFromPrincipal kerberos.removeRealmFromPrincipal maxCnxns"""


def _normalize(name: str) -> str:
    """Normalize a variable name or a zoo.cfg key so that the two compare equal. Confluent spells OCSP as OCPS."""
    return re.sub("[_.]", "", name.lower()).replace("ocps", "ocsp")


_KEYS = {
    _normalize(key): key
    for key in (*_OTHER_KEYS.split(), *(f"{tls}.{key}" for tls in ("ssl", "ssl.quorum") for key in _TLS_KEYS.split()))
}


def lines(environment: Environment) -> Iterator[Line]:
    """Yield zoo.cfg lines for the `ZOOKEEPER_*` variables of Confluent's image, except servers, myid and clientPort."""
    for name in environment.names("ZOOKEEPER_"):
        normalized = _normalize(name.removeprefix("ZOOKEEPER_"))
        if key := _KEYS.get(normalized):
            yield environment.line(name, key)
        elif normalized.startswith("authprovider"):
            yield environment.line(name, f"authProvider.{normalized.removeprefix('authprovider')}")
    for name, key in ("ZOOKEEPER_GROUPS", "group"), ("ZOOKEEPER_WEIGHTS", "weight"):
        for number, value in enumerate(environment.get(name).split(";"), 1):
            yield Line(name, f"{key}.{number}", value.strip())
