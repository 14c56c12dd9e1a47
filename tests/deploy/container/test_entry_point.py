"""The entry point starts real servers, and its health checks tell their states apart."""

from __future__ import annotations

import base64
import shutil

import pytest
from kazoo.exceptions import KazooException

from tests.deploy.container.entry_point import STAYING_ROOT, Container
from tests.migrate.zookeeper_files import unpack
from tests.process.twistd import TIMEOUT_S, client
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from znoded.common.volume import KEEP_LOG_FILE

pytestmark = pytest.mark.tier("servers")


def on_loopback(port):
    return {"ZOO_PORT": str(port), "ZOO_CFG_EXTRA": "clientPortAddress=127.0.0.1", "ZOO_ADMINSERVER_ENABLED": "false"}


def output_when_it_passes(container, *command):
    return wait_until(lambda: (done := container.run(*command)).returncode == 0 and done.stdout, min_pause_s=0.3)


def test_it_serves_zookeepers_volumes_and_stops_cleanly(tmp_path):
    data_dir, log_dir, truth = unpack("3.9.5-snappy-fuzzy", tmp_path)
    port = free_port()
    volumes = {"ZOO_DATA_DIR": str(data_dir), "ZOO_DATA_LOG_DIR": str(log_dir)}
    container = Container(tmp_path, on_loopback(port) | volumes)
    path, node = next(
        (path, node) for path, node in truth["nodes"].items() if node["data"] and "world" in str(node["acl"])
    )
    with container.started(STAYING_ROOT) as server:
        with client(port) as zk:
            assert zk.get(path)[0] == base64.b64decode(node["data"])
        assert "Mode: standalone" in output_when_it_passes(container, "healthcheck")
        assert output_when_it_passes(container, "/apache-zookeeper/bin/zkServer.sh", "status") == "Mode: standalone\n"
        assert "zookeeper" in output_when_it_passes(container, "zkCli.sh", "-server", f"127.0.0.1:{port}", "ls", "/")
        server.terminate()
        assert server.wait(TIMEOUT_S) == 0
    stopped = container.run("healthcheck")
    assert (stopped.returncode, stopped.stderr) == (1, f"znoded: no answer from 127.0.0.1:{port}: Connection refused\n")


@pytest.mark.tier("test", page="operate/containers.md")
def test_bitnamis_users_are_the_only_ones_who_reach_a_new_tree(tmp_path):
    logins = {"ZOO_ENABLE_AUTH": "yes", "ZOO_SERVER_USERS": "app", "ZOO_SERVER_PASSWORDS": "secret"}
    container = Container(tmp_path, on_loopback(port := free_port()) | logins)
    with container.started(STAYING_ROOT):
        with client(port, sasl_options={"mechanism": "DIGEST-MD5", "username": "app", "password": "secret"}) as zk:
            zk.create("/kept")
        with client(port) as zk, pytest.raises(KazooException):
            zk.get("/kept")


def test_a_log_that_was_imported_from_is_not_needed_again(tmp_path):
    data_dir, log_dir, _ = unpack("3.9.5-snappy-fuzzy", tmp_path)
    (data_dir / KEEP_LOG_FILE).touch()
    volumes = {"ZOO_DATA_DIR": str(data_dir), "ZOO_DATA_LOG_DIR": str(log_dir)}
    container = Container(tmp_path, on_loopback(port := free_port()) | volumes)
    with container.started(STAYING_ROOT), client(port) as zk:
        zk.create("/kept")
        children = set(zk.get_children("/"))
    shutil.rmtree(log_dir)
    with container.started(STAYING_ROOT), client(port) as zk:
        assert set(zk.get_children("/")) == children > {"kept", "zookeeper"}


def test_a_member_without_a_quorum_is_healthy_and_does_not_serve(tmp_path):
    servers = " ".join(f"server.{number}=127.0.0.1:{free_port()}:3888" for number in (1, 2, 3))
    container = Container(tmp_path, on_loopback(free_port()) | {"ZOO_SERVERS": servers})
    with container.started(STAYING_ROOT):
        wait_until(lambda: any(path.read_text() for path in tmp_path.glob("tmp/*/*.json")), container.log.read_text)
        assert "not currently serving" in output_when_it_passes(container, "healthcheck")
        assert container.run("zkServer.sh", "status").returncode == 1


def test_any_other_program_is_run_as_it_is(tmp_path):
    container = Container(tmp_path, {})
    assert container.run("sh", "-c", 'grep -q tickTime=2000 "$ZOO_CONF_DIR/zoo.cfg" && exit 7').returncode == 7
    missing = container.run("no-such-program")
    assert (missing.returncode, missing.stderr.count("\n")) == (127, 1)
