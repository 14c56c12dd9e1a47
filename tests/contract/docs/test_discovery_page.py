"""The examples of docs/develop/service-discovery.md."""

import re

import pytest
from kazoo.protocol.states import KeeperState

from tests.support.server_process import ROOT
from tests.support.waiting import wait_until
from znoded.testing import Server

PAGE = (ROOT / "docs" / "develop/service-discovery.md").read_text()


@pytest.fixture
def server():
    with Server() as server:
        yield server


@pytest.fixture
def names(server):
    """Run the examples until the instance is found, and give their variables."""
    names = {}
    try:
        for block in re.findall(r"^```python\n(.*?)^```$", PAGE, re.M | re.S):
            exec(block.replace("127.0.0.1:2181", server.hosts), names)
        wait_until(lambda: names["addresses"] == ["10.0.0.7:8000"])
        yield names
    finally:
        for name in {"server", "client"} & set(names):
            names[name].stop()
            names[name].close()


def test_an_instance_is_found_returns_after_an_expiry_and_leaves(server, names):
    instance, client, addresses = names["server"], names["client"], names["addresses"]
    path = names["entry"].create_path
    old = wait_until(lambda: client.retry(client.exists, path))
    server.expire_session(instance)
    wait_until(lambda: (stat := client.retry(client.exists, path)) and stat.czxid > old.czxid)
    wait_until(lambda: addresses == ["10.0.0.7:8000"])
    instance.stop()
    wait_until(lambda: not addresses)


def test_an_instance_stays_registered_when_the_session_that_it_gave_up_expires(server, names):
    instance, client, path = names["server"], names["client"], names["entry"].create_path

    def owner():
        return (stat := client.retry(client.exists, path)) and stat.ephemeralOwner

    old = owner()
    # Kazoo forgets its session without closing it, so the server keeps the znode, as after a long outage.
    instance._session_callback(KeeperState.EXPIRED_SESSION)
    server.disconnect_clients()
    wait_until(lambda: owner() not in (None, old))
    server.expire_session(old)
    assert owner() == instance.client_id[0]
    wait_until(lambda: names["addresses"] == ["10.0.0.7:8000"])
