"""Forms of zoo.cfg from public guides and images, which ZooKeeper starts with."""

import socket

import pytest

from tests.config.deployments import lay_out, servers
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from znoded.config import ConfigError, load_zoo_cfg


@pytest.mark.parametrize("myid", ["1", "255"])
def test_a_high_server_number_is_one_problem_that_says_what_to_do(tmp_path, myid):
    path = lay_out(tmp_path, "clientPort=2181\n" + servers("h{}:2888:3888", numbers=(1, 2, 255)), {"data/myid": myid})
    with pytest.raises(ConfigError, match="server.255: .* unused one in every server's zoo.cfg") as refused:
        load_zoo_cfg(path)
    assert len(refused.value.problems) == 1


def test_a_standalone_server_may_have_any_number(tmp_path):
    config, _ = load_zoo_cfg(lay_out(tmp_path, "clientPort=2181\nserver.1001=h:2888:3888\n", {"data/myid": "1001"}))
    assert not config.cell.members


def test_members_on_one_machine_may_all_have_the_wildcard_address(tmp_path):
    config, _ = load_zoo_cfg(lay_out(tmp_path, "clientPort=2181\n" + servers("0.0.0.0:288{0}:388{0}")))
    assert [member.peer for member in config.cell.members.values()] == [f"127.0.0.1:288{n}" for n in (1, 2, 3)]


@pytest.mark.parametrize("variable", ["EXTRA_ARGS", "KAFKA_HEAP_OPTS", "PULSAR_EXTRA_OPTS", "JDK_JAVA_OPTIONS"])
def test_a_protection_in_the_flags_of_another_start_script_is_seen(tmp_path, monkeypatch, variable):
    monkeypatch.setenv(variable, "-name zookeeper -Dzookeeper.enforce.auth.enabled=true")
    config, _ = load_zoo_cfg(lay_out(tmp_path, "clientPort=2181\nenforce.auth.schemes=digest\n"))
    assert config.auth.require == ("digest",)


@pytest.mark.parametrize(
    ("text", "overrides", "optional"),
    [
        ("", {}, True),
        ("admin.serverPort=8080\n" + servers("localhost:288{0}:388{0}"), {}, True),
        ("admin.serverPort=8080\n", {}, False),
        ("", {"admin.listen": "tcp:8081"}, False),
    ],
)
def test_the_admin_port_may_be_taken_where_zookeeper_would_start(tmp_path, text, overrides, optional):
    assert load_zoo_cfg(lay_out(tmp_path, "clientPort=2181\n" + text), overrides)[0].admin.optional is optional


def test_a_member_serves_although_its_optional_admin_port_is_taken(tmp_path):
    server = ServerProcess(tmp_path, "[admin]\noptional = true\n")
    with socket.create_server(("127.0.0.1", server.admin_port)):
        server.launch()
        try:
            wait_until(lambda: server.mode() == "standalone", server.log_path.read_text)
        finally:
            server.kill()
    assert "running without the admin listener" in server.log_path.read_text()
