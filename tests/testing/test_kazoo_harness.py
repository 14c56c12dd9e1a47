"""A test case that was written for Kazoo's own base class."""

import os
import threading
from unittest import mock

import pytest
from kazoo.client import KazooState

from tests.support.waiting import wait_until
from znoded.testing import KazooTestCase

pytestmark = pytest.mark.tier("servers")


class TestStandIn(KazooTestCase):
    DEFAULT_CLIENT_TIMEOUT = 300

    @classmethod
    def setUpClass(cls):
        cls.enterClassContext(mock.patch.dict(os.environ, ZOOKEEPER_CLUSTER_SIZE="1"))

    def test_what_the_harness_offers(self):
        assert self.hosts.startswith(f"{self.servers}/kazootests")
        self.client.create("/mine", ephemeral=True)
        states = []
        self.client.add_listener(states.append)
        self.lose_connection(threading.Event)
        assert self.client.exists("/mine")
        self.expire_session(threading.Event)
        assert not self.client.exists("/mine")
        wait_until(lambda: len(states) == 4)
        assert states == [KazooState.SUSPENDED, KazooState.CONNECTED, KazooState.LOST, KazooState.CONNECTED]

        self.client.create("/kept")
        server = self.cluster[0]
        server.stop()
        assert not server.running
        server.run()
        other = self._get_client()
        other.start(120)
        assert other.exists("/kept")
        assert self.cluster.get_logs()
        assert b"PRIVATE KEY" in self.cluster.get_ssl_client_configuration()["client_key"]
