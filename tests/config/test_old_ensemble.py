"""`[migrate]`, and the zoo.cfg of the ensemble that it names."""

from __future__ import annotations

import pytest

from znoded.config import ConfigError, load_zoo_cfg, parse
from znoded.config.old_ensemble import OldServer, Store, read_ensemble

SERVERS = "server.11=zk1:2888:3888\nserver.12=[::1]:2889:3889:observer;2182\n"


def written(tmp_path, text):
    (tmp_path / "zoo.cfg").write_text(text)
    return str(tmp_path / "zoo.cfg")


def problem_of(path, **table):
    with pytest.raises(ConfigError) as error:
        parse({"migrate": {"zoo_cfg": path}, **table})
    return str(error.value)


def test_ports_outside_the_lines_count_for_every_server(tmp_path):
    ensemble = read_ensemble(written(tmp_path, f"tickTime=500\nclientPort=2181\nsecureClientPort=2281\n{SERVERS}"))
    assert ensemble.servers == (
        OldServer(11, "zk1:2888", False, ("zk1:2181", "zk1:2281")),
        OldServer(12, "[::1]:2889", True, ("[::1]:2182", "[::1]:2281")),
    )
    assert (ensemble.tick_ms, ensemble.tls, ensemble.login) == (500, None, None)


def test_what_a_member_would_refuse_in_its_own_file_is_no_problem(tmp_path):
    (tmp_path / "dynamic").write_text(SERVERS)
    (tmp_path / "java.env").write_text('SERVER_JVMFLAGS="-Djute.maxbuffer=0x400000 $(cat flags)"\n')
    text = f"dynamicConfigFile={tmp_path}/dynamic\ngroup.1=11\nweight.11=2\nauthProvider.1=org.example.Provider\n"
    path = written(tmp_path, text)
    assert parse({"migrate": {"zoo_cfg": path}}).migrate.zoo_cfg == path
    assert (len(read_ensemble(path).servers), read_ensemble(path).max_buffer_bytes) == (2, 4 << 20)


@pytest.mark.parametrize(
    ("text", "script", "max_buffer_bytes"),
    [
        ("jute.maxbuffer=4194304", "", 0xFFFFF),
        ("zookeeper.jute.maxbuffer=4194304", "", 0xFFFFF),
        ("", "JVMFLAGS=-Dzookeeper.jute.maxbuffer=4194304", 0xFFFFF),
        ("", "CLIENT_JVMFLAGS=-Djute.maxbuffer=4194304", 0xFFFFF),
        ("jute.maxbuffer=4194304", "JVMFLAGS=-Djute.maxbuffer=2097152", 2 << 20),
    ],
)
def test_the_largest_request_is_the_one_that_zookeeper_takes(tmp_path, text, script, max_buffer_bytes):
    (tmp_path / "java.env").write_text(script)
    assert read_ensemble(written(tmp_path, SERVERS + text)).max_buffer_bytes == max_buffer_bytes


@pytest.mark.parametrize("text", ["zookeeper.enforce.auth.enabled=true", "enforce.auth.enabled=yes"])
def test_a_login_that_zookeeper_never_asked_for_is_left_out_only_on_request(tmp_path, text):
    path = written(tmp_path, f"dataDir={tmp_path}\nenforce.auth.schemes=digest\n{text}")
    assert load_zoo_cfg(path)[0].auth.require == ("digest",)
    config, notes = load_zoo_cfg(path, as_zookeeper=True)
    assert (config.auth.require, "has no effect, as in ZooKeeper" in str(notes)) == ((), True)


def test_a_new_member_that_would_let_clients_past_zookeepers_login_is_refused(tmp_path):
    path = written(tmp_path, SERVERS + "sessionRequireClientSASLAuth=true")
    table = {"migrate": {"zoo_cfg": path}, "data_dir": str(tmp_path)}
    assert 'Set auth.require = ["sasl"]' in problem_of(path, data_dir=str(tmp_path))
    assert parse(table | {"auth": {"require": ["sasl"], "sasl_users": {"app": "secret"}}}).auth.require
    (tmp_path / "meta").touch()
    assert not parse(table).auth.require  # a member that ran before starts again, and `verify` fails


def test_stores_and_the_learners_login_are_found_beside_the_file_and_not_shown(tmp_path):
    (tmp_path / "jaas.conf").write_text('QuorumLearner { Module required username="u" password="hidden"; };')
    text = "sslQuorum=true\nssl.quorum.keyStore.location=key.jks\nssl.quorum.keyStore.password=hidden\n"
    text += "ssl.quorum.trustStore.location=/etc/trust.p12\nssl.quorum.trustStore.passwordPath=password\n"
    text += "quorum.auth.learnerRequireSasl=true\njava.security.auth.login.config=jaas.conf\n"
    ensemble = read_ensemble(written(tmp_path, SERVERS + text))
    assert (ensemble.login, ensemble.tls.key_store) == (("u", "hidden"), Store(f"{tmp_path}/key.jks", "hidden"))
    assert ensemble.tls.trust_store == Store("/etc/trust.p12", "", f"{tmp_path}/password")
    assert "hidden" not in repr(ensemble)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("clientPort=2181\n", "standaloneEnabled=false"),
        ("server.11=zk1\n", "server.11"),
        (SERVERS + "server.13=0.0.0.0:2888:3888;2181\n", "server.13: has the host 0.0.0.0"),
        ("server.11=zk1:99999:3888\n", "server.11"),
        ("dynamicConfigFile=/no/such/file\n", "/no/such/file cannot be read"),
        (SERVERS + "tickTime=soon\n", "tickTime"),
        (SERVERS + "sslQuorum=true\n", "ssl.quorum.keyStore.location: is not set"),
        (SERVERS + "quorum.auth.learnerRequireSasl=true\n", "quorum SASL needs it"),
    ],
)
def test_a_file_that_cannot_be_followed_is_refused_with_the_cause(tmp_path, text, problem):
    assert problem in problem_of(written(tmp_path, text))


def test_a_missing_file_is_refused(tmp_path):
    assert "migrate.zoo_cfg" in problem_of(str(tmp_path / "zoo.cfg"))


def test_a_member_number_that_is_a_server_id_is_refused(tmp_path):
    members = {str(number): {"peer": f"host{number}:2888"} for number in (1, 2, 12)}
    assert "12 is also a ZooKeeper server id" in problem_of(written(tmp_path, SERVERS), cell={"members": members})
