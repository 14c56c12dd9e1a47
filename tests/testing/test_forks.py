"""A forked process has the addresses of its parent's servers, and can neither control nor end them."""

import pytest

from tests.testing.programs import run_program

pytestmark = pytest.mark.tier("servers")


FIXTURES = """
import os, sys
import pytest
from tests.testing.clients import connected
from znoded.library_core.forks import ForkError
from znoded.testing import Cluster, Server

def refused(target, *calls):
    for name, *arguments in calls:
        with pytest.raises(ForkError, match=f"belongs to process {os.getppid()}"):
            getattr(target, name)(*arguments)

BOTH = [["start"], ["stop"], ["disconnect_clients"], ["expire_session", 1]]
ONE = [["kill"], ["restart"], ["pause"], ["resume"], ["running"]]

with Server() as server, Cluster(1) as cluster:
    if (child := os.fork()) == 0:
        refused(server, *BOTH, *ONE)
        refused(cluster[0], *ONE)
        refused(cluster, *BOTH, ["leader"], ["followers"], ["kill_leader"], ["heal"], ["partition", cluster[0]])
        assert "inherited" in repr(server) and server.api_hosts and cluster.api_hosts
        with connected(server.hosts) as client:
            client.create("/from-the-child")
        own = Server()
        own.start()
        assert own.port not in (server.port, server.admin_port, server.api_port)
        sys.exit()  # through the ends of both blocks
    assert os.waitpid(child, 0)[1] == 0
    assert server.data_dir.is_dir() and cluster[0].data_dir.is_dir() and cluster.leader()
    with connected(server.hosts) as client:
        assert client.exists("/from-the-child")

    read_end, write_end = os.pipe()
    if os.fork() == 0:  # it lives until the parent has exited
        os.close(write_end)
        os.read(read_end, 1)
        os._exit(0)
    assert server.stop() == 0
assert not server.directory.exists() and not cluster.directory.exists()
print("done")
"""
HARNESS = """
import os, sys
import pytest
from znoded.library_core.forks import ForkError
from znoded.testing import KazooTestCase

os.environ["ZOOKEEPER_CLUSTER_SIZE"] = "1"
case = KazooTestCase()
case.setUp()
servers, session = case.servers, case.client.client_id
if (child := os.fork()) == 0:
    assert case.servers == servers
    for call in (case.lose_connection, case.expire_session, case.cluster.terminate):
        with pytest.raises(ForkError):
            call()
    case.tearDown()
    case.setUp()
    assert case.servers != servers and case.client.exists("/")
    case.tearDown()
    case.tearDownClass()
    sys.exit()
assert os.waitpid(child, 0)[1] == 0
assert case.client.exists("/") and case.client.client_id == session
case.tearDown()
print("done")
"""


def test_a_child_neither_ends_its_parents_servers_nor_holds_up_their_end():
    assert run_program(FIXTURES) == "done\n"


def test_a_child_of_kazoos_harness_leaves_the_tests_cluster_alone_and_gets_its_own():
    assert run_program(HARNESS) == "done\n"
