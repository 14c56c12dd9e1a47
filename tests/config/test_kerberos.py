"""Kerberos settings and the rules for principal names. None of this needs the library."""

import pytest

from tests.config.loading import JAAS_FLAG, refused
from znoded.config import kerberos
from znoded.config.kerberos import KerberosConfig, parse_rules

BOTH = {"remove_host": True, "remove_realm": True}
JAAS = """Server { com.sun.security.auth.module.Krb5LoginModule required
  useKeyTab=true keyTab="zk.keytab" storeKey=true principal="zookeeper/zk1@A.ORG"; };"""
FILES = JAAS_FLAG | {"jaas.conf": JAAS, "zk.keytab": "\x05\x02"}


@pytest.mark.parametrize(
    ("principal", "settings", "name"),
    [
        ("kafka/b1@A.ORG", {}, "kafka/b1@A.ORG"),
        ("kafka/b1@A.ORG", {"remove_host": True}, "kafka@A.ORG"),
        ("kafka/b1@A.ORG", {"remove_realm": True}, "kafka/b1"),
        ("kafka/b1@A.ORG", BOTH, "kafka"),
        ("bob@A.ORG", {"remove_realm": True}, "bob"),
        ("bob@A.ORG", BOTH | {"auth_to_local": " RULE:[1:$1](bo)s/b/x/ RULE:[2:$2] RULE:[1:$1]s/b/r/ "}, "rob"),
        ("bob/h@B.ORG", BOTH | {"auth_to_local": "DEFAULT RULE:[2:$2-$1]s/(x)?(h)/$1$2$0/"}, "hh-bob"),
        ("bob/h@A.ORG", BOTH | {"auth_to_local": "RULE:[2:$2/$1]"}, "bob/h@A.ORG"),
        ("bob@A.ORG", BOTH | {"auth_to_local": "RULE:[1:$0@$1]"}, "bob@A.ORG"),
        ("bob@A.ORG", BOTH | {"auth_to_local": "RULE:[1:$1]s/bob// DEFAULT"}, "bob@A.ORG"),
        ("böb@A.ORG", BOTH | {"auth_to_local": r"RULE:[1:$1](\w+)"}, "böb@A.ORG"),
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
    with pytest.raises(ValueError, match=principal[-3:]):
        KerberosConfig("keytab").name_of(principal, "A.ORG")


@pytest.mark.parametrize(
    "rules", ["RULE:[1:$1$2]", "RULE:[1:$1]s/a/$0$/", "RULE:[1:$]", "RULE:[1:$1]([)", "RULE:[1:$1]s/a/$1/", "DEFAULT x"]
)
def test_a_bad_rule_is_quoted(rules):
    with pytest.raises(ValueError, match=r'RULE|"x"'):
        parse_rules(rules)


def test_without_the_extra_the_start_is_refused_by_name(tmp_path, monkeypatch):
    monkeypatch.setattr(kerberos, "has_library", lambda: False)
    [problem] = refused(tmp_path, "", FILES)
    assert "pip install 'znoded[kerberos]'" in problem
