"""What ZooKeeper's security settings become."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.config.deployments import DIGEST_JAAS
from tests.config.loading import CLUSTER, JAAS_FLAG, QUORUM_STORES, TLS, load, refused
from znoded.config import load_toml
from znoded.config.toml_writing import to_toml

USERS = JAAS_FLAG | {"jaas.conf": DIGEST_JAAS}
QUORUM_SASL = f"{CLUSTER}quorum.auth.enableSasl=true\nquorum.auth.serverRequireSasl=true\n"
KERBEROS = JAAS_FLAG | {"jaas.conf": "QuorumServer { com.sun.security.auth.module.Krb5LoginModule required; };"}


def logins(user: str, password: str) -> dict[str, str]:
    text = f'QuorumServer {{ a.B required user_a="1" user_b="2"; }}; QuorumLearner {{ a.B required username="{user}" '
    return JAAS_FLAG | {"jaas.conf": text + f'password="{password}"; }};'}


def test_every_setting_arrives_and_survives_the_conversion_to_toml(tmp_path: Path) -> None:
    config, _ = load(
        tmp_path,
        f"{TLS}{CLUSTER}{QUORUM_STORES}sslQuorum=true\nportUnification=true\nclient.portUnification=true\n"
        "ssl.clientAuth=WANT\nssl.crl=true\nssl.keyStore.passwordPath=HOME/jaas.conf\nssl.trustStore.password=t\n"
        "ssl.enabledProtocols=TLSv1.1, TLSv1.3\nssl.ciphersuites=TLS_AES_128_GCM_SHA256,TLS_NULL\n"
        "admin.forceHttps=true\nadmin.needClientAuth=true\nenforce.auth.enabled=true\nenforce.auth.schemes=sasl, x509\n"
        "superUser=a\nsuperUser.1=b\nX509AuthenticationProvider.superUser=CN=c,O=d\n"
        "audit.enable=true\nauditlog.file=audit.log\nlog.dir=HOME/\n",
        USERS,
    )
    tls = config.client.tls
    assert (tls.asks_for, tls.port_unification, tls.crl_distribution_points) == ("want", True, True)
    assert (tls.protocols, tls.cipher_suites) == (("TLSv1.3",), ("TLS_AES_128_GCM_SHA256",))
    assert (tls.password_file, tls.ca_password) == (f"{tmp_path}/jaas.conf", "t")
    assert (config.cell.tls.port_unification, config.cell.tls.dial_plain) == (True, False)
    assert (config.admin.tls.asks_for, config.admin.tls.port_unification) == ("need", False)
    assert (config.auth.require, config.auth.superusers) == (("sasl", "x509"), ("sasl:a", "sasl:b", "x509:CN=c,O=d"))
    assert config.audit.file == f"{tmp_path}/audit.log"
    (tmp_path / "member.toml").write_text(to_toml(config))
    assert load_toml(str(tmp_path / "member.toml")) == config


def test_members_with_their_own_logins_share_a_secret_unless_one_is_wrong(tmp_path: Path) -> None:
    first, second, wrong = (load(tmp_path, QUORUM_SASL, logins(*login))[0].cell.secret for login in ("a1", "b2", "b1"))
    assert first == second != wrong
    # Members of two releases must derive the same one.
    assert first == "622dec45952a4e2d98fa9f995244d2a9d9c9b95e81c1b8ff04a9f85002594269"


def test_certificates_stand_in_for_kerberos_between_members(tmp_path: Path) -> None:
    tls = f"{QUORUM_SASL}{QUORUM_STORES}sslQuorum=true\n"
    assert load(tmp_path, tls, KERBEROS)[0].cell.tls.authenticates
    for weaker in QUORUM_SASL, f"{tls}ssl.quorum.clientAuth=want", f"{tls}portUnification=true":
        assert refused(tmp_path, weaker, KERBEROS)[0].startswith("quorum.auth.enableSasl: ")


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("admin.forceHttps=true", "admin.forceHttps needs"),
        ("admin.needClientAuth=true", "admin.needClientAuth: needs"),
        ("client.portUnification=true", "client.portUnification needs"),
        (f"{CLUSTER}sslQuorum=true", "sslQuorum needs"),
        (QUORUM_SASL, "needs the JAAS file"),
        ("enforce.auth.enabled=true\nenforce.auth.schemes=x509", "no client could log in"),
        ("enforce.auth.enabled=true\nenforce.auth.schemes=token", "enforce.auth.schemes"),
        (f"{TLS}ssl.enabledProtocols=TLSv1.1", "ssl.enabledProtocols: znoded has none"),
        (f"{TLS}ssl.keyStore.type=BCFKS", "convert it"),
    ],
)
def test_a_protection_that_lacks_a_part_refuses_the_start(tmp_path: Path, text: str, named: str) -> None:
    assert named in refused(tmp_path, text)[0]


def test_a_login_that_one_branch_of_a_script_requires_is_required(tmp_path: Path) -> None:
    branches = "if $X; then SERVER_JVMFLAGS=-Dzookeeper.{}; else SERVER_JVMFLAGS=-Dzookeeper.{}; fi"
    script = branches.format("sessionRequireClientSASLAuth=true", "sessionRequireClientSASLAuth=false")
    assert load(tmp_path, "", USERS | {"zookeeper-env.sh": script})[0].auth.require == ("sasl",)
    script = branches.format("ssl.clientAuth=need", "ssl.clientAuth=none")
    assert "depends on a condition" in refused(tmp_path, TLS, {"zookeeper-env.sh": script})[0]


def test_nothing_is_loosened_by_a_setting_that_zookeeper_may_not_take(tmp_path: Path) -> None:
    text = f"{TLS}{CLUSTER}{QUORUM_STORES}sslQuorum=true\nzookeeper.superUser=a\nzookeeper.ssl.clientAuth=none\n"
    script = "SERVER_JVMFLAGS=-Dzookeeper.portUnification=true\nif $X; then JVMFLAGS=-Dzookeeper.superUser.1=b; fi"
    config, _ = load(tmp_path, text, {"java.env": script})
    assert (config.auth.superusers, config.client.tls.asks_for, config.cell.tls.authenticates) == ((), "need", True)


def test_host_checks_stay_on_where_zookeeper_may_keep_them_on(tmp_path: Path) -> None:
    text = f"{CLUSTER}{QUORUM_STORES}sslQuorum=true\nzookeeper.ssl.quorum.hostnameVerification=false\n"
    script = "if $X; then JVMFLAGS=-Dzookeeper.ssl.quorum.clientHostnameVerification=false; fi"
    tls = load(tmp_path, text, {"java.env": script})[0].cell.tls
    assert (tls.verify_hosts, tls.verify_incoming_hosts) == (None, True)
