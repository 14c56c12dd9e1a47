"""A tenant's policy as JSON, and the secret scanner."""

from __future__ import annotations

import base64
import json

import pytest

from tests.tree.tenants import PEM
from znoded.tree.tenants.policy import InvalidPolicy, Policy, parse_policy
from znoded.tree.tenants.scanner import find_secret

SECRETS = [
    *(("private key", PEM % kind) for kind in (b"", b"RSA ", b"EC ", b"OPENSSH ", b"ENCRYPTED ")),
    *(("private key", base64.b64encode(PEM % kind)) for kind in (b"", b"RSA ", b"EC ", b"OPENSSH ")),
    ("private key", b"-----BEGIN PGP PRIVATE " + b"KEY BLOCK-----"),
    ("private key", b"PuTTY-User-" + b"Key-File-3: ssh-rsa"),
    ("private key", b"AGE-SECRET-KEY-1" + b"Q" * 58),
    ("AWS access key", b"AKIA" + b"A" * 16),
    ("AWS access key", b"ASIA" + b"A" * 16),
    ("Azure storage key", b"AccountKey=" + b"a" * 86 + b"=="),
    ("GitHub token", b"ghp_" + b"a" * 36),
    ("GitHub token", b"github_pat_" + b"a" * 82),
    ("GitLab token", b"glpat-" + b"a" * 20),
    ("Google API key", b"AIza" + b"a" * 35),
    ("JSON Web Token", b"eyJ" + b"a" * 17 + b".eyJ" + b"a" * 20 + b"." + b"a" * 43),
    ("npm token", b"npm_" + b"a" * 36),
    ("PyPI token", b"pypi-AgE" + b"a" * 60),
    ("Slack token", b"xoxb-" + b"1" * 12 + b"-" + b"a" * 24),
    ("Stripe key", b"sk_live_" + b"a" * 24),
    ("Vault token", b"hvs." + b"a" * 24),
]


@pytest.mark.parametrize(("kind", "secret"), SECRETS)
def test_a_secret_is_found_alone_and_within_text(kind: str, secret: bytes) -> None:
    for template in (b"%s", b'{"key": "%s"}', b"a=1\nTOKEN=%s\n", b'"line\\n%s"', b"\xff\0%s"):
        assert find_secret(template % secret) == kind


@pytest.mark.parametrize(
    "value",
    [b"", b"-----BEGIN CERTIFICATE-----", b"-----BEGIN PUBLIC KEY-----", b"EURASIA" + b"A" * 16, b"ghp_short" * 3],
)
def test_other_values_pass(value: bytes) -> None:
    assert find_secret(value) is None


@pytest.mark.parametrize("unit", [b"eyJ", b"eyJaaaaaaaa.", b"\\neyJ", b"-----BEGIN ", b"AKIA", b"xoxb-1", b"gh"])
def test_a_megabyte_of_near_misses_is_scanned(unit: bytes) -> None:
    """With a quadratic pattern this would not end."""
    assert find_secret(unit * ((1 << 20) // len(unit))) is None


@pytest.mark.parametrize(
    "text", [b"", b" \n", b"{}", b'\xef\xbb\xbf{"roles": {}}', '{"max_bytes": null}'.encode("utf-16")]
)
def test_a_policy_may_be_empty(text: bytes) -> None:
    assert parse_policy(b"t", text) == Policy()


def test_numbers_may_be_written_as_json_allows() -> None:
    policy = parse_policy(b"t", b'{"max_bytes": 1e6, "max_znodes": 0, "writes_per_second": 0.5}')
    assert (policy.max_bytes, policy.max_znodes, policy.writes_per_second) == (1_000_000, 0, 0.5)


@pytest.mark.parametrize(
    ("given", "message"),
    [
        (b"{", "not valid JSON"),
        (b"\xff", "not valid JSON"),
        (b"[" * 60_000, "not valid JSON"),
        (b" " * 70_000, "at most 65536"),
        (b'{"max_bytes": 1, "max_bytes": 2}', "'max_bytes' is given twice"),
        (b'{"max_bytes": NaN}', "whole number"),
        ([], "must be a JSON object"),
        ({"max_nodes": 1}, "unknown key 'max_nodes'; the keys are max_znodes"),
        *(({"max_bytes": value}, "whole number") for value in (-1, 1.5, "1", True, 1 << 60)),
        *(({"reads_per_second": value}, "above 0") for value in (0, "1")),
        ({"secrets": []}, "one of off, warn, refuse"),
        ({"roles": {"owner": []}}, "unknown key 'owner'"),
        ({"roles": {"reader": "sasl:a"}}, "must be a list"),
        *(
            ({"roles": {"reader": [identity]}}, "reader 1 must be digest:USER:HASH")
            for identity in (1, "alice", "sasl:", "digest:alice", "ip:10.0.0", "auth:a", "super:a", "world:me")
        ),
        *(({"prefixes": {path: {}}}, "a full path in /t") for path in ("/u/a", "/t2", "/t/a/", "a", "/t/\ud800")),
        ({"prefixes": {"/t/a": {"max_bytes": 1}}}, "unknown key"),
        ({"prefixes": {f"/t/{number}": {} for number in range(101)}}, "at most 100"),
    ],
    ids=lambda value: repr(value)[:40],
)
def test_an_invalid_policy_is_named_with_its_cause(given: object, message: str) -> None:
    with pytest.raises(InvalidPolicy, match=message):
        parse_policy(b"t", given if isinstance(given, bytes) else json.dumps(given).encode())


@pytest.mark.parametrize("name", [b"zookeeper", b"a/b", b""])
def test_a_tenant_is_a_top_level_znode(name: bytes) -> None:
    with pytest.raises(InvalidPolicy, match="top-level"):
        parse_policy(name, b"{}")
