"""What the entry point makes of the variables and volumes of ZooKeeper's image. No server is started."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest
import yaml

from tests.deploy.container.file_system import ANONYMOUS, NAMED, configured, mount, put_zookeeper_data
from tests.deploy.container.file_system import root as root
from tests.migrate.zookeeper_files import unpack
from tests.support.server_process import ROOT
from znoded.common.volume import KEEP_LOG_FILE
from znoded.config import parse
from znoded.deploy.container import ContainerError, probes, start
from znoded.zab_raft.storage.directory import DataDirectory

THREE = "server.1=zoo1:2888:3888{0} server.2={1}:2888:3888{0}\n server.3=zoo3:2888:3888{0}\n"


def test_without_variables_it_is_a_standalone_server_on_every_interface(root, capsys):
    config = configured()
    assert (config.data_dir, config.log.dir) == (str(root / "data"), str(root / "datalog"))
    assert (config.client.listen, config.admin.listen, config.tick_ms) == (("tcp:2181",), "tcp:8080", 2000)
    assert not config.cluster.members
    assert configured() == config
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("own_host", ["zoo2", "0.0.0.0"])
@pytest.mark.parametrize("ending", ["", ";2181", ";0.0.0.0:2181", ":participant;2181"])
@pytest.mark.parametrize("quote", ["", '"'])
def test_the_usual_forms_of_zoo_servers(own_host, ending, quote):
    config = configured(ZOO_MY_ID="2", ZOO_SERVERS=quote + THREE.format(ending, own_host) + quote)
    assert (config.member, config.client.listen) == (2, ("tcp:2181",))
    assert [each.peer for each in config.cluster.members.values()] == ["zoo1:2888", f"{own_host}:2888", "zoo3:2888"]


@pytest.mark.parametrize(
    ("variables", "endpoint"),
    [
        ({"ZOO_MY_ID": "7"}, "tcp:2181"),
        ({"ZOO_PORT": "2182"}, "tcp:2182"),
        ({"ZOO_PORT": "tcp://127.0.0.1:2999", "ZOO_SERVICE_HOST": "127.0.0.1"}, "tcp:2181"),
        ({"ZOO_PORT": "2182", "ZOO_SERVERS": THREE.format("", "zoo2")}, "tcp:2182"),
        ({"ZOO_PORT": "2182", "ZOO_SERVERS": THREE.format(";2183", "zoo2")}, "tcp:2183"),
        ({"ZOO_CFG_EXTRA": "clientPort=2184", "ZOO_SERVERS": "", "ZOO_TICK_TIME": ""}, "tcp:2184"),
    ],
)
def test_the_client_port(variables, endpoint, capsys):
    assert configured(**variables).client.listen == (endpoint,)
    assert capsys.readouterr().err == ""


def test_the_other_variables_and_jvm_flags(root):
    config = configured(
        ZOO_TICK_TIME="500",
        ZOO_MAX_CLIENT_CNXNS="0",
        ZOO_STANDALONE_ENABLED="false",
        ZOO_4LW_COMMANDS_WHITELIST="srvr, mntr, ruok",
        ZOO_CFG_EXTRA="reconfigEnabled=true\nmaxSessionTimeout=9000 audit.enable=true",
        JVMFLAGS="-Xmx1g -Djute.maxbuffer=4000000 -Dzookeeper.admin.serverAddress=127.0.0.1",
        SERVER_JVMFLAGS="-Dzookeeper.auditlog.file=audit.log",
    )
    assert (config.tick_ms, config.limits.connections_per_address, config.session_timeout_max_ms) == (500, 0, 9000)
    assert (list(config.cluster.members), config.tree.reconfig, config.limits.frame_bytes) == ([1], True, 4_000_000)
    assert set(config.words.allow) == {"srvr", "mntr", "ruok"}
    assert (config.admin.listen, config.audit.file) == ("tcp:8080:interface=127.0.0.1", str(root / "logs/audit.log"))


@pytest.mark.parametrize(
    ("variables", "is_open"),
    [
        ({}, False),
        ({"ZOO_CFG_EXTRA": "admin.serverAddress=0.0.0.0"}, False),
        ({"ZOO_CFG_EXTRA": "admin.serverAddress=127.0.0.1"}, True),
        ({"ZOO_CFG_EXTRA": "znoded.admin.anonymousReads=true"}, True),
        ({"JVMFLAGS": "-Dzookeeper.znoded.admin.anonymousReads=true"}, True),
    ],
)
def test_the_admin_port_on_the_network_shows_znodes_only_with_a_login_or_a_setting(variables, is_open):
    assert configured(**variables).admin.anonymous_reads == is_open


def test_the_admin_server_can_be_switched_off():
    assert not configured(ZOO_ADMINSERVER_ENABLED="false").admin.listen


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"ZOO_MY_ID": "zoo1"}, "ZOO_MY_ID"),
        ({"ZOO_MY_ID": "4", "ZOO_SERVERS": THREE.format(";2181", "zoo2")}, "4 is not in"),
        ({"ZOO_SERVERS": "zoo1,zoo2"}, "must have the form"),
        ({"ZOO_SERVERS": "server.1=zoo1:2888:3888 zoo2:2888:3888"}, "must have the form"),
        ({"ZOO_SERVERS": "server.1=zoo1:2888:3888,server.2=zoo2:2888:3888"}, "server.1"),
        ({"ZOO_TICK_TIME": "soon"}, "tickTime"),
        ({"ZOO_CFG_EXTRA": "sslQuorum = true"}, "no blank"),
        ({"ZOO_ENABLE_AUTH": "yes"}, "ZOO_ENABLE_AUTH needs ZOO_SERVER_USERS"),
        ({"ZOO_ENABLE_AUTH": "1", "ZOO_SERVER_USERS": "a,b", "ZOO_SERVER_PASSWORDS": "c"}, "each user needs one"),
        ({"ZOO_ENABLE_QUORUM_AUTH": "yes"}, "ZOO_QUORUM_LEARNER_USER"),
        ({"ALLOW_ANONYMOUS_LOGIN": "no"}, "ALLOW_ANONYMOUS_LOGIN"),
        ({"ZOO_TLS_CLIENT_ENABLE": "true"}, "from ZOO_TLS_CLIENT_ENABLE"),
        ({"ZOO_TLS_CLIENT_ENABLE_FILE": "/nowhere"}, "ZOO_TLS_CLIENT_ENABLE_FILE: /nowhere cannot be read"),
        ({"ZOOKEEPER_SECURE_CLIENT_PORT": "2182"}, "from ZOOKEEPER_SECURE_CLIENT_PORT"),
        ({"ZOOKEEPER_AUTH_PROVIDER_MINE": "org.example.Mine"}, "from ZOOKEEPER_AUTH_PROVIDER_MINE"),
        ({"ZOOKEEPER_SSL_NEW_SWITCH": "true"}, "ZOOKEEPER_SSL_NEW_SWITCH: not known"),
        ({"ZOO_BIND_ADDRESS": "127.0.0.1"}, "ZOO_BIND_ADDRESS: not known"),
        ({"ZOOKEEPER_CLIENT_PORT": "zk:2181"}, "ZOOKEEPER_CLIENT_PORT"),
        ({"ZOOKEEPER_SERVERS": "a:2888;b:2888"}, "ZOOKEEPER_SERVERS"),
        ({"ZOOKEEPER_SERVERS": "a:2888:3888;b:2888:3888", "ZOOKEEPER_WEIGHTS": "2;1"}, "from ZOOKEEPER_WEIGHTS"),
        ({"JVMFLAGS": "-Dzookeeper.authProvider.1=org.example.Mine"}, "not supported"),
    ],
)
def test_a_refused_value_is_named_and_leaves_nothing_in_the_volumes(root, variables, message):
    with pytest.raises(ContainerError, match=message):
        configured(**variables)
    assert [*(root / "conf").iterdir(), *(root / "data").iterdir()] == []


def test_a_variable_without_effect_is_logged(capsys):
    configured(ZOO_LOG4J_PROP="INFO,ROLLINGFILE", ZOO_ENABLE_AUTH="no", ZOO_SSL="false", ZOO_TLS_CLIENT_AUTH="need")
    assert capsys.readouterr().err == "znoded: ZOO_LOG4J_PROP has no effect\nznoded: ZOO_SSL has no effect\n"


def test_files_that_exist_win_over_the_variables_and_the_log_says_so(root, capsys):
    text = f"dataDir={root}/data\n" + THREE.format(";2181", "zoo2").replace(" ", "\n")
    (root / "conf/zoo.cfg").write_text(text)
    (root / "data/myid").write_text("3\n")
    config = configured(ZOO_MY_ID="2", ZOO_TICK_TIME="500")
    assert (config.member, config.tick_ms, config.admin.listen) == (3, 3000, "tcp:8080")
    assert (root / "conf/zoo.cfg").read_text() == text
    log = capsys.readouterr().err
    assert "in place of ZOO_TICK_TIME" in log
    assert "in place of ZOO_MY_ID" in log


@pytest.mark.parametrize(("has_joined", "member"), [(False, 3), (True, 1)])
def test_the_variable_corrects_the_default_number_of_an_unused_directory(root, has_joined, member):
    assert configured(ZOO_SERVERS=THREE.format(";2181", "zoo2")).member == 1
    with closing(DataDirectory(str(root / "data"), 1)) as directory:
        if has_joined:
            directory.enter_cluster(b"c" * 16, 1)
    assert configured(ZOO_MY_ID="3").member == member


def test_a_shell_can_add_to_zoo_cfg_before_the_start(root):
    start.prepare_program("sh", [])
    with (root / "conf/zoo.cfg").open("a") as file:
        file.write("maxCnxns=77\n")
    assert configured().limits.connections == 77


def test_a_toml_file_in_the_image_serves_every_interface(root):
    start.prepare_program("znoded", ["serve", "--config", "znoded.toml"])
    assert parse({"data_dir": "/data"}).client.listen == ("tcp:2181",)
    assert parse({}).client.listen == ("tcp:2181:interface=localhost",)


def test_java_env_counts_where_conf_cannot_be_written(root, monkeypatch):
    def create(path, text, undo, real=start._create):
        if Path(path).parent == root / "conf":
            raise PermissionError(path)
        real(path, text, undo)

    monkeypatch.setattr(start, "_create", create)
    (root / "conf/java.env").write_text("JVMFLAGS=-Djute.maxbuffer=5000000\n")
    assert configured().limits.frame_bytes == 5_000_000
    assert configured(ZOO_TICK_TIME="500").tick_ms == 500


@pytest.mark.parametrize(
    ("sources", "is_apart"),
    [
        ({"data": NAMED, "datalog": ANONYMOUS}, False),
        ({"data": "/srv/zookeeper"}, False),
        ({"data": NAMED, "datalog": "/"}, True),
        ({"data": ANONYMOUS, "datalog": ANONYMOUS}, True),
    ],
)
def test_the_log_does_not_go_where_it_would_be_lost_without_the_data(root, sources, is_apart):
    mount(root, **sources)
    assert configured().log.dir == (str(root / "datalog") if is_apart else None)


def test_zookeepers_log_is_imported_also_from_an_anonymous_volume(root, capsys):
    mount(root, data=NAMED, datalog=ANONYMOUS)
    put_zookeeper_data(root, "data", "datalog")
    assert configured().log.dir == str(root / "datalog")
    assert (root / "data" / KEEP_LOG_FILE).exists()
    (root / "data/log-location").touch()  # as version 0.4 left it
    configured()
    assert "is not on a named volume" in capsys.readouterr().err


def test_a_volume_with_zookeepers_snapshots_and_logs_together_is_imported_whole(root):
    unpack("3.9.5-plain", root)
    assert configured().log.dir is None


def test_it_does_not_start_empty_beside_another_images_data(root):
    put_zookeeper_data(root, "other/data", "other/log")
    with pytest.raises(ContainerError, match=r"there is data in .*other/data and .*other/log"):
        configured()
    assert configured(ZOO_DATA_DIR=f"{root}/other/data", ZOO_DATA_LOG_DIR=f"{root}/other/log")


def test_a_trial_start_does_not_hide_another_images_data(root):
    for name in ("data", "other/trial"):
        DataDirectory(str(root / name), 1, standalone=True).close()
    assert configured()
    (root / "conf/zoo.cfg").unlink()  # as in a new container
    put_zookeeper_data(root, "other/data", "other/log")
    with pytest.raises(ContainerError, match="would start empty"):
        configured()
    assert configured(ZOO_DATA_DIR=f"{root}/other/data", ZOO_DATA_LOG_DIR=f"{root}/other/log")


def test_a_mounted_zoo_cfg_does_not_pass_over_the_volumes_silently(root, capsys):
    put_zookeeper_data(root, "data", "datalog")
    (root / "conf/zoo.cfg").write_text(f"dataDir={root}/elsewhere\nclientPort=2181\n")
    with pytest.raises(ContainerError, match="would start empty"):
        configured()
    (root / "elsewhere/meta").touch()
    configured()
    assert "is not served" in capsys.readouterr().err


@pytest.mark.parametrize("variables", [{}, {"ZOO_TICK_TIME": "500"}])
@pytest.mark.parametrize("sign", ["mount", "data that only root sees"])
def test_no_new_tree_begins_beside_a_volume_at_var_lib_znoded(root, monkeypatch, sign, variables):
    (root / "znoded/data").mkdir(parents=True)
    assert configured().data_dir == str(root / "data")
    (root / "conf/zoo.cfg").unlink()
    if sign == "mount":
        mount(root, znoded=NAMED)
    else:
        (root / "znoded/data/meta").touch()
        monkeypatch.setattr(start.user, "drop_root", lambda *_: (root / "znoded/data/meta").unlink())
    with pytest.raises(ContainerError, match=f"--user 10001 .*znoded serve --data-dir={root}/znoded/data "):
        configured(**variables)
    assert not (root / "conf/zoo.cfg").exists()


@pytest.mark.parametrize("data_dir", ["data", "znoded/data"])
def test_a_volume_at_var_lib_znoded_may_be_named_or_lie_beside_the_servers_data(root, data_dir):
    mount(root, znoded=NAMED)
    if data_dir == "data":
        (root / "data/meta").touch()
    assert configured(ZOO_DATA_DIR=str(root / data_dir)).data_dir == str(root / data_dir)


@pytest.mark.parametrize("number", [1, 2, 3])
def test_the_compose_file_makes_each_service_the_member_with_its_name(number):
    service = yaml.safe_load((ROOT / "conf/compose.yaml").read_text())["services"][f"zoo{number}"]
    config = configured(**service["environment"])
    assert (config.cluster.members[config.member].peer, len(config.cluster.members)) == (
        f"{service['hostname']}:2888",
        3,
    )
    assert (config.client.listen, config.admin.anonymous_reads) == (("tcp:2181",), True)


def test_zk_cli_only_reads():
    assert probes.zk_cli_arguments(["-server", "zoo:2182", "ls", "/"]) == ["ls", "/", "--hosts", "zoo:2182"]
    with pytest.raises(ContainerError, match="takes only"):
        probes.zk_cli_arguments(["deleteall", "/app"])


def test_an_empty_zoo_cfg_is_refused(root):
    (root / "conf").mkdir(exist_ok=True)
    (root / "conf/zoo.cfg").write_text("# from a template\n")
    with pytest.raises(ContainerError, match="has no settings"):
        configured()
