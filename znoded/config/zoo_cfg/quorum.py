"""Translates the security settings of the peer port: `sslQuorum`, `portUnification` and quorum SASL."""

from __future__ import annotations

import hashlib
import json
from functools import lru_cache

from znoded.config.zoo_cfg import sasl, tls
from znoded.config.zoo_cfg.jaas import LoginModule
from znoded.config.zoo_cfg.sources import JAAS_FILE
from znoded.config.zoo_cfg.translation import Translation, is_on

SASL_KEYS = ("quorum.auth.enableSasl", "quorum.auth.learnerRequireSasl", "quorum.auth.serverRequireSasl")
HOST_CHECKS = {
    "ssl.quorum.hostnameVerification": "verify_hosts",
    "ssl.quorum.clientHostnameVerification": "verify_incoming_hosts",
}
#: Key derivation parameters. Never change them: members of different releases must derive the same secret.
_SALT = b"znoded quorum login"
_SCRYPT_COST = 1 << 14


def put_protection(result: Translation) -> None:
    """Translate ZooKeeper's quorum TLS, then its quorum SASL, to znoded's keys. Kerberos is accepted only with TLS."""
    enabled = [key for key in ("sslQuorum", "portUnification", *SASL_KEYS) if result.get(key, is_on)]
    if not result.result("cluster.members"):
        for key in enabled:
            result.note(key, "has no effect, what it is for is not in use")
        return
    _put_tls(result, "sslQuorum" in enabled, "portUnification" in enabled)
    if enabled_by := next((key for key in enabled if key in SASL_KEYS), None):
        _put_secret(result, enabled_by)


def _put_tls(result: Translation, dials_tls: bool, is_unified: bool) -> None:
    if not (dials_tls or is_unified):
        return
    enabled_by = "sslQuorum" if dials_tls else "portUnification"
    if not tls.put_table(result, "cluster.tls", tls.QUORUM, enabled_by, tls.client_auth(tls.QUORUM, result)):
        return
    for setting, name in HOST_CHECKS.items():
        if (is_checked := result.get(setting, is_on)) is not None:
            result.put(f"cluster.tls.{name}", is_checked, setting)
    if is_unified:
        result.put("cluster.tls.port_unification", True, "portUnification")
        result.put("cluster.tls.dial_plain", not dials_tls, "sslQuorum")


def _put_secret(result: Translation, enabled_by: str) -> None:
    """Translate quorum SASL to a cluster secret, derived from the DIGEST-MD5 logins that all members share."""
    if JAAS_FILE not in result.settings:
        result.refuse(enabled_by, f"needs the JAAS file with the members' login; set {JAAS_FILE} here or in java.env")
    if (read := sasl.read_sections(result)) is None:
        return
    path, sections = read
    learner_section = result.text("quorum.auth.learner.saslLoginContext") or "QuorumLearner"
    learner = sections.get(learner_section, [])
    server = sections.get(result.text("quorum.auth.server.saslLoginContext") or "QuorumServer", [])
    if any("Krb5" in module.class_name for module in learner + server):
        _demand_certificates(result, enabled_by)
    elif logins := _logins(learner, server):
        if any(sasl.refers_to_property(password) for _, password in logins):
            result.refuse(enabled_by, f"a password in {path} refers to a system property; write the password itself")
        result.put("cluster.secret", _derive(logins), enabled_by)
        result.note(enabled_by, "members prove a secret derived from the JAAS logins, so all need the same user list")
    else:
        result.refuse(enabled_by, f"{path} has no section {learner_section} with a username and a password")


def _logins(learner: list[LoginModule], server: list[LoginModule]) -> tuple[tuple[str, str], ...]:
    """Return the sorted (user, password) pairs of both quorum JAAS sections, or () if `learner` has no full login."""
    own = {(module.options.get("username", ""), module.options.get("password", "")) for module in learner}
    if not own or not all(user and password for user, password in own):
        return ()
    options = (option for module in server for option in module.options.items())
    return tuple(
        sorted(own | {(name.removeprefix("user_"), value) for name, value in options if name.startswith("user_")})
    )


@lru_cache(maxsize=4)
def _derive(logins: tuple[tuple[str, str], ...]) -> str:
    """Derive the cluster secret from the logins. Uses scrypt, as a recorded handshake allows offline guessing."""
    return hashlib.scrypt(json.dumps(logins).encode(), salt=_SALT, n=_SCRYPT_COST, r=8, p=1, dklen=32).hex()


def _demand_certificates(result: Translation, enabled_by: str) -> None:
    """Accept quorum Kerberos only if mutual TLS with host name verification can replace it.

    Accepting any certificate of the CA would be weaker than checking a member's principal.
    """
    table = result.result("cluster.tls")
    is_demanded = table and "client_auth" not in table and "port_unification" not in table
    if is_demanded and all(table.get(name, True) for name in HOST_CHECKS.values()):
        result.put("cluster.tls.verify_hosts", True, enabled_by)
        result.note(enabled_by, "members authenticate each other with their certificates, not with Kerberos")
        return
    result.refuse(
        enabled_by,
        "members cannot use Kerberos between them; set sslQuorum=true with ssl.quorum.clientAuth=need, host name "
        "verification and no portUnification, or give the sections QuorumLearner and QuorumServer a DIGEST-MD5 login",
    )
