"""What a command does about a server that shows no cluster id."""

from contextlib import nullcontext
from functools import partial

import pytest

from tests.cli.running import Znoded
from znoded.cli.connection.admin_discovery import is_of_joining_host
from znoded.cli.connection.admin_listener import Listener
from znoded.cli.connection.options import connection_of
from znoded.cli.connection.servers import OtherCluster, Server, query_server
from znoded.cli.connection.zk_client import Connection
from znoded.common.addresses import Address
from znoded.common.feature_level import build_id
from znoded.common.word_client import IDENTITY_REQUEST


def test_a_plain_srvr_is_accepted_only_from_zookeeper(scripted):
    def query(build):
        scripted.words[1] = {"srvr": f"Zookeeper version: 3.9.3-{build}, built\nMode: leader\n"}
        return query_server(partial(scripted.dial, ("127.0.0.1", 1)), "127.0.0.1", IDENTITY_REQUEST)

    assert query("c" * 40).is_zookeeper
    with pytest.raises(OSError, match="shows no cluster id"):
        query(build_id("0.5.0"))


@pytest.mark.parametrize("command", ["status", "members", "sessions", "history /", "members remove 1"])
def test_a_listener_without_the_route_for_its_id_gets_no_other_request(memory_server, command):
    memory_server.refuse("/cluster/id", 404)
    message = Znoded(admin_port=memory_server.admin_port).fails(*command.split())
    assert message.splitlines() == [f"{memory_server.admin_url} is not the admin listener of znoded 0.10 or later"]
    assert {path for path, _ in memory_server.requests} == {"/cluster/id"}


def test_a_listener_without_an_id_must_know_the_commands_session(memory_network):
    own, other = memory_network.start(), memory_network.start()
    with Connection(own.address).open() as client:
        for server, outcome in (own, nullcontext()), (other, pytest.raises(OtherCluster)):
            server.rewrite("/cluster/id", lambda answer: answer | {"cluster_id": ""})
            with outcome:
                connection_of({"admin_urls": server.admin_url}).require_same_cluster(client)


def test_a_host_that_has_not_joined_is_believed_only_about_its_own_listener():
    for host, cluster_id, url, has_data_dir, is_its_own in [
        ("zk1", "", "zk1:80", False, True),
        ("zk1", "", "zk1:81", False, False),
        ("zk1", "", "zk2:80", True, False),
        ("zk1", "01", "zk1:80", False, False),
        ("zk1", "", "127.0.0.1:80", False, False),
        ("zk1", "", "127.0.0.1:80", True, True),
        ("::1", "", "127.0.0.1:80", False, True),
    ]:
        hosts = {
            Address("127.0.0.1", 1): Server(),
            Address(host, 2): Server(cluster_id, listeners={"http": Address("", 80)}),
        }
        assert is_of_joining_host(Listener(url, None, (), ""), hosts, has_data_dir) == is_its_own, (host, url)
