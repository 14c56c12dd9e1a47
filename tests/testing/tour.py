"""Every operation of a started cluster, for programs that change the process first."""

import json
from urllib.request import ProxyHandler, build_opener

import pytest
from kazoo.client import KazooState

from tests.support.waiting import wait_until
from tests.testing.clients import connected


def api_get(member, path):
    with build_opener(ProxyHandler({})).open(f"{member.api_url}/v1/get?key={path}", timeout=120) as response:
        return json.load(response)


def tour(cluster):
    with connected(cluster.hosts) as client:
        states = []
        client.add_listener(states.append)
        client.retry(client.ensure_path, "/kept")
        cluster.disconnect_clients()
        wait_until(lambda: KazooState.SUSPENDED in states)
        cluster.expire_session(client)
        assert KazooState.LOST in states

    follower = cluster.followers()[0]
    for _ in range(30):
        follower.pause()
        follower.resume()
    follower.pause()
    assert follower.running
    assert follower.stop() == 0
    follower.start()

    isolated = cluster.leader()
    cluster.partition(isolated)
    assert cluster.leader() is not isolated
    cluster.heal()
    for member in cluster:
        assert wait_until(lambda: api_get(member, "/kept"), ignoring=OSError)  # noqa: B023
        assert "Traceback" not in member.log(), member.log()

    killed = cluster.kill_leader()
    assert not killed.running
    with pytest.raises(RuntimeError, match="is not running"):
        killed.pause()
