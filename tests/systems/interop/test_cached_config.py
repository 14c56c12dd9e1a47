"""CachedConfig on real ZooKeeper servers: one without multiRead, and one that hides events of unreadable znodes."""

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from bench.zookeeper import VERSION, ZooKeeper, server_jars
from tests.support.server_process import free_port
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until
from znoded.recipes import CachedConfig

pytestmark = [pytest.mark.tier("interop"), pytest.mark.interop]

ZNODES = 1000


@pytest.mark.parametrize(("version", "has_multi_read"), [("3.5.10", False), (VERSION, True)])
def test_it_follows_transactions_and_keeps_its_connection(parts, tmp_path, request, version, has_multi_read):
    parts.program("mvn", "maven")
    server = ZooKeeper(server_jars(version), tmp_path, free_port())
    request.addfinalizer(server.kill)
    server.start()
    client, states, seen = KazooClient(server.hosts, timeout=30), [], []
    client.start(WAIT_TIMEOUT_S)
    request.addfinalizer(client.close)
    request.addfinalizer(client.stop)
    client.add_listener(states.append)
    with client.transaction() as transaction:
        for name in "", *(f"/{number}" for number in range(ZNODES)):
            transaction.create(f"/app{name}")
    client.set("/app/3", None)

    def write(data):
        with client.transaction() as transaction:
            transaction.set_data("/app/1", data)
            transaction.set_data("/app/999", data)

    with CachedConfig(client, "/app", jitter_s=0, on_change=seen.append, timeout_s=WAIT_TIMEOUT_S) as config:
        before = int(server.metric(b"srvr", "Received:"))
        write(b"first")
        wait_until(lambda: config.value["1"] == b"first")
        assert (int(server.metric(b"srvr", "Received:")) - before < ZNODES) == has_multi_read
        for number in range(50):
            write(b"%d" % number)
        wait_until(lambda: config.value["1"] == b"49")
        client.set_acls("/app/1", [make_acl("world", "anyone", write=True, admin=True)])
        write(b"hidden")
        wait_until(lambda: isinstance(config.error, NoAuthError))
        client.set_acls("/app/1", OPEN_ACL_UNSAFE)
        wait_until(lambda: config.value["1"] == b"hidden")
    assert all(value["1"] == value["999"] and len(value) == ZNODES for value in seen)
    assert states == []
