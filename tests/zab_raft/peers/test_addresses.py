"""Members find each other at other addresses than the membership has, and under names with underscores."""

from __future__ import annotations

import pytest
from twisted.internet.address import IPv4Address
from twisted.internet.defer import CancelledError

from tests.support.server_process import free_port
from tests.zab_raft.peers.loop import Member
from znoded.zab_raft.peers.identity import NO_CLUSTER
from znoded.zab_raft.peers.own_line import Listing


@pytest.fixture
def start(loop, tmp_path):
    started = []

    def start(number, **options):
        started.append(Member(loop, tmp_path / str(number), number, **options))
        return started[-1]

    yield start
    for member in started:
        member.stop()


def nowhere():
    return f"127.0.0.1:{free_port()}"


@pytest.mark.parametrize("host", ["127.0.0.1", "0.0.0.0"])
def test_moved_members_meet_if_one_file_has_the_new_address(loop, start, host):
    second = start(2)
    first = start(1, configured={2: Listing(second.address, "")})
    first.peers._gate.address = f"{host}:{first.port}"
    for member in (first, second):
        member.peers.set_members({1: (1, nowhere()), 2: (2, nowhere())}, 2)
    loop.run_until(lambda: first.peers.connected(2) and second.peers.connected(1))
    first.peers.set_members({1: (1, first.address), 2: (2, second.address)}, 2)
    assert first.peers.connected(2)


def test_a_stale_file_does_not_hide_the_address_in_the_membership(loop, start):
    port = free_port()
    first = start(1, configured={2: Listing(nowhere(), "")})
    first.peers.set_members({2: (2, f"127.0.0.1:{port}")}, 2)
    loop.run_until(lambda: len(first.peers._links[2]._reported_unreachable) == 2)
    start(2, port=port).peers.set_members({1: (1, nowhere())}, 2)
    loop.run_until(lambda: first.peers.connected(2))


def test_a_name_with_an_underscore_is_resolved_and_each_address_tried(loop, start):
    class Resolver:
        def resolveHostName(self, receiver, name):
            assert name == "shop_zk_2"
            for host in ("127.0.0.2", "127.0.0.1"):
                receiver.addressResolved(IPv4Address("TCP", host, 0))
            receiver.resolutionComplete()

    loop.reactor.installNameResolver(Resolver())
    first, second = start(1), start(2)
    first.peers.set_members({2: (2, f"shop_zk_2:{second.port}")}, 2)
    loop.run_until(lambda: first.peers.connected(2))


@pytest.mark.parametrize(("options", "line"), [({"cell": NO_CLUSTER}, "server.1=zk1:1:2"), ({}, "")])
def test_an_empty_member_learns_its_line_unless_the_cluster_exists(loop, start, options, line):
    unaware = start(3, cell=NO_CLUSTER)
    other = start(4, configured={1: Listing("zk1:1", "server.1=zk1:1:2")}, **options)
    addresses = {2: nowhere(), 3: unaware.address, 4: other.address}
    first = start(1, cell=NO_CLUSTER, configured={number: Listing(each, "") for number, each in addresses.items()})
    assert loop.result_of(first.peers.fetch_own_line()) == line


def test_stopping_ends_the_query(loop, start):
    first = start(1, cell=NO_CLUSTER, configured={2: Listing(nowhere(), "")})
    asking = first.peers.fetch_own_line()
    first.stop()
    with pytest.raises(CancelledError):
        loop.result_of(asking)
