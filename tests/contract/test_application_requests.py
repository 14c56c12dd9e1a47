"""The requests by which Kafka and YARN fence an old leader. `make consumers` runs the systems themselves."""

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import BadVersionError, NoAuthError, NodeExistsError, RuntimeInconsistency
from kazoo.security import make_acl, make_digest_acl

RETRY = {"max_tries": -1, "delay": 0.02, "max_delay": 0.2}


@pytest.fixture
def connect(znoded_cluster):
    clients = []

    def connect_one(**options):
        clients.append(client := KazooClient(znoded_cluster.hosts, connection_retry=RETRY, **options))
        client.start(timeout=60)
        return client

    yield connect_one
    for client in clients:
        client.stop()
        client.close()


def multi(client, *operations):
    transaction = client.transaction()
    for name, *arguments in operations:
        getattr(transaction, name)(*arguments)
    return transaction.commit()


def failures(results):
    return [type(each) for each in results if isinstance(each, Exception)]


def register_broker(client):
    """Returns the broker's epoch."""
    path, stat = multi(client, ("create", "/broker", b"", None, True), ("set_data", "/broker", b"1", 0))
    assert (path, stat.ephemeralOwner, stat.mzxid) == ("/broker", client.client_id[0], stat.czxid)
    return stat.czxid


def elect_controller(client, version):
    return multi(client, ("create", "/controller", b"", None, True), ("set_data", "/epoch", b"", version))


def write_as_controller(client, version):
    return failures(multi(client, ("check", "/epoch", version), ("set_data", "/topic", b"%d" % version)))


def become_resource_manager(connect, port):
    """Its login is HOST:PORT:PASSWORD, and only it may create and delete below the store's root."""
    client = connect(auth_data=[("digest", f"rm:{port}:secret")])
    others = make_acl("world", "anyone", read=True, write=True, admin=True)
    client.set_acls("/store", [others, make_digest_acl("rm", f"{port}:secret", create=True, delete=True)])
    return client


def store_application(client, name):
    fence = "/store/RM_ZK_FENCING_LOCK"
    return failures(multi(client, ("create", fence), ("create", f"/store/apps/{name}"), ("delete", fence)))


@pytest.mark.tier("test", page="migrate/kafka-hbase-hadoop.md")
def test_a_replaced_controller_and_resource_manager_are_fenced_across_a_failover(znoded_cluster, connect):
    broker = connect()
    for path in ("/epoch", "/topic", "/store/apps"):
        broker.ensure_path(path)
    epoch = register_broker(broker)
    assert elect_controller(broker, 0)[1].version == 1
    assert write_as_controller(broker, 1) == []
    assert failures(elect_controller(connect(), 1)) == [NodeExistsError, RuntimeInconsistency]
    assert store_application(become_resource_manager(connect, 1), "first") == []
    broker.stop()

    znoded_cluster.kill_leader()

    broker = connect()
    assert register_broker(broker) > epoch
    assert elect_controller(broker, 1)[1].version == 2
    assert write_as_controller(connect(), 1) == [BadVersionError, RuntimeInconsistency]
    assert broker.get("/topic")[0] == b"1"
    old = connect(auth_data=[("digest", "rm:1:secret")])
    assert store_application(old, "second") == []
    assert store_application(become_resource_manager(connect, 2), "third") == []
    assert store_application(old, "fenced") == [NoAuthError, RuntimeInconsistency, RuntimeInconsistency]
    assert sorted(broker.get_children("/store/apps")) == ["first", "second", "third"]
