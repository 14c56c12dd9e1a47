"""The proofs of a cluster for releases that show no id."""

from contextlib import nullcontext
from functools import partial

import pytest

from tests.cli.running import connected
from znoded.cli.connection.admin_listener import Listener
from znoded.cli.connection.old_releases import check_by_probe, is_vouched_for, knows_session
from znoded.cli.connection.options import connection_of
from znoded.cli.connection.servers import OtherCluster, Server
from znoded.cli.connection.zk_client import Connection
from znoded.common.addresses import Address

HOST = Address("127.0.0.1", 1)


def test_a_listener_proves_itself_by_a_session_before_it_gets_a_login(memory_network):
    own, other = memory_network.start(), memory_network.start()

    def knows(server):
        return knows_session(Listener(server.admin_url, "Basic eDp5", (), ""), HOST, partial(connected, own.address))

    assert knows(own)
    with pytest.raises(OtherCluster):
        knows(other)
    for answer in {"sessions": []}, (404, {"error": "no route"}):
        other.rewrite("/sessions", lambda _, answer=answer: answer)
        assert not knows(other)
    assert not any(b"Authorization" in body for _, body in own.requests + other.requests)


def test_a_host_vouches_only_for_its_own_listener():
    for host, cluster_id, url, has_data_dir, is_vouched in [
        ("zk1", "", "zk1:80", False, True),
        ("zk1", "", "zk1:81", False, False),
        ("zk1", "", "zk2:80", True, False),
        ("zk1", "01", "zk1:80", False, False),
        ("zk1", "", "127.0.0.1:80", False, False),
        ("zk1", "", "127.0.0.1:80", True, True),
        ("::1", "", "127.0.0.1:80", False, True),
    ]:
        hosts = {HOST: Server(), Address(host, 2): Server(cluster_id, listeners={"http": Address("", 80)})}
        assert is_vouched_for(Listener(url, None, (), ""), hosts, has_data_dir) == is_vouched, (host, url)


def test_a_plain_answer_to_the_probe_is_a_strangers_from_0_4_on(scripted):
    for minor, answer, is_stranger in (4, "\nMode: leader", True), (3, "\nMode: leader", False), (4, "own", False):
        scripted.words[HOST.port] = {"srvr": answer}
        with pytest.raises(OtherCluster) if is_stranger else nullcontext():
            check_by_probe(HOST, Server(release=(0, minor, 0)), partial(scripted.dial, HOST), "01" * 16)


def test_a_listener_without_an_id_must_know_the_commands_session(memory_network):
    own, other = memory_network.start(), memory_network.start()
    with Connection(own.address).open() as client:
        for server, outcome in (own, nullcontext()), (other, pytest.raises(OtherCluster)):
            server.refuse("/cluster/id", 404)
            with outcome:
                connection_of({"admin_urls": server.admin_url}).require_same_cluster(client)
