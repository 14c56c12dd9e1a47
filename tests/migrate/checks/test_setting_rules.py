"""For each rule of the comparison of settings: which differences fail, which are notes, and which are neither."""

import pytest

from tests.support.naming import Naming
from tests.support.pki import PASSWORD, Pki
from znoded.config import kerberos, parse
from znoded.config.zoo_cfg import Translation
from znoded.migrate.checks.named import Problem
from znoded.migrate.checks.settings import differences
from znoded.tree.tree import Tree

FAILS, NOTE, NOTHING = [Problem], [str], []
TREE, MAX_FRAME_BYTES = Tree(), (14 << 20) - 8192
EXPOSED, LOCAL = "tcp:7001", "tcp:7002:interface=127.0.0.1"
CLUSTER = {"member": 1, "cluster.members": {"1": {"peer": "zk1:2889"}, "2": {"peer": "zk2:2889"}}}
DIGEST = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="


def translation(keys):
    result = Translation("", {})
    for key, value in keys.items():
        if value is not None:
            result.put(key, value, "theirSetting")
    return result


def found(key, theirs, ours):
    """What is said of one key, given the dotted keys of both sides."""
    config = parse(translation(ours).table)
    return [
        each for each in differences(config, translation({"tick_ms": 2000} | theirs), TREE) if f"{key} " in str(each)
    ]


def kinds(*arguments):
    return list(map(type, found(*arguments)))


def assert_rules(rows, both=None):
    for key, theirs, ours, expected in rows:
        assert kinds(key, (both or {}) | {key: theirs}, (both or {}) | {key: ours}) == expected, (key, theirs, ours)


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="module")
def certificate(pki):
    return str(pki.issue("server").pem)


@pytest.fixture
def client_tls(pki, certificate):
    return {
        "client.tls.listen": ["tcp:2281"],
        "client.tls.certificate": certificate,
        "client.tls.client_ca": str(pki.ca),
    }


def test_a_limit_may_be_higher_by_choice_but_not_lower_or_forgotten():
    for name in ("connections_per_address", "connections", "handshake_timeout_ms", "outstanding", "frame_bytes"):
        rows = (2000, 1999, FAILS), (2000, 2000, NOTHING), (2000, 2001, NOTE), (50, None, FAILS), (None, None, NOTHING)
        assert_rules((f"limits.{name}", *row) for row in rows)
    assert_rules(
        [
            ("limits.connections", 0, 90_000, FAILS),
            ("limits.connections", 90_000, 0, NOTE),
            ("limits.connections", None, 5, NOTE),
            ("limits.frame_bytes", 1 << 30, MAX_FRAME_BYTES - 1, FAILS),
            ("limits.frame_bytes", 1 << 30, MAX_FRAME_BYTES, NOTE),
        ]
    )


def test_a_setting_fails_if_clients_would_get_less_or_a_protection_would_be_lost():
    assert_rules(
        [
            ("limits.session_timeout_min_ms", None, 4000, NOTHING),
            ("limits.session_timeout_min_ms", None, 4001, FAILS),
            ("limits.session_timeout_max_ms", 40_000, None, NOTHING),
            ("limits.session_timeout_max_ms", 50_000, 60_000, FAILS),
            ("tree.ttl_nodes", False, True, NOTE),
            ("tree.enforce_quota", False, True, NOTE),
            ("tree.sweep_interval_ms", 500, 600, NOTE),
            ("logging.slow_fsync_ms", 500, 400, NOTE),
            ("audit.enabled", None, True, NOTE),
            ("words.read_only_mode", False, True, NOTE),
            ("words.allow", ["ruok", "dump"], ["dump", "ruok"], NOTHING),
            ("words.allow", ["ruok", "dump"], ["ruok", "stat"], FAILS),
            ("words.allow", ["ruok"], ["ruok", "stat"], NOTE),
            ("words.allow", ["ruok"], None, FAILS),
            ("words.allow", ["ruok"], ["*"], NOTE),
            ("words.allow", ["*"], ["ruok"], NOTE),
            ("words.allow", None, ["ruok"], NOTE),
            ("auth.ensemble_names", None, ["a"], FAILS),
            ("auth.ensemble_names", ["a"], ["a", "b"], FAILS),
            ("auth.ensemble_names", ["a"], ["b"], FAILS),
            ("auth.require", ["sasl"], ["sasl", "digest"], FAILS),
            ("auth.require", ["sasl", "digest"], ["sasl"], FAILS),
            ("auth.superusers", ["sasl:a"], ["sasl:b"], FAILS),
            ("auth.sasl_users", {"a": "x", "b": "y"}, {"a": "y", "b": "x"}, FAILS),
            ("auth.require", ["sasl"], ["digest"], FAILS),
            ("auth.super_digest", "super:other", DIGEST, FAILS),
            ("auth.superusers", ["sasl:a", "sasl:b"], ["sasl:a"], FAILS),
            ("auth.superusers", ["sasl:a"], ["sasl:a", "sasl:b"], NOTE),
            ("auth.superusers", None, ["sasl:a"], NOTE),
            ("auth.sasl_users", {"a": "x"}, {"a": "x", "b": "y"}, NOTE),
            ("auth.sasl_users", None, {"a": "x"}, NOTE),
            ("metrics.listen", LOCAL, EXPOSED, NOTHING),
            ("metrics.listen", None, EXPOSED, NOTHING),
        ],
        {"auth.sasl_users": {"a": "x", "b": "y"}},
    )


def test_a_difference_names_both_settings_and_their_values_but_no_secret():
    key = "limits.connections"
    assert found(key, {key: 70}, {key: 50})[0].text == Naming("theirSetting", 70, key, 50, "refused", f"{key} = 70")
    assert found(key, {}, {key: 50}) == [Naming("maxCnxns", key, 50, without=["null"])]
    key = "auth.super_digest"
    for ours in (DIGEST, None):
        (problem,) = found(key, {key: "hidden"}, {key: ours})
        assert problem.text == Naming(key, "theirSetting", "--to-toml", without=["hidden", DIGEST])
        assert (problem.text == Naming("not")) == (ours is None)


def test_kerberos_has_to_give_the_same_names_for_the_same_service(tmp_path, monkeypatch):
    monkeypatch.setattr(kerberos, "has_library", lambda: True)
    (tmp_path / "keytab").write_bytes(b"\x05\x02")
    rows = [
        ("principal", "zk/a@R", "zk/b@R", NOTE),
        ("principal", "zk/a@R", None, NOTE),
        ("principal", None, "zk/a@R", NOTE),
        ("principal", "zk/a@R", "zk2/a@R", FAILS),
        ("principal", "zk2/a@R", "zk/a@R", FAILS),
        ("default_realm", "A", "B", FAILS),
        ("default_realm", None, "B", NOTE),
        ("auth_to_local", None, "RULE:[1:$1]", FAILS),
        ("remove_host", None, True, FAILS),
        ("remove_realm", None, True, FAILS),
    ]
    assert_rules(
        [(f"auth.kerberos.{name}", *row) for name, *row in rows], {"auth.kerberos.keytab": f"{tmp_path}/keytab"}
    )


def test_clients_have_to_get_the_same_tls(client_tls, pki):
    ca, points, auth = str(pki.ca), "client.tls.crl_distribution_points", "client.tls.client_auth"
    assert_rules(
        [
            ("client.listen", [], [LOCAL, EXPOSED], FAILS),
            ("client.listen", [], [LOCAL, "unix:/run/znoded.socket"], NOTHING),
            ("client.listen", [EXPOSED], [], FAILS),
            ("client.listen", [LOCAL], [EXPOSED], NOTHING),
            (auth, None, "need", NOTHING),
            (auth, "want", None, FAILS),
            ("client.tls.client_ca", ca, None, FAILS),
            ("client.tls.client_ca", None, ca, NOTE),
            ("client.tls.client_ca", f"{ca}.missing", ca, NOTE),
            ("client.tls.protocols", None, None, NOTHING),
            ("client.tls.protocols", None, ["TLSv1.3"], NOTE),
            ("client.tls.protocols", ["TLSv1.2"], ["TLSv1.3"], FAILS),
            ("client.tls.port_unification", None, True, NOTE),
            ("client.tls.cipher_suites", ["other"], ["TLS_AES_256_GCM_SHA384"], FAILS),
            (points, None, None, NOTHING),
        ],
        client_tls,
    )
    assert kinds(points, client_tls | {points: True}, client_tls | {"client.tls.crl": str(pki.crl)}) == NOTE
    assert kinds(auth, client_tls | {"client.tls.client_ca": None}, client_tls) == FAILS
    assert kinds(auth, client_tls | {auth: "want"}, {}) == kinds(auth, {}, client_tls) == NOTHING


def test_trust_stores_are_compared_by_content_and_opened_with_their_own_passwords(client_tls, pki, tmp_path):
    key, issued = "client.tls.client_ca", pki.issue("trusted")
    (tmp_path / "password").write_text(PASSWORD)
    (tmp_path / "both").write_bytes(pki.ca.read_bytes() + issued.pem.read_bytes())
    both, store = client_tls | {key: f"{tmp_path}/both"}, client_tls | {key: str(issued.pkcs12())}
    assert (kinds(key, client_tls, both), kinds(key, store, client_tls)) == (NOTE, NOTE)
    for password in ({"client.tls.ca_password": PASSWORD}, {"client.tls.ca_password_file": f"{tmp_path}/password"}):
        assert kinds(key, store | password, client_tls) == kinds(key, both, store | password) == FAILS


@pytest.mark.parametrize("name", ["cluster", "admin", "metrics"])
def test_a_listener_that_other_machines_reach_must_not_be_less_protected(name, pki, certificate):
    key, ca, points = f"{name}.tls", "ca" if name == "cluster" else "client_ca", {"crl_distribution_points": True}
    tls = {"certificate": certificate, ca: str(pki.ca)}
    rows = [
        (tls, None, FAILS),
        (tls, tls, NOTHING),
        (None, tls | {"port_unification": True}, NOTHING),
        ({"certificate": certificate}, tls | {"client_auth": "want"}, NOTHING),
        (tls | points, tls, FAILS),
        (tls | points, tls | points, NOTHING),
        (tls | points, tls | {"crl": str(pki.crl)}, NOTHING),
    ]
    for lax in [{"port_unification": True}, {"client_auth": "want"}, {"client_auth": "none"}] + [
        {"verify_hosts": False}
    ] * (name == "cluster"):
        rows += [(tls, tls | lax, FAILS), (tls | lax, tls | lax, NOTHING)]
    assert_rules([(key, *row) for row in rows], CLUSTER | {f"{name}.listen": EXPOSED})
    assert_rules([(key, tls, None, NOTE)], CLUSTER | {f"{name}.listen": LOCAL})
    assert_rules([(key, tls, None, NOTHING if name == "cluster" else NOTE)])


def test_peers_need_a_login_only_if_nothing_else_protects_their_port(pki, certificate):
    for ours, expected in [
        (CLUSTER, FAILS),
        (CLUSTER | {"cluster.secret": "another" * 5}, NOTHING),
        (CLUSTER | {"cluster.listen": LOCAL}, NOTE),
        (CLUSTER | {"cluster.tls": {"certificate": certificate, "ca": str(pki.ca)}}, NOTE),
        ({}, NOTHING),
    ]:
        assert kinds("cluster.secret", {"cluster.secret": "hidden"}, ours) == expected, ours
