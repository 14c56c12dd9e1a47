"""Faults of authentication: wrong credentials are accepted, or a user becomes the superuser."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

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
    Mutant("any-identity-is-the-required-login", "logins.py", "scheme.decode() in config.require", "True"),
    Mutant("empty-operator-token-is-accepted", "operator.py", " and bool(given)", ""),
    Mutant(
        "every-sasl-user-is-an-operator",
        "operator.py",
        "SUPER in sasl_identities(user_password, self.auth)",
        "bool(sasl_identities(user_password, self.auth))",
    ),
]
TESTS = ["tests/access/test_logins.py", "tests/access/test_sasl.py", "tests/access/test_operator.py"]
