"""Translates ZooKeeper's Kerberos settings: the server's `Krb5LoginModule`, and the rules for principal names."""

from __future__ import annotations

from znoded.config.zoo_cfg.jaas import LoginModule
from znoded.config.zoo_cfg.sources import JAAS_FILE, KRB5_CONF, KRB5_REALM
from znoded.config.zoo_cfg.translation import Ignored, Translation, is_on

TABLE = "auth.kerberos"
RULES = "security.auth_to_local"
SWITCHES = {"kerberos.removeHostFromPrincipal": "remove_host", "kerberos.removeRealmFromPrincipal": "remove_realm"}


def put_table(result: Translation, module: LoginModule, where: str) -> None:
    """Translate a JAAS `Krb5LoginModule` to `[auth.kerberos]`. `where` names its section and file in messages."""
    keytab = module.options.get("keyTab", "").removeprefix("FILE:").removeprefix("file:")
    if not keytab:
        result.refuse(JAAS_FILE, f"{where} uses Kerberos without a keyTab; znoded cannot use a ticket cache")
        return
    principal = module.options.get("principal", "*")
    if "${" in keytab + principal:
        result.refuse(JAAS_FILE, f"keyTab or principal in {where} refers to a system property; write the value itself")
        return
    result.put(f"{TABLE}.keytab", result.locate(keytab), JAAS_FILE)
    if principal != "*":
        result.put(f"{TABLE}.principal", principal, JAAS_FILE)
    if path := result.text(KRB5_CONF):
        result.put(f"{TABLE}.krb5_conf", result.locate(path), KRB5_CONF)
    for setting, name in ((KRB5_REALM, "default_realm"), (RULES, "auth_to_local")):
        if text := result.text(setting):
            result.put(f"{TABLE}.{name}", text, setting)
    for setting, name in SWITCHES.items():
        if result.get(setting, _exactly_true):
            result.put(f"{TABLE}.{name}", True, setting)


def _exactly_true(text: str) -> bool:
    """Parse a flag for shortening Kerberos names. Only "true" is on, as in ZooKeeper, so that ACLs still match."""
    if text != "true" and is_on(text):
        raise Ignored("as in ZooKeeper: only true, in lower case, switches it on")
    return text == "true"


def refuse_unused_rules(result: Translation) -> None:
    """Reject rules for Kerberos principal names if no SASL login is configured.

    Such rules suggest that the JAAS file was not found. Clients that try to log in with Kerberos would then hang.
    """
    if result.result(TABLE) or any(problem.key.startswith(JAAS_FILE) for problem in result.problems):
        return
    for setting in (*SWITCHES, RULES, f"kerberos.{RULES}"):
        if not result.get(setting, is_on if setting in SWITCHES else bool):
            continue
        if result.result("auth.sasl_users"):
            result.note(setting, "has no effect, what it is for is not in use")
        else:
            why = f"name a JAAS file whose section Server has a Krb5LoginModule with a keyTab in {JAAS_FILE}"
            result.refuse(setting, f"is not supported without a Kerberos login: {why}")
