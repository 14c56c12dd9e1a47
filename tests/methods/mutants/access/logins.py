"""Faults of authentication: wrong credentials are accepted, or a user becomes the superuser."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

MUTANTS = [
    Mutant(
        "digest-superuser-needs-no-password",
        "auth.py",
        "hmac.compare_digest(name, super_digest.encode())",
        'name.startswith(b"super:")',
    ),
    Mutant("unknown-sasl-user-has-the-empty-password", "sasl.py", " or password is None", ""),
    Mutant(
        "http-login-accepts-a-wrong-password", "logins.py", " or not hmac.compare_digest(known.encode(), password)", ""
    ),
    Mutant("any-identity-is-the-required-login", "requirements.py", "scheme.decode() in self.logins", "True"),
    Mutant("empty-operator-token-is-accepted", "operator.py", " or not candidate", ""),
    Mutant(
        "every-sasl-user-is-an-operator",
        "operator.py",
        "SUPER in sasl_identities(user_password, self.auth)",
        "bool(sasl_identities(user_password, self.auth))",
    ),
]
#: A way in gives more than the members' client ports.
WAYS_IN = [
    Mutant("proxy-port-needs-no-certificate", "server/handshake.py", "why := connection.why_refused()", 'why := ""'),
    Mutant("proxy-follows-what-it-cannot-check", "proxy/settings.py", "why_client_ports_are_closed(config):", '"":'),
    Mutant("far-proxy-opens-its-loopback", "proxy/settings.py", "ports.for_remote_callers()", "ports"),
    Mutant("far-proxy-needs-no-secret", "access/requirements.py", "if is_local and not any(", "if not any("),
    Mutant("proxy-skips-acls-by-itself", "config/inherited.py", '"auth.skip_acl": and_,', ""),
    Mutant("proxy-trusts-its-own-ca", "access/client_certificates.py", "config.members_cas and not", "False and not"),
    Mutant("proxy-keeps-the-old-cas", "proxy/feed/downstream.py", "if self._client_cas() != self._cas:", "if False:"),
    Mutant("private-socket-is-no-protection", "access/requirements.py", "False in closed", "False"),
    Mutant("any-password-opens-the-image", "access/viewer.py", "scheme_of(scheme).is_verified", "True"),
]
#: The login of a profile reaches another cluster.
PROFILES = [
    Mutant("password-goes-to-another-cluster", "connection/choice.py", "if lends_login and not", "if False and not"),
    Mutant("login-follows-any-new-cluster", "connection/zk_client.py", "shown and not any(shown)", "False"),
]
REMOVED_CAS = [
    Mutant("removed-ca-keeps-its-connections", "shared_lists.py", "connection.check_ca_soon(changed)", "pass"),
    Mutant("slow-handshake-outlives-its-ca", "transport.py", "if self._close_if_untrusted():", "if False:"),
    Mutant("growing-ca-file-closes-connections", "removed_cas.py", ">= SETTLE_S", ">= 0"),
    Mutant("cut-off-ca-file-closes-connections", "contexts.py", "None if is_cut_off else ", ""),
    Mutant("wrong-ca-file-costs-the-quorum", "removed_cas.py", "if is_between_servers else", "if False else"),
]

TARGETS = [
    Target(
        "znoded/access",
        MUTANTS,
        ["tests/access/test_logins.py", "tests/access/test_sasl.py", "tests/access/test_operator.py"],
    ),
    Target(
        "znoded",
        WAYS_IN,
        [
            "tests/access/test_requirements.py",
            "tests/proxy/test_settings.py",
            "tests/config/test_proxy_settings.py",
            "tests/admin/listener/test_gate.py",
        ],
    ),
    Target("znoded/net/tls", REMOVED_CAS, ["tests/net/tls/test_removed_cas.py"]),
    Target("znoded/cli", PROFILES, ["tests/cli/connection/test_discovery.py"]),
]
