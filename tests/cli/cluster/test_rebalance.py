"""`znoded rebalance` on three real members, one of them with a worker, and real clients."""

import json
import random
import socket
from contextlib import ExitStack
from urllib.parse import urlsplit

import pytest
from kazoo.client import KazooClient, KazooState

from tests.cli.running import Znoded
from tests.support.waiting import wait_until
from znoded.recipes import FencedLock, Standing
from znoded.testing import Cluster

pytestmark = pytest.mark.tier("servers")


@pytest.fixture(scope="module")
def cluster():
    with Cluster(3, lambda number: {"client": {"workers": int(number == 1)}}) as cluster:
        wait_until(lambda: cluster[0].probe("/readyz") == 200)
        yield cluster


def rebalance(member, *arguments):
    done = Znoded(admin_port=member.admin_port)("rebalance", "--data-dir", member.data_dir, "--json", *arguments)
    return done.status, json.loads(done.out)


def column(report, key):
    return [row[key] for row in report["members"]]


def client_at(stack, member, others, seed=0):
    """It begins at `member`, as after a rolling restart. The seed stands in for Kazoo's shuffle of the others."""
    hosts = [each.address for each in (member, *random.Random(seed).sample(others, len(others)))]
    client = KazooClient(",".join(hosts), timeout=30, randomize_hosts=False)
    client.start(30)
    stack.callback(client.close)
    stack.callback(client.stop)
    return client


def test_connections_are_spread_and_sessions_ephemerals_and_locks_are_kept(cluster):
    with ExitStack() as stack:
        places = [cluster[0]] * 21 + [cluster[1]] * 9
        clients = [
            client_at(stack, member, [each for each in cluster if each is not member], seed)
            for seed, member in enumerate(places)
        ]
        states, standings, ids = [], [], [each.client_id for each in clients]
        for number, client in enumerate(clients):
            client.add_listener(states.append)
            lock = FencedLock(client, f"/locks/{number}", on_standing=lambda _lease, now: standings.append(now))
            stack.callback(lock.close)
            lock.acquire(30)
        held = {number: clients[0].get_children(f"/locks/{number}") for number in range(30)}

        status, report = rebalance(cluster[2], "--dry-run")
        assert (status, column(report, "after"), column(report, "excess")) == (0, [21, 9, 0], [11, 0, 0])
        status, report = rebalance(cluster[2], "--spare-ephemerals")
        assert (status, report["closed"], states) == (1, 0, [])
        assert "--spare-ephemerals" in report["stopped"]
        assert rebalance(cluster[2], "--min-timeout", "31s")[1]["closed"] == 0

        status, report = rebalance(cluster[2], "--rate", 100)
        assert (status, column(report, "after"), report["even"]) == (0, [10, 10, 10], True), report
        wait_until(lambda: all(each.connected for each in clients))
        assert KazooState.LOST not in states
        assert Standing.LOST not in standings
        assert [each.client_id for each in clients] == ids
        assert {number: clients[0].get_children(f"/locks/{number}") for number in range(30)} == held
        assert rebalance(cluster[0])[1]["closed"] == 0
    assert "admin request POST '/rebalance/move?within_ms=20' by the operator token" in cluster[2].log()
    assert "worker 1: closing" in cluster[0].log()
    assert "a second signal" not in cluster[0].log(), "no member is stopping"


@pytest.mark.tier("ci")
def test_clients_that_know_one_member_are_reported(cluster):
    with ExitStack() as stack:
        for _ in range(2):
            client_at(stack, cluster[1], [])
        status, report = rebalance(cluster[0], "--rate", 100)
        assert (status, column(report, "after"), report["closed"]) == (1, [0, 2, 0], 4)
        assert "know only its address" in report["stopped"]
        status, report = rebalance(cluster[0], 1, 3)
        assert (status, column(report, "member")) == (0, [1, 3])
        assert "--time-limit" in rebalance(cluster[0], "--time-limit", "0.000001")[1]["stopped"]


def test_the_excess_of_api_connections_is_closed_once(cluster):
    address = urlsplit(cluster[1].api_url)
    with ExitStack() as stack:
        for _ in range(6):
            stack.enter_context(socket.create_connection((address.hostname, address.port)))
        wait_until(lambda: column(rebalance(cluster[0], "--dry-run")[1], "api_before") == [0, 6, 0])
        status, report = rebalance(cluster[0], "--rate", 100)
        assert (status, report["api_closed"]) == (0, 4)
        wait_until(lambda: column(rebalance(cluster[0], "--dry-run")[1], "api_before") == [0, 2, 0])
        out = Znoded(admin_port=cluster[0].admin_port).ok("rebalance", "--data-dir", cluster[0].data_dir)
        assert "closed 0 connections; the members are even\nclosed 1 connection of the HTTP API" in out


def test_it_needs_an_operator_and_members_that_exist(cluster):
    znoded = Znoded(admin_port=cluster[0].admin_port)
    assert "operator" in znoded.fails("rebalance", "--dry-run")
    assert "there is no member 7" in znoded.fails("rebalance", "--data-dir", cluster[0].data_dir, 1, 7)


@pytest.mark.tier("ci")
def test_a_member_that_is_down_is_left_out_unless_its_port_is_silent(cluster):
    znoded, token = Znoded(admin_port=cluster[0].admin_port), ("--data-dir", cluster[0].data_dir)
    cluster[2].stop()
    cluster.wait_until_it_serves()
    wait_until(lambda: column(rebalance(cluster[0], "--dry-run")[1], "problem")[2] == "member 3 is not connected")
    with ExitStack() as stack:
        for _ in range(4):
            client_at(stack, cluster[0], [cluster[1]])
        with socket.create_server(("127.0.0.1", cluster[2].port)):
            status, report = rebalance(cluster[0])
        assert (status, report["closed"]) == (1, 0)
        assert "the client port of member 3 is silent" in report["stopped"]
        done = znoded("rebalance", *token, "--rate", 100)
        assert (done.status, done.out.splitlines()[:3]) == (0, ["1\t4\t2", "2\t0\t2", "3\t-\t-"]), done
        assert "left out: member 3 is not connected" in done.err
    status, report = rebalance(cluster[0], 1, 3)
    assert (status, report["even"], report["stopped"]) == (1, False, "fewer than two members can take part")
