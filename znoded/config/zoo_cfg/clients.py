"""Translates ZooKeeper's settings for required client authentication, superusers and the audit log."""

from __future__ import annotations

import os

from znoded.common.login_schemes import REQUIRABLE, SASL, VERIFIED, X509
from znoded.config.zoo_cfg.translation import Translation, is_on, names

REQUIRE_SASL = "sessionRequireClientSASLAuth"
X509_SUPERUSER = "X509AuthenticationProvider.superUser"


def put_required_schemes(result: Translation) -> None:
    """Translate the required login schemes. As in ZooKeeper, `sessionRequireClientSASLAuth` beats `enforce.auth`."""
    is_enforced = result.get("enforce.auth.enabled", is_on)
    if result.get(REQUIRE_SASL, is_on):
        result.put("auth.require", [SASL.text], REQUIRE_SASL)
        result.note(REQUIRE_SASL, "clients must log in with SASL")
        if "enforce.auth.schemes" in result.settings:
            result.note("enforce.auth.schemes", f"as in ZooKeeper, {REQUIRE_SASL} overrides it")
    elif is_enforced and (schemes := result.get("enforce.auth.schemes", names)):
        result.put("auth.require", schemes, "enforce.auth.schemes")
        if weak := [scheme for scheme in schemes if scheme in REQUIRABLE.keys() - VERIFIED]:
            result.note("enforce.auth.schemes", f"as in ZooKeeper, any client can get an identity of {weak[0]}")
    elif is_enforced:
        result.refuse("enforce.auth.enabled", "needs enforce.auth.schemes, such as sasl or x509")


def put_superusers(result: Translation) -> None:
    """Translate `superUser`, `superUser.*` and the x509 provider's `superUser` to `auth.superusers`."""
    schemes = dict.fromkeys(result.matching(r"superUser(\..*)?"), SASL.text) | {X509_SUPERUSER: X509.text}
    named = {key: f"{scheme}:{name}" for key, scheme in schemes.items() if (name := result.text(key))}
    if named:
        result.put("auth.superusers", list(named.values()), next(iter(named)))


def put_audit(result: Translation) -> None:
    """Translate `audit.enable`, and the logback.xml properties that name the audit file (default: the server log)."""
    if not result.get("audit.enable", is_on):
        return
    result.put("audit.enabled", True, "audit.enable")
    if name := result.text("auditlog.file"):
        result.put(
            "audit.file", os.path.join(result.jvm.directory, result.text("log.dir") or "", name), "auditlog.file"
        )
    else:
        result.note("audit.enable", "audit lines go to the member's log; set auditlog.file for a file of their own")
