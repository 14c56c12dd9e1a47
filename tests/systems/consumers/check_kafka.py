"""Kafka keeps its records through failovers, moves to KRaft, and serves while its ZooKeeper is replaced."""

import json
import signal

import pytest
from kazoo.exceptions import NoAuthError
from kazoo.security import Permissions

from tests.systems.consumers.failovers import leader_killed
from tests.systems.consumers.kafka_cluster import BROKERS, Kafka, MutualTls, Open, Sasl
from znoded.testing.ports import free_port

pytestmark = pytest.mark.tier("consumers")


KILL_EVERY_S = 5
KRAFT_CONTROLLER = 3000
RETENTION_MS = 123_456_789


@pytest.fixture
def setup(request, tmp_path):
    return getattr(request, "param", Open)(tmp_path)


@pytest.mark.parametrize("setup", [Open, Sasl, MutualTls], indirect=True)
def test_records_and_metadata_outlast_failovers(service, start, setup, tmp_path):
    with Kafka(start, tmp_path, service.hosts, setup) as kafka:
        load, sessions = kafka.start_load(), kafka.sessions()
        check_tools_and_acls(kafka, setup)
        with leader_killed(service, KILL_EVERY_S) as leaders:
            turn = 0
            while len(leaders) < 3:
                turn += 1
                reassign(kafka, tmp_path, f"moved{turn}")
                change_settings(kafka, RETENTION_MS + turn)
        assert kafka.sessions() == sessions

        killed = replace_controller(kafka, service, signal.SIGKILL)
        load.goes_on("the controller was killed")
        kafka.start_broker(killed)
        kafka.sessions()
        kafka.wait_until_in_sync()

        paused = replace_controller(kafka, service, signal.SIGSTOP)
        successor, epoch = kafka.controller(), kafka.read("/controller_epoch")
        kafka.processes[paused].send_signal(signal.SIGCONT)
        renewed = {number for number, session in kafka.sessions().items() if session != sessions[number]}
        kafka.wait_until_in_sync()
        load.goes_on("the old controller was resumed")
        assert renewed == {killed, paused}
        assert (kafka.controller(), kafka.read("/controller_epoch")) == (successor, epoch)
        load.finish()


def replace_controller(kafka, service, signal_number):
    """Only one leader is killed meanwhile, since each new one restarts the timeout of the controller's session."""
    old = kafka.controller()
    kafka.processes[old].send_signal(signal_number)
    service.kill_leader()
    service.start()
    kafka.controller(other_than=old)
    return old


def check_tools_and_acls(kafka, setup):
    """These three tools talk to ZooKeeper themselves."""
    tls = ["--zk-tls-config-file", kafka.write_properties("tls", setup.kafka_settings)] * isinstance(setup, MutualTls)
    shell = [
        "org.apache.zookeeper.ZooKeeperMainWithTlsSupportForKafka",
        *[str(each).replace("--", "-") for each in tls],
    ]
    assert "[1, 2, 3]" in kafka.run(*shell, "-server", kafka.connect, "ls", "/brokers/ids")
    user = "--entity-type", "users", "--entity-name", "app", "--add-config", "SCRAM-SHA-256=[password=secret]"
    kafka.run("kafka.admin.ConfigCommand", "--zookeeper", kafka.connect, *tls, "--alter", *user)
    if type(setup) is Open:
        return
    kafka.run("kafka.admin.ZkSecurityMigrator", "--zookeeper.acl=secure", "--zookeeper.connect", kafka.connect, *tls)
    acl = {(each.id.scheme, each.id.id): each.perms for each in kafka.znodes.get_acls("/brokers/topics/records")[0]}
    assert acl == {setup.owner: Permissions.ALL, ("world", "anyone"): Permissions.READ}
    with pytest.raises(NoAuthError):
        kafka.znodes.set("/controller_epoch", b"0")
    with pytest.raises(NoAuthError):
        kafka.znodes.get("/config/users/app")


def reassign(kafka, directory, topic):
    kafka.topics("--create", "--if-not-exists", "--topic", topic, "--replica-assignment", "1:2")
    plan = directory / "plan.json"
    plan.write_text(json.dumps({"partitions": [{"topic": topic, "partition": 0, "replicas": [3, 2]}]}))
    command = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand", "--reassignment-json-file", plan
    kafka.admin(*command, "--execute", "--throttle", 10**6)
    kafka.wait_until(lambda: f"{topic}-0 is completed" in kafka.admin(*command, "--verify"), "the reassignment")
    assert set(kafka.read(f"/brokers/topics/{topic}/partitions/0/state")["isr"]) == {2, 3}


def change_settings(kafka, retention_ms):
    """Each broker learns of the change by a watch, and describes its own settings."""
    command = "kafka.admin.ConfigCommand", "--entity-type", "brokers"
    setting = f"log.retention.ms={retention_ms}"
    kafka.admin(*command, "--entity-default", "--alter", "--add-config", setting)
    for number in BROKERS:
        describe = *command, "--entity-name", number, "--describe", "--all"
        kafka.wait_until(lambda own=describe: f" {setting} " in kafka.admin(*own), "the setting")


def test_kafka_migrates_to_kraft(service, start, setup, tmp_path):
    address = f"127.0.0.1:{free_port()}"
    quorum = {
        "controller.quorum.voters": f"{KRAFT_CONTROLLER}@{address}",
        "controller.listener.names": "CONTROLLER",
        "inter.broker.listener.name": "PLAINTEXT",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    }
    controller = quorum | {"process.roles": "controller", "node.id": KRAFT_CONTROLLER}
    controller["listeners"] = f"CONTROLLER://{address}"
    migrating, migrated = {"zookeeper.metadata.migration.enable": "true"}, {"zookeeper.connect": None}

    def restart_brokers(settings):
        for number in BROKERS:
            kafka.stop(number)
            kafka.start_broker(number, settings)
            kafka.wait_until_in_sync()

    with Kafka(start, tmp_path, service.hosts, setup) as kafka:
        load = kafka.start_load()
        with leader_killed(service, KILL_EVERY_S):
            properties = kafka.server_properties(KRAFT_CONTROLLER, controller | migrating)
            cluster_id = kafka.read("/cluster/id")["id"]
            kafka.run("kafka.tools.StorageTool", "format", f"--cluster-id={cluster_id}", "--config", properties)
            kafka.start_server(KRAFT_CONTROLLER, controller | migrating)
            restart_brokers(quorum | migrating)
            completed = "Completed migration of metadata from ZooKeeper to KRaft"
            kafka.wait_until(lambda: completed in kafka.log(KRAFT_CONTROLLER), "the metadata to be copied")
            assert kafka.controller() == KRAFT_CONTROLLER
            kafka.topics("--create", "--topic", "written-back", "--replica-assignment", "2:3")
            kafka.wait_until(lambda: kafka.read("/brokers/topics/written-back"), "the controller to write back")
            load.goes_on("the metadata was copied")
        restart_brokers(quorum | migrated | {"process.roles": "broker"})
        kafka.stop(KRAFT_CONTROLLER)
        kafka.start_server(KRAFT_CONTROLLER, controller | migrated)
        load.goes_on("Kafka has left ZooKeeper")
        assert kafka.znodes.retry(kafka.znodes.get_children, "/brokers/ids") == []
        assert "min.insync.replicas=2" in kafka.topics("--describe", "--topic", "records")
        load.finish()


@pytest.mark.parametrize("setup", [Open, Sasl, MutualTls], indirect=True)
def test_zookeeper_is_replaced_under_kafka_and_comes_back(site, start, setup, tmp_path):
    with Kafka(start, tmp_path, site.ensemble.addresses, setup) as kafka:
        site.workload = kafka.start_load()
        before = kafka.sessions(), kafka.controller(), kafka.read("/controller_epoch")
        site.run_everywhere()
        site.check_zookeeper_is_fenced()
        change_settings(kafka, RETENTION_MS)
        site.run_everywhere("--undo")
        site.check_zookeeper_is_back()
        reassign(kafka, tmp_path, "moved")
        assert (kafka.sessions(), kafka.controller(), kafka.read("/controller_epoch")) == before
        site.workload.finish()
