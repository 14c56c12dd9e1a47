"""A server that only its own file lists."""

import pytest

from tests.cli.running import connected
from tests.proxy.harness import SECRET, A, B, cluster, set_members
from tests.support.cluster_processes import CellProcesses
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.command import main
from znoded.config import parse
from znoded.proxy import newcomer
from znoded.proxy.link import Route
from znoded.proxy.newcomer import STRANDED_S, WAIT_S, RejoinMonitor, UnlistedMonitor, may_follow

NEW = "c:1"
NUMBER = ord("c")


def asks(net, monkeypatch, secret=b"", is_waiting=True, has_leader=lambda: False):
    """Whether the new server finds that it is to serve as a proxy."""
    monkeypatch.setattr(newcomer, "route_of", lambda *_: Route(net._connect, secret))
    members = {str(ord(each[0])): {"peer": each, "client": f"{each}0"} for each in (A, B, NEW)}
    found = []
    config = parse({"member": NUMBER, "cluster": {"members": members}})
    UnlistedMonitor(config, net.clock, lambda: is_waiting, has_leader, lambda: found.append(True)).start()
    net.wait(WAIT_S + 2)
    return found == [True]


def test_only_an_authenticated_waiting_server_that_is_not_listed_becomes_a_proxy(net, monkeypatch):
    server = cluster(net, A, B)
    assert asks(net, monkeypatch)
    assert not asks(net, monkeypatch, secret=b"another")
    assert not asks(net, monkeypatch, is_waiting=False)
    set_members(net, server, A, B, NEW)
    assert not asks(net, monkeypatch)


def test_a_server_that_has_seen_a_leader_is_never_checked_again(net, monkeypatch):
    cluster(net, A, B)
    answers = [True, False]
    assert not asks(net, monkeypatch, has_leader=answers.pop)
    assert not answers


def test_it_waits_where_no_member_has_a_leader(net, monkeypatch):
    cluster(net, A, B).member.backend.has_leader = False
    assert not asks(net, monkeypatch)


@pytest.mark.parametrize("end", ["was added", "no member with a leader"])
def test_it_is_a_member_again_when_it_is_added_or_the_cluster_is_gone(net, end):
    server, ends = cluster(net, A, B), []
    proxy = net.proxy(A, B).member
    RejoinMonitor(NUMBER, net.clock, proxy.tree, proxy.backend, ends.append).start()
    net.wait(STRANDED_S + 1)
    assert not ends
    if end == "was added":
        set_members(net, server, A, B, NEW)
    else:
        server.member.backend.has_leader = False
        net.wait(STRANDED_S + 3)
    assert end in ends[0]


@pytest.mark.tier("servers")
@pytest.mark.parametrize("workers", [0, 1])
def test_it_serves_without_a_vote_and_joins_with_its_sessions(tmp_path, workers):
    port, peer = free_port(), f"127.0.0.1:{free_port()}"
    with CellProcesses(tmp_path, lambda _number: "", size=1) as cell:
        toml = f"member = 2\n[client]\nworkers = {workers}\n"
        for number, each in enumerate([(cell.peer_addresses[0], cell[0].address), (peer, f"127.0.0.1:{port}")], 1):
            toml += f'[cluster.members.{number}]\npeer = "{each[0]}"\nclient = "{each[1]}"\n'
        with ServerProcess(tmp_path, toml, port) as new, connected(new.address) as client:
            client.create("/mine", ephemeral=True)
            assert new.mode() == "observer"
            admin = "--admin", f"http://127.0.0.1:{cell[0].admin_port}", "--data-dir", str(cell[0].data_dir)
            assert main(["members", "add", f"server.2={peer}:{free_port()};{new.address}", *admin]) == 0
            wait_until(lambda: new.mode() == "follower" and new.serves())
            assert client.retry(client.exists, "/mine").ephemeralOwner == client.client_id[0]
    assert "Traceback" not in new.log_path.read_text()


@pytest.mark.parametrize(
    ("hosts", "keys", "is_taken"),
    [
        (("127.0.0.1", "127.0.0.2"), {}, True),
        (("zk1", "zk1"), {}, True),
        (("zk1", "zk2"), {}, False),
        (("zk1", "zk2"), SECRET, True),
        (("127.0.0.1", "127.0.0.2"), {"auth.require": ["digest"]}, False),
    ],
)
def test_it_does_not_ask_members_that_would_refuse_it_as_a_proxy(hosts, keys, is_taken):
    members = {str(number): {"peer": f"{host}:{2887 + number}"} for number, host in enumerate(hosts, 1)}
    assert may_follow(parse({"cluster": {"members": members}}, keys)) == is_taken
