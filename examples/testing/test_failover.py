"""An application's test: its lock survives the crash of the cluster's leader. Run it with `pytest examples/testing`."""

from kazoo.client import KazooClient


def test_the_lock_survives_a_failover(znoded_cluster):
    client = KazooClient(znoded_cluster.hosts, timeout=60)
    client.start(timeout=60)
    lock = client.Lock("/jobs/report", "me")
    lock.acquire()

    znoded_cluster.kill_leader()

    assert client.retry(lock.contenders) == ["me"]
    client.stop()
