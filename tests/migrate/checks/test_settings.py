"""Every setting of a zoo.cfg is either the member's too, or `verify` names it."""

from __future__ import annotations

import ast
import tomllib
from dataclasses import fields
from pathlib import Path

import pytest

from tests.support.naming import Naming
from tests.support.pki import PASSWORD, Pki
from tests.tree.world import TreeHarness
from znoded.config import kerberos as kerberos_config
from znoded.config import load_zoo_cfg, parse, zoo_cfg
from znoded.config.old_ensemble import read_ensemble
from znoded.config.tls_tables import TlsConfig
from znoded.config.toml_writing import to_toml
from znoded.config.zoo_cfg.keys import PLAIN
from znoded.migrate.checks.named import Check, Problem
from znoded.migrate.checks.settings import TABLE, differences

BASE = "tickTime=2000\nclientPort=2181\nserver.11=zk1:2888:3888\nserver.12=zk2:2888:3888\ndataDir={dir}\n"
MEMBERS = {"member": 101, "cluster": {"members": {"101": {"peer": "zk1:2889"}, "102": {"peer": "zk2:2889"}}}}
DIGEST = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="
JAAS = """
Server { DigestLoginModule required user_app="hidden"; };
Kerberos { Krb5LoginModule required keyTab="keytab" principal="zookeeper/zk1@EXAMPLE.ORG"; };
QuorumServer { DigestLoginModule required user_peer="hidden"; };
QuorumLearner { DigestLoginModule required username="peer" password="hidden"; };
"""
STORES = f"""
PREFIX.keyStore.location={{dir}}/server.p12
PREFIX.keyStore.password={PASSWORD}
PREFIX.trustStore.location={{dir}}/ca.crt
"""
TLS = "secureClientPort=2281" + STORES.replace("PREFIX", "ssl")
QUORUM_STORES = STORES.replace("PREFIX", "ssl.quorum")
PROMETHEUS = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n"
LOGINS = "java.security.auth.login.config={dir}/jaas.conf\n"
KERBEROS = LOGINS + "sasl.serverconfig=Kerberos\n"

#: For each key: what the setting needs, the setting, and the check that fails at a member with only the former.
CASES = {
    "limits.session_timeout_min_ms": ("", "minSessionTimeout=1000", Check.SESSION_TIMEOUTS),
    "limits.session_timeout_max_ms": ("", "maxSessionTimeout=90000", Check.SESSION_TIMEOUTS),
    "limits.connections_per_address": ("", "maxClientCnxns=0", Check.CONNECTIONS),
    "limits.connections": ("", "maxCnxns=100", Check.CONNECTIONS),
    "limits.handshake_timeout_ms": ("", "nio.sessionlessCnxnTimeout=30000", Check.CONNECTIONS),
    "limits.outstanding": ("", "globalOutstandingLimit=50000", Check.SETTINGS),
    "limits.frame_bytes": ("", "-Djute.maxbuffer=50000000", Check.MAX_BUFFER),
    "tree.enforce_quota": ("", "enforceQuota=true", Check.QUOTAS),
    "tree.ttl_nodes": ("extendedTypesEnabled=false\n", "extendedTypesEnabled=true", Check.TTL_NODES),
    "tree.sweep_interval_ms": ("", "-Dznode.container.checkIntervalMs=1000", Check.SETTINGS),
    "tree.reconfig": ("", "reconfigEnabled=true", None),
    "words.allow": ("", "4lw.commands.whitelist=ruok,dump", Check.SETTINGS),
    "words.read_only_mode": ("", "-Dreadonlymode.enabled=true", Check.SETTINGS),
    "logging.slow_fsync_ms": ("", "fsync.warningthresholdms=20", Check.SETTINGS),
    "audit.enabled": ("", "audit.enable=true", Check.SETTINGS),
    "audit.file": ("audit.enable=true\n", "auditlog.file={dir}/audit", Check.SETTINGS),
    "auth.require": (LOGINS, "sessionRequireClientSASLAuth=true", Check.LOGINS),
    "auth.skip_acl": ("", "skipACL=yes", Check.LOGINS),
    "auth.ensemble_names": ("", "ensembleAuthName=production", Check.LOGINS),
    "auth.superusers": (LOGINS, "superUser=app", Check.LOGINS),
    "auth.super_digest": ("", f"DigestAuthenticationProvider.superDigest={DIGEST}", Check.LOGINS),
    "auth.sasl_users": (LOGINS, "SASLAuthenticationProvider.superPassword=hidden", Check.LOGINS),
    "auth.kerberos": ("", KERBEROS, Check.LOGINS),
    "auth.kerberos.principal": (KERBEROS, "java.security.auth.login.config={dir}/other.conf", Check.LOGINS),
    "auth.kerberos.default_realm": (KERBEROS, "-Djava.security.krb5.realm=EXAMPLE.ORG", Check.LOGINS),
    "auth.kerberos.auth_to_local": (KERBEROS, "security.auth_to_local=RULE:[1:$1]", Check.LOGINS),
    "auth.kerberos.remove_host": (KERBEROS, "kerberos.removeHostFromPrincipal=true", Check.LOGINS),
    "auth.kerberos.remove_realm": (KERBEROS, "kerberos.removeRealmFromPrincipal=true", Check.LOGINS),
    "client.listen": (TLS, "clientPort=0", Check.TLS),
    "client.tls": ("", TLS, Check.TLS),
    "client.tls.listen": (TLS.replace("secureClientPort=2281", "client.portUnification=true"), TLS, Check.TLS),
    "client.tls.port_unification": (TLS, "client.portUnification=true", Check.TLS),
    "client.tls.client_auth": (TLS + "ssl.clientAuth=want\n", "ssl.clientAuth=need", Check.TLS),
    "client.tls.client_ca": (TLS, "ssl.trustStore.location={dir}/other.crt", Check.TLS),
    "client.tls.crl_distribution_points": (TLS, "ssl.crl=true", Check.TLS),
    "client.tls.protocols": (TLS, "ssl.enabledProtocols=TLSv1.3", Check.TLS),
    "client.tls.cipher_suites": (TLS, "ssl.ciphersuites=TLS_AES_256_GCM_SHA384", Check.TLS),
    "cluster.secret": (LOGINS, "quorum.auth.enableSasl=true", Check.LOGINS),
    "cluster.tls": (QUORUM_STORES, "sslQuorum=true", Check.TLS),
    "admin.tls": (QUORUM_STORES + "admin.serverAddress=0.0.0.0\n", "admin.forceHttps=true", Check.TLS),
    "metrics.listen": ("", PROMETHEUS, Check.SETTINGS),
    "metrics.tls": (PROMETHEUS, STORES.replace("PREFIX", "metricsProvider.ssl"), Check.TLS),
}


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    directory = tmp_path_factory.mktemp("zookeeper")
    Pki(directory).issue("server").pkcs12().rename(directory / "server.p12")
    Pki(directory, "other")
    (directory / "same.crt").write_bytes((directory / "ca.crt").read_bytes())
    (directory / "jaas.conf").write_text(JAAS)
    (directory / "other.conf").write_text(JAAS.replace("zookeeper/", "zk/"))
    (directory / "keytab").write_bytes(b"\x05\x02")
    (directory / "myid").write_text("11")
    return directory


@pytest.fixture(autouse=True)
def _no_kerberos_library_is_needed(monkeypatch):
    monkeypatch.setattr(kerberos_config, "has_library", lambda: True)


def written(directory, text):
    lines = (BASE + text).format(dir=directory).splitlines()
    (directory / "zoo.cfg").write_text("\n".join(line for line in lines if not line.startswith("-D")))
    (directory / "java.env").write_text(f'JVMFLAGS="{" ".join(line for line in lines if line.startswith("-D"))}"')
    return str(directory / "zoo.cfg")


def derived(directory, text):
    """A member whose file is the translation of these settings."""
    return parse(tomllib.loads(to_toml(load_zoo_cfg(written(directory, text), as_zookeeper=True)[0])))


def compared(directory, text, config, tree=None):
    found = list(differences(config, read_ensemble(written(directory, text)).service, tree or TreeHarness().raw))
    return [each for each in found if isinstance(each, Problem)], [each for each in found if isinstance(each, str)]


def test_every_key_that_the_translation_sets_has_a_row():
    """A key with a computed name is in one of the tables whose every field is asked for here."""
    literal, computed = {plain.dotted for plain in PLAIN.values()}, set()
    for path in Path(zoo_cfg.__file__).parent.glob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "put":
                key = node.args[0]
                literal |= {key.value} if isinstance(key, ast.Constant) else set()
                computed |= set() if isinstance(key, ast.Constant) else {(path.stem, ast.unparse(key).split(".")[0])}
    literal |= {f"client.tls.{each.name}" for each in fields(TlsConfig)} - {"client.tls.private_key", "client.tls.crl"}
    literal |= {f"auth.kerberos.{each.name}" for each in fields(kerberos_config.KerberosConfig)}
    whole = ("cluster.tls.", "admin.tls.")
    assert {key for key in literal if key not in TABLE and not key.startswith(whole)} == set()
    assert computed == {
        *(("keys", "dotted"), ("tls", "dotted"), ("tls", "f'{table}"), ("kerberos", "f'{TABLE}")),
        *(("servers", "f'cluster"), ("quorum", "f'cluster")),
    }
    assert CASES.keys() == {key for key, row in TABLE.items() if row is not None}


@pytest.mark.tier("ci")
@pytest.mark.parametrize("key", CASES)
def test_a_setting_is_carried_over_or_named(directory, key):
    needed, setting, check = CASES[key]
    problems, notes = compared(directory, needed + setting, derived(directory, needed))
    if check is None:
        assert (problems, [key in note for note in notes]) == ([], [True])
    else:
        assert [problem.check for problem in problems if f"{key} " in problem.text] == [check]
    assert not any(secret in str((problems, notes)) for secret in ("hidden", PASSWORD, DIGEST))
    assert compared(directory, needed + setting, derived(directory, needed + setting))[0] == []


@pytest.mark.parametrize(
    ("text", "table"),
    [
        ("4lw.commands.whitelist=*\nextendedTypesEnabled=true\nadmin.serverPort=9090\nautopurge.purgeInterval=1", {}),
        ("jute.maxbuffer=4194304\nreadonlymode.enabled=true\nzookeeper.audit.enable=true\naudit.enable=yes", {}),
        ("maxClientCnxns=100", {"limits": {"connections_per_address": 0}, "auth": {"super_digest": DIGEST}}),
        ("tickTime=3000", {"limits": {"session_timeout_min_ms": 6000, "session_timeout_max_ms": 60000}}),
        ("server.300=zk3:2888:3888\ngroup.1=11\nlocalSessionsEnabled=true", {}),
    ],
)
def test_an_ordinary_ensemble_passes(directory, text, table):
    assert compared(directory, text, parse(MEMBERS | table))[0] == []


@pytest.mark.parametrize(
    ("text", "table", "check", "named"),
    [
        ("tickTime=3000", {}, Check.SESSION_TIMEOUTS, "set limits.session_timeout_max_ms = 60000"),
        ("", {"limits": {"connections_per_address": 10}}, Check.CONNECTIONS, "maxClientCnxns is 60"),
        ("", {"limits": {"frame_bytes": 4096}}, Check.MAX_BUFFER, "jute.maxbuffer is 1048575"),
        ("-Djute.maxbuffer=50000000", {}, Check.MAX_BUFFER, "is 50000000 at ZooKeeper"),
        ("", {"auth": {"require": ["digest"]}}, Check.LOGINS, "set auth.require = []"),
        ("", {"auth": {"skip_acl": True}}, Check.LOGINS, "skipACL is false"),
        (LOGINS, {"auth": {"sasl_users": {"app": "another"}}}, Check.LOGINS, "auth.sasl_users differs"),
        ("java.security.auth.login.config=gone.conf", {}, Check.UNSUPPORTED, "gone.conf cannot be read"),
        ("authProvider.1=org.example.Provider", {}, Check.UNSUPPORTED, "authProvider.1"),
        ("DigestAuthenticationProvider.digestAlg=SHA-256", {}, Check.UNSUPPORTED, "digestAlg"),
        ("allowSaslFailedClients=true", {}, Check.UNSUPPORTED, "allowSaslFailedClients"),
        ("-Dznode.container.maxNeverUsedIntervalMs=5", {}, Check.UNSUPPORTED, "maxNeverUsedIntervalMs"),
    ],
)
def test_a_stricter_member_and_what_znoded_lacks_are_named(directory, text, table, check, named):
    problems, _ = compared(directory, text, parse(MEMBERS | table))
    assert ({each.check for each in problems}, named in str(problems)) == ({check}, True)


def test_the_same_cas_in_another_file_pass(directory):
    assert compared(directory, TLS, derived(directory, TLS.replace("ca.crt", "same.crt")))[0] == []


@pytest.mark.parametrize(
    ("limits", "checks"),
    [(b"count=3", []), (b"countHardLimit=3", [Check.QUOTAS]), (b"byteHardLimit=3", [Check.QUOTAS])],
)
def test_a_quota_that_zookeeper_never_enforced_fails_only_if_it_is_hard(directory, limits, checks):
    tree = TreeHarness()
    client = tree.session()
    client.create(b"/zookeeper/quota/soft")
    client.create(b"/zookeeper/quota/soft/zookeeper_limits", b"bytes=9")
    client.create(b"/zookeeper/quota/app")
    client.create(b"/zookeeper/quota/app/zookeeper_limits", limits)
    assert [each.check for each in compared(directory, "", parse(MEMBERS), tree.raw)[0]] == checks


def test_a_setting_without_a_counterpart_is_named_only_if_it_is_in_use(directory):
    failing = {
        "allowSaslFailedClients": "TRUE",
        "-Dznode.container.maxNeverUsedIntervalMs": 10,
        "emulate353TTLNodes": "true",
    }
    noted = dict.fromkeys(("connection_throttle_tokens", "request_throttle_max_requests", "throttled_op_wait_time"), 90)
    noted["localSessionsEnabled"] = "true"
    config = derived(directory, "")
    problems, notes = compared(
        directory, "".join(f"{key}={value}\n" for key, value in (failing | noted).items()), config
    )
    assert problems == [(Check.UNSUPPORTED, Naming(key.removeprefix("-D"))) for key in failing]
    assert notes == [Naming(key) for key in noted]
    assert (problems[-1].text, notes[-1]) == (Naming("3.5.3"), Naming("session"))
    assert compared(directory, "".join(f"{key}=0\n" for key in failing | noted), config) == ([], [])


def test_a_setting_that_is_ignored_or_changed_is_a_note_and_tuning_is_not(directory):
    text = TLS + "snapCount=7\nskipACL=true\n-Djute.maxbuffer=50000000\nssl.ciphersuites=TLS_AES_256_GCM_SHA384,ODD\n"
    problems, notes = compared(directory, text + "maxCnxns=70", derived(directory, text))
    assert [[key in note for note in notes].count(True) for key in ("snapCount", "skipACL", "maxbuffer", "ODD")] == [
        0,
        1,
        1,
        1,
    ]
    assert problems == [(Check.CONNECTIONS, Naming("maxCnxns", 70, 12_000))]
