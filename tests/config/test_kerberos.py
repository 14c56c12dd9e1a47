"""Kerberos settings and the rules for principal names. None of this needs the library."""

import pytest

from tests.config.loading import CLUSTER, JAAS_FLAG, QUORUM_STORES, load, refused
from znoded.config import kerberos
from znoded.config.kerberos import KerberosConfig, parse_rules

BOTH = {"remove_host": True, "remove_realm": True}
JAAS = """Server { com.sun.security.auth.module.Krb5LoginModule required
  useKeyTab=true keyTab="zk.keytab" storeKey=true principal="zookeeper/zk1@A.ORG"; };"""
FILES = JAAS_FLAG | {"jaas.conf": JAAS, "zk.keytab": "\x05\x02"}


@pytest.fixture
def library(monkeypatch):
    monkeypatch.setattr(kerberos, "has_library", lambda: True)


@pytest.mark.parametrize(
    ("principal", "settings", "name"),
    [
        ("kafka/b1@A.ORG", {}, "kafka/b1@A.ORG"),
        ("kafka/b1@A.ORG", {"remove_host": True}, "kafka@A.ORG"),
        ("kafka/b1@A.ORG", {"remove_realm": True}, "kafka/b1"),
        ("kafka/b1@A.ORG", BOTH, "kafka"),
        ("super@B.ORG", BOTH, "super@B.ORG"),
        ("bob@B.ORG", BOTH | {"auth_to_local": r"RULE:[1:$1@$0](.*@B\.ORG)s/@.*// DEFAULT"}, "bob"),
        ("nn/h@A.ORG", {"auth_to_local": "RULE:[1:$1]RULE:[2:$1@$0](nn@.*)s/.*/hdfs/"}, "hdfs/h@A.ORG"),
        ("a.b.c@A.ORG", BOTH | {"auth_to_local": r"RULE:[1:$1]s/(\w)\./$1\$/g"}, "a$b$c"),
        ("bob@A.ORG", BOTH | {"auth_to_local": "RULE:[1:$1@$0] DEFAULT"}, "bob@A.ORG"),
    ],
)
def test_the_name_of_a_principal(principal, settings, name):
    assert KerberosConfig("keytab", **settings).name_of(principal, "A.ORG") == name


@pytest.mark.parametrize("principal", ["a/b/c@A.ORG", r"super\@x@A.ORG", "@A.ORG", "bob"])
def test_a_principal_of_another_shape_has_no_name(principal):
    with pytest.raises(ValueError, match="is not NAME@REALM"):
        KerberosConfig("keytab").name_of(principal, "A.ORG")


@pytest.mark.parametrize("rules", ["RULE:[1:$2]", "RULE:[1:$]", "RULE:[1:$1]([)", "RULE:[1:$1]s/a/$1/", "DEFAULT x"])
def test_a_bad_rule_is_quoted(rules):
    with pytest.raises(ValueError, match=r'RULE|"x"'):
        parse_rules(rules)


def test_the_jaas_section_and_the_rules_are_taken(tmp_path, library):
    text = "kerberos.removeHostFromPrincipal=true\nsecurity.auth_to_local=RULE:[1:$1]\njava.security.krb5.realm=B.ORG\n"
    config, notes = load(tmp_path, text + "sessionRequireClientSASLAuth=true\n", FILES)
    assert config.auth.kerberos == KerberosConfig(
        str(tmp_path / "zk.keytab"), "zookeeper/zk1@A.ORG", None, "B.ORG", "RULE:[1:$1]", remove_host=True
    )
    assert not [note for note in notes if "no effect" in note or "no SASL" in note]


def test_without_the_extra_the_start_is_refused_by_name(tmp_path, monkeypatch):
    monkeypatch.setattr(kerberos, "has_library", lambda: False)
    [problem] = refused(tmp_path, "", FILES)
    assert "pip install 'znoded[kerberos]'" in problem


def test_a_file_that_is_no_keytab_is_refused(tmp_path, library):
    [problem] = refused(tmp_path, "", FILES | {"zk.keytab": "text"})
    assert "zk.keytab is not a keytab" in problem


@pytest.mark.parametrize(("line", "verify"), [("", None), ("=true", True), ("=false", False)])
def test_quorum_host_name_verification(tmp_path, line, verify):
    text = f"{CLUSTER}sslQuorum=true\n{QUORUM_STORES}{line and 'ssl.quorum.hostnameVerification'}{line}\n"
    assert load(tmp_path, text)[0].cell.tls.verify_hosts is verify


def test_certificates_stand_in_for_quorum_kerberos_only_with_their_hosts_checked(tmp_path):
    text = f"{CLUSTER}quorum.auth.enableSasl=true\nsslQuorum=true\n{QUORUM_STORES}"
    files = FILES | {"jaas.conf": JAAS.replace("Server", "QuorumServer")}
    assert load(tmp_path, text, files)[0].cell.tls.verify_hosts is True
    [problem] = refused(tmp_path, f"{text}ssl.quorum.hostnameVerification=false\n", files)
    assert "host name verification" in problem
