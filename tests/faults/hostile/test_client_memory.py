"""The watches and logins of all connections together have a limit, which hits those that hold much."""

import pytest

from tests.jute.factory import i4, request, string
from tests.server.harness import ServerHarness, auth, create, exists
from tests.support.cost import measure
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.watches.table import Watches

MIB = 1 << 20


@pytest.fixture
def server():
    return ServerHarness(**{"limits.client_memory_bytes": MIB, "limits.connections_per_address": 0})


def watch_until_refused(client, path_bytes=5_000):
    for number in range(10_000):
        client.send(exists(1, b"/%0*d" % (path_bytes, number), watch=True))
        if client.replies() != [(1, ErrorCode.NO_NODE)]:
            return number
    raise AssertionError("no watch was refused")


def test_at_the_limit_a_greedy_client_is_refused_and_a_modest_one_is_not(server):
    greedy, modest = server.client(), server.client()
    assert 90 < watch_until_refused(greedy) < 110
    modest.send(auth(b"digest", b"user:password"), exists(1, b"/" + b"m" * 20_000, watch=True))
    assert modest.replies() == [(-4, 0), (1, ErrorCode.NO_NODE)]
    assert (greedy.is_closed, server.member.limiter.hits["client_memory_bytes"]) == (False, 1)
    greedy.drop()
    assert watch_until_refused(modest) > 90


def test_more_connections_do_not_get_more_memory(server):
    modest, memory = server.client(), server.member.limiter.client_memory
    modest.send(exists(1, b"/lock", watch=True))
    clients = []
    for _ in range(30):
        clients.append(server.client())
        watch_until_refused(clients[-1])
        assert memory.used_bytes < 1.3 * MIB
    assert (clients[0].is_closed, modest.is_closed) == (True, False)
    assert clients[0].session_id in server.member.tree.sessions


def test_logins_count_until_their_connection_ends(server):
    clients, memory = [server.client() for _ in range(100)], server.member.limiter.client_memory
    for number, client in enumerate(clients):
        client.send(auth(b"digest", b"%08000d:password" % number))
    assert 30 < sum(each.is_closed for each in clients) < 50
    for client in clients:
        client.drop()
    assert memory.used_bytes == 0


def test_clients_give_back_the_room_that_the_tree_grows_into():
    server = ServerHarness(**{"limits.memory_bytes": 32 * MIB})
    memory, writer = server.member.limiter.client_memory, server.client()
    before = memory.limit_bytes
    assert watch_until_refused(greedy := server.client()) * 10_000 > 4 * MIB
    watch_until_refused(server.client())
    writer.send(create(1, b"/a", bytes(950_000)), create(2, b"/b", bytes(950_000)))
    server.replica.commit()
    server.member.limiter.report()
    assert greedy.is_closed
    assert memory.used_bytes <= memory.limit_bytes < before


def test_watches_that_fire_or_are_removed_count_no_more(server):
    client = server.client()
    client.send(exists(1, b"/a", watch=True), request(2, Op.ADD_WATCH, string(b"/b"), i4(1)), create(3, b"/a"))
    server.replica.commit()
    assert server.member.limiter.client_memory.used_bytes
    client.send(request(4, Op.REMOVE_WATCHES, string(b"/b"), i4(3)))
    assert server.member.limiter.client_memory.used_bytes == 0


@pytest.mark.tier("units")
@pytest.mark.parametrize("path_bytes", [10, 1000])
@pytest.mark.parametrize("kinds", [["data"], ["persistent"], ["recursive"], ["data", "children"]], ids=" ".join)
def test_the_estimate_covers_the_memory_of_watches(kinds, path_bytes):
    watches = Watches()

    def add():
        for number in range(1400):
            for kind in kinds:
                getattr(watches, "add_" + kind)(b"/%0*d" % (path_bytes, number), "watcher")

    assert measure(add).peak_bytes < watches.memory_bytes
