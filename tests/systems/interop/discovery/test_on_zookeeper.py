"""Registration and discovery on real ZooKeeper servers: one without containers, and the newest."""

import pytest
from kazoo.client import KazooClient

from bench.zookeeper import VERSION, ZooKeeper, server_jars
from tests.support.server_process import free_port
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until
from znoded.recipes import Discovery, Registration

pytestmark = pytest.mark.tier("interop")


PATH = "/services/billing"


@pytest.mark.parametrize(("version", "has_containers"), [("3.4.14", False), (VERSION, True)])
def test_an_instance_changes_drains_and_leaves(parts, tmp_path, request, monkeypatch, version, has_containers):
    parts.program("mvn", "maven")
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", "-Dznode.container.checkIntervalMs=100")
    server = ZooKeeper(server_jars(version), tmp_path, free_port())
    request.addfinalizer(server.kill)
    server.start()
    client = KazooClient(server.hosts, timeout=30)
    client.start(WAIT_TIMEOUT_S)
    request.addfinalizer(client.close)
    request.addfinalizer(client.stop)
    with Discovery(client, PATH) as found:
        with Registration(server.hosts, PATH, "h", 1, metadata={}) as first:
            with Registration(server.hosts, PATH, "h", 1, metadata={}) as second:
                second.update(payload="new")
                wait_until(lambda: found.instances == (second.instance,) and first.is_registered)
            wait_until(lambda: found.instances == (first.instance,))
            first.drain()
            wait_until(lambda: found.instances == ())
            assert client.get_children(PATH) == ["h:1"]
        wait_until(lambda: client.get_children("/services") == ([] if has_containers else ["billing"]))
        with Registration(client, PATH, "h", 2) as later:
            wait_until(lambda: found.instances == (later.instance,))
