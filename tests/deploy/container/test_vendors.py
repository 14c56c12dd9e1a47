"""What the entry point makes of the variables and volumes of Bitnami's and Confluent's images."""

from __future__ import annotations

import os

import pytest

from tests.deploy.container.file_system import ANONYMOUS, NAMED, configured, mount, put_zookeeper_data
from tests.deploy.container.file_system import root as root
from tests.support.pki import Pki
from znoded.deploy.container import ContainerError, user
from znoded.deploy.container.variables import Variables

BITNAMI, DATA, LOG = "bitnami/zookeeper/data", "var/lib/zookeeper/data", "var/lib/zookeeper/log"
OURS = {"data": ANONYMOUS, "datalog": ANONYMOUS}
LOGINS = {"ZOO_ENABLE_AUTH": "yes", "ZOO_SERVER_USERS": "a, b", "ZOO_SERVER_PASSWORDS": 'x"\\,y'}
REQUIRE = "-Dzookeeper.sessionRequireClientSASLAuth=true"


@pytest.fixture
def stores(root):
    """The paths of a key store and a trust store."""
    (root / "pki").mkdir()
    pki = Pki(root / "pki")
    return str(pki.issue("zk").pem), str(pki.ca)


@pytest.mark.parametrize(
    "variables",
    [
        {"ZOOKEEPER_SERVER_ID": "2", "ZOOKEEPER_CLIENT_PORT": "2182", "ZOOKEEPER_SERVERS": "a:1:2; b:1:2;c:1:2;"},
        {"ZOO_SERVER_ID": "2", "ZOO_PORT_NUMBER": "2182", "ZOO_SERVERS": "a:1:2,b:1:2:participant,c:1:2"},
        {"ZOO_SERVER_ID": "2", "ZOO_PORT_NUMBER": "2182", "ZOO_SERVERS": '"c:1:2::3 a:1:2::1 b:1:2::2"'},
    ],
)
def test_the_members_and_the_client_port(variables, capsys):
    config = configured(**variables)
    assert (config.member, config.client.listen) == (2, ("tcp:2182",))
    assert {number: each.peer for number, each in config.cluster.members.items()} == {1: "a:1", 2: "b:1", 3: "c:1"}
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(("port", "plain"), [("", ()), ("tcp://127.0.0.1:2181", ()), ("2183", ("tcp:2183",))])
@pytest.mark.parametrize("servers", ["", "a:1:2;b:1:2"])
def test_confluents_tls_opens_a_plain_port_only_if_asked(stores, servers, port, plain):
    names = ("ZOOKEEPER_SSL_KEYSTORE_LOCATION", "ZOOKEEPER_SSL_TRUSTSTORE_LOCATION")
    quorum = {name.replace("SSL", "SSL_QUORUM"): path for name, path in zip(names, stores, strict=True)}
    config = configured(
        **dict(zip(names, stores, strict=True)) | quorum,
        ZOOKEEPER_SECURE_CLIENT_PORT="2182",
        ZOOKEEPER_CLIENT_PORT=port,
        ZOOKEEPER_SERVERS=servers,
        ZOOKEEPER_SSL_QUORUM="true",
    )
    assert (config.client.listen, config.client.tls_listen) == (plain, ("tcp:2182",))
    assert (config.client.tls.client_ca, config.client.tls.client_auth) == (stores[1], None)  # the default is need
    assert bool(config.cluster.tls) == bool(servers)


def test_a_list_of_one_is_a_standalone_server_whatever_its_number():
    config = configured(
        ZOOKEEPER_SERVER_ID="32181", ZOOKEEPER_SERVERS="zookeeper:2888:3888", ZOOKEEPER_CLIENT_PORT="2182"
    )
    assert (config.client.listen, dict(config.cluster.members)) == (("tcp:2182",), {})


def test_confluents_other_protections():
    config = configured(
        ZOOKEEPER_CLIENT_PORT="2181",
        ZOOKEEPER_CLIENT_PORT_ADDRESS="127.0.0.1",
        ZOOKEEPER_SSL_KEYSTORE_PASSWORD="ends in \\",
        ZOOKEEPER_ADMIN_ENABLE_SERVER="false",
        ZOOKEEPER_4LW_COMMANDS_WHITELIST="ruok",
        ZOOKEEPER_SASL_ENABLED="true",
    )
    assert (config.client.listen, config.admin.listen) == (("tcp:2181:interface=127.0.0.1",), None)
    assert (set(config.words.allow), config.tick_ms) == ({"ruok"}, 3000)


@pytest.mark.parametrize(("flag", "listener"), [("", "tcp:8080"), ("-Dzookeeper.admin.enableServer=false", None)])
def test_a_flag_closes_confluents_admin_port(flag, listener):
    assert configured(ZOOKEEPER_CLIENT_PORT="2181", KAFKA_OPTS=flag).admin.listen == listener


def test_kafkas_variables_neither_refuse_the_start_nor_stand_for_a_key_store(root, stores, capsys):
    names = "CLIENT_ENABLE", "KEY_PASSWORD", "KEYSTORE_FILENAME", "KEYSTORE_CREDENTIALS", "TRUSTSTORE_FILENAME"
    with pytest.raises(ContainerError, match=r"ssl\.keyStore\.location: is missing"):
        configured(**{f"ZOOKEEPER_SSL_{name}": "true" for name in names}, ZOOKEEPER_SECURE_CLIENT_PORT="2182")
    config = configured(ZOOKEEPER_SSL_KEYSTORE_LOCATION=stores[0], ZOOKEEPER_SSL_TRUSTSTORE_LOCATION=stores[1])
    assert (config.client.listen, config.client.tls_listen) == ((), ("tcp:2182",))
    assert "ZOOKEEPER_SSL_KEYSTORE_FILENAME has no effect" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["KAFKA_OPTS", "KAFKA_JMX_OPTS", "JVMFLAGS"])
def test_a_flag_counts_also_in_quotes(root, name):
    (root / "jaas").write_text('Server { DigestLoginModule required user_a="x"; };')
    config = configured(**{name: f'"{REQUIRE} -Djava.security.auth.login.config={root}/jaas"'})
    assert (config.auth.require, config.auth.sasl_users) == (("sasl",), {"a": "x"})


def test_bitnamis_tls_and_quorum_logins(root, stores):
    (root / "secret").write_text("y\n")
    config = configured(
        **{
            f"ZOO_TLS_{side}_{name}": value
            for side in ("CLIENT", "QUORUM")
            for name, value in zip(("ENABLE", "KEYSTORE_FILE", "TRUSTSTORE_FILE"), ("yes", *stores), strict=True)
        },
        ZOO_TLS_CLIENT_AUTH="want",
        ZOO_PORT_NUMBER="0",
        ZOO_SERVERS="a:1:2,b:1:2",
        ZOO_ENABLE_QUORUM_AUTH="yes",
        ZOO_QUORUM_LEARNER_USER="q",
        ZOO_QUORUM_LEARNER_PASSWORD_FILE=str(root / "secret"),
        ZOO_QUORUM_SERVER_USERS="q",
        ZOO_QUORUM_SERVER_PASSWORDS="y",
        ZOO_ENABLE_ADMIN_SERVER="no",
        ZOO_CFG_audit_enable="true",
    )
    assert (config.client.listen, config.client.tls_listen, config.client.tls.client_auth) == (
        (),
        ("tcp:3181",),
        "want",
    )
    assert (config.cluster.tls.ca, bool(config.cluster.secret)) == (stores[1], True)
    assert (config.admin.listen, config.audit.enabled) == (None, True)


@pytest.mark.parametrize(("is_imported", "required"), [(False, ("sasl",)), (True, ())])
def test_bitnamis_logins_are_required_unless_the_tree_has_its_acls(root, is_imported, required):
    if is_imported:
        put_zookeeper_data(root, "data", "datalog")
    config = configured(**LOGINS)
    assert (config.auth.sasl_users, config.auth.require) == ({"a": 'x"\\', "b": "y"}, required)
    assert configured() == config


@pytest.mark.parametrize("variables", [LOGINS, {"ZOOKEEPER_ADMIN_ENABLE_SERVER": "false"}])
def test_an_existing_zoo_cfg_does_not_overrule_a_protection(root, variables, capsys):
    configured()
    configured(ZOOKEEPER_TICK_TIME="500")
    assert "in place of ZOOKEEPER_TICK_TIME" in capsys.readouterr().err
    with pytest.raises(ContainerError, match=f"exists and lacks .* from {next(iter(variables))}"):
        configured(**variables)
    (root / "conf/zoo.cfg").unlink()
    assert configured().tick_ms == 500


def test_a_zoo_cfg_that_is_mounted_for_bitnami_is_read(root):
    (conf := root / "opt/bitnami/zookeeper/conf").mkdir(parents=True)
    (conf / "zoo.cfg").write_text(f"dataDir={root}/data\nclientPort=2181\nclientPortAddress=127.0.0.1\n")
    assert configured().client.listen == ("tcp:2181:interface=127.0.0.1",)


def directories(root):
    """Those of the server in a new container."""
    (root / "conf/zoo.cfg").unlink(missing_ok=True)
    config = configured()
    return tuple(path and os.path.relpath(path, root) for path in (config.data_dir, config.log.dir))


@pytest.mark.parametrize(
    ("named", "used"),
    [
        (["bitnami"], (BITNAMI, None)),
        (["bitnami/zookeeper"], (BITNAMI, None)),
        ([BITNAMI], (BITNAMI, None)),
        ([DATA], (DATA, None)),
        ([DATA, LOG], (DATA, LOG)),
        (["var/lib/zookeeper"], (DATA, LOG)),
        ([LOG], (LOG, None)),
        (["datalog"], ("datalog", None)),
        (["opt/zookeeper-3.4.13/data"], ("opt/zookeeper-3.4.13/data", None)),
        (["data", DATA], ("data", None)),
        (["var"], ("data", "datalog")),
    ],
)
def test_a_new_named_volume_gets_the_data(root, named, used):
    (root / DATA).mkdir(parents=True)
    mount(root, **OURS | dict.fromkeys(named, NAMED))
    assert directories(root) == used
    (root / used[0] / "meta").touch()
    assert directories(root) == used
    assert Variables(os.environ).user == (user.BITNAMI if used[0] == BITNAMI else user.ZOOKEEPER)


@pytest.mark.parametrize("source", [NAMED, ANONYMOUS])
@pytest.mark.parametrize("used", [(DATA, LOG), (BITNAMI, "datalog")])
def test_zookeepers_data_is_found(root, used, source):
    mount(root, **OURS | dict.fromkeys(used, source))
    put_zookeeper_data(root, *used)
    assert directories(root) == used


def test_snapshots_are_not_imported_while_confluents_log_is_detached(root):
    mount(root, **OURS, **{DATA: NAMED})
    put_zookeeper_data(root, DATA, "detached")
    with pytest.raises(ContainerError, match=f"newest writes were in .*{LOG}"):
        configured()
    mount(root, **OURS, **{DATA: NAMED, LOG: NAMED})
    assert directories(root) == (DATA, LOG)


@pytest.mark.parametrize("named", [DATA, "datalog"])
def test_data_in_the_images_own_volumes_stays_there_with_a_warning(root, capsys, named):
    mount(root, **OURS | {named: NAMED})
    (root / "data/meta").touch()
    assert directories(root) == ("data", "datalog")
    assert f"not on a named volume as {root / named} is" in capsys.readouterr().err


def test_a_log_stays_where_it_was_begun(root):
    mount(root, **{DATA: NAMED, LOG: NAMED, "datalog": ANONYMOUS})
    (root / DATA / "meta").touch()
    (root / "datalog/znoded").mkdir()
    (root / DATA / "log-location").touch()
    os.environ["ZOO_DATA_DIR"] = str(root / DATA)
    assert directories(root) == (DATA, None)  # without one, the recorded place counts


def test_two_volumes_with_data_are_not_chosen_between(root):
    mount(root, **OURS, **{DATA: NAMED, BITNAMI: NAMED})
    for path in (DATA, BITNAMI):
        (root / path / "meta").touch()
    with pytest.raises(ContainerError, match="would start empty"):
        configured()
    os.environ["ZOO_DATA_DIR"] = str(root / BITNAMI)
    assert directories(root) == (BITNAMI, None)


def test_zookeepers_files_are_not_imported_again_beside_the_data_in_var_lib_znoded(root):
    mount(root, **OURS, **{BITNAMI: NAMED, "znoded": NAMED})
    put_zookeeper_data(root, BITNAMI, "unmounted")
    (root / "znoded/data").mkdir()
    (root / "znoded/data/meta").touch()
    with pytest.raises(ContainerError, match=f"volume at {root}/znoded, but the server would start without its data"):
        configured()


def test_bitnamis_zoo_cfg_does_not_bring_back_old_data(root):
    """Version 0.4 did not read that file, and ran in its own volume."""
    mount(root, data=NAMED, **{BITNAMI: NAMED})
    put_zookeeper_data(root, BITNAMI, "unmounted")
    (root / "data/meta").touch()
    (conf := root / "opt/bitnami/zookeeper/conf").mkdir(parents=True)
    (conf / "zoo.cfg").write_text(f"dataDir={root}/{BITNAMI}\nclientPort=2181\n")
    with pytest.raises(ContainerError, match=f"data in {root}/data, but the server would import ZooKeeper's files"):
        configured()
    (conf / "zoo.cfg").write_text(f"dataDir={root}/data\nclientPort=2181\n")
    assert configured().data_dir == str(root / "data")
