"""`[migrate]`, and the zoo.cfg of the ensemble that it names."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.config.messages import check_problems, problems_of
from znoded.config import ConfigError, parse
from znoded.config.old_ensemble import OldEnsemble, OldServer, QuorumTls, SharedPort, Store, read_ensemble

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
    ],
)
def test_a_file_that_cannot_be_followed_is_refused_with_the_cause(tmp_path, text, problem):
    assert problem in problem_of(written(tmp_path, text))


def test_each_setting_of_the_link_to_zookeeper(quick_path):
    (quick_path / "jaas").write_text("Out { a.B required username=x; a.C required username=u password=p debug=true; };")
    servers = OldServer(11, "zk1:2888"), OldServer(12, "[::1]:2889", True, ("[::1]:2182",))
    defaults = OldEnsemble(servers, 3000, 10, 5, 0xFFFFF, service=None)
    stores = "ssl.quorum.keyStore.location=/key\nssl.quorum.trustStore.location=/trust\n"
    login = "java.security.auth.login.config=jaas\nquorum.auth.learner.saslLoginContext=Out\n"
    for text, changes in [
        ("tickTime=700\ninitLimit=8\nsyncLimit=1", {"tick_ms": 700, "init_ticks": 8, "sync_ticks": 1}),
        ("tickTime=0\ninitLimit=-1\nsyncLimit=0", {}),
        (f"{stores}{login}sslQuorum=yes\nquorum.auth.learnerRequireSasl=yes\nquorum.auth.enableSasl=true", {}),
        (f"{stores}sslQuorum=true", {"tls": QuorumTls(Store("/key"), Store("/trust"), True)}),
        (
            f"{stores}sslQuorum=true\nssl.quorum.hostnameVerification=false",
            {"tls": QuorumTls(Store("/key"), Store("/trust"), False)},
        ),
        (f"{login}quorum.auth.learnerRequireSasl=true", {"login": ("u", "p")}),
    ]:
        assert replace(read_ensemble(written(quick_path, SERVERS + text)), service=None) == replace(defaults, **changes)
    (quick_path / "java.env").write_text("JVMFLAGS=-Djute.maxbuffer=-7")
    assert read_ensemble(written(quick_path, SERVERS)).max_buffer_bytes == 0xFFFFF


def test_the_address_of_a_shared_port_is_one_more_at_which_zookeeper_serves(quick_path):
    lines = "server.1=a:1:2;0.0.0.0:3;4\nserver.2=b:1:2\nserver.3=c:1:2\n"
    for key in "clientPort", "secureClientPort":
        assert read_ensemble(written(quick_path, f"server.1=a:1:2;3;4\n{key}=7")).shared_ports == ()
        for text, interface, more in [
            *((every, "", ()) for every in ("0.0.0.0", "::", "[0::0]")),
            ("c", "c", ()),
            ("front", "front", ("front:7",)),
            ("", "localhost", ("localhost:7",)),
            ("fd00::1", "[fd00::1]", ("[fd00::1]:7",)),
        ]:
            ensemble = read_ensemble(written(quick_path, f"{lines}{key}=7\n{key}Address={text}"))
            assert ensemble.shared_ports == (SharedPort(7, ("b", "c"), interface),)
            assert [each.clients for each in ensemble.servers] == [("a:3", "a:4"), ("b:7", *more), ("c:7",)]
    both = "server.1=a:1:2;front:3\nserver.2=b:1:2;;4\nclientPort=7\nsecureClientPort=8\nsecureClientPortAddress=b"
    ensemble = read_ensemble(written(quick_path, both))
    assert ensemble.shared_ports == (SharedPort(7, ("b",)), SharedPort(8, ("a",), "b"))
    assert read_ensemble(written(quick_path, "server.1=a:1:2;;4\nclientPort=7")).servers[0].clients == ("a:7", "a:4")
    assert [each.clients for each in ensemble.servers] == [
        ("front:3", "a:8", "b:8"),
        ("b:7", "b:4"),
    ]


def test_the_service_is_that_of_a_cluster_member_with_a_client_port(quick_path):
    text = "sslQuorum=true\nssl.quorum.keyStore.location=/key\nssl.quorum.trustStore.location=/trust\naudit.enable=yes"
    service = read_ensemble(written(quick_path, SERVERS + text)).service
    assert [service.result(key) for key in ("client.listen", "cluster.tls.ca", "audit")] == [
        ["tcp:2182"],
        "/trust",
        None,
    ]
    assert service.problems == []


def test_a_problem_names_its_cause_and_tells_a_missing_file_from_a_wrong_one(quick_path):
    (quick_path / "jaas").write_text("QuorumLearner { a.Krb5LoginModule required; };")
    keys = {"migrate.zoo_cfg": str(quick_path / "zoo.cfg")}
    assert [(each.key, each.is_missing_file) for each in problems_of(keys)] == [("migrate.zoo_cfg", True)]
    login = "quorum.auth.learnerRequireSasl=true\njava.security.auth.login.config="
    for text, named in [
        (f"{login}jaas", f"java.security.auth.login.config {quick_path}/jaas QuorumLearner"),
        (f"{login}gone", "gone"),
        (f"dynamicConfigFile={quick_path}/gone\ntickTime=x", "gone tickTime"),
        ("initLimit=x\nsyncLimit=y", "initLimit syncLimit"),
        ("quorum.auth.learnerRequireSasl=true", f"java.security.auth.login.config {quick_path}/java.env"),
        ("clientPortAddress=a b", "clientPortAddress"),
        ("a=\\u12", ""),
        *((f"server.13=a:{ports}", "server.13 65535") for ports in ("65536:1", "1:2;65536", "1:2;;65536")),
    ]:
        check_problems([(keys, f"migrate.zoo_cfg: {written(quick_path, SERVERS + text)} {named}")])
        (problem,) = problems_of(keys)
        assert (problem.is_missing_file, problem.message.startswith(str(quick_path))) == ("gone" in text, True)


def test_no_member_has_the_low_byte_of_a_server_id(quick_path):
    path = written(quick_path, f"{SERVERS}server.357=a:65535:2")
    keys = {"migrate.zoo_cfg": path}
    check_problems(
        [
            (keys | {"member": 13},),
            (keys | {"member": 101}, f"member: 101 {path} 102"),
            (keys | {f"cluster.members.{n}.peer": f"host{n}:2888" for n in (1, 11, 12)}, "cluster.members: 11 12"),
        ]
    )
