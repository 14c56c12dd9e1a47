"""Dialling by name while the resolver fails or hangs, and over a long path. Resolver and network are mocks."""

from __future__ import annotations

import pytest
from twisted.internet.address import IPv4Address
from twisted.internet.error import TimeoutError
from twisted.internet.interfaces import IReactorPluggableNameResolver
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.testing import MemoryReactorClock, StringTransport
from zope.interface import implementer

from znoded.zab_raft.peers.dialler import CONNECT_TIMEOUT_S, MAX_CONNECT_TIMEOUT_S, connector
from znoded.zab_raft.peers.host_names import KNOWN_TIMEOUT_S, MAX_LOOKUPS, UNKNOWN_TIMEOUT_S

FIRST, SECOND = "127.0.0.1", "127.0.0.2"
HANGS = None


@implementer(IReactorPluggableNameResolver)
class Net(MemoryReactorClock):
    """A reactor, and its resolver, which answers with `hosts`."""

    def __init__(self):
        super().__init__()
        self.nameResolver = self
        self.hosts, self.hung = [FIRST], []
        self.connect = connector(self, None)

    def installNameResolver(self, resolver):
        self.nameResolver = resolver

    def resolveHostName(self, receiver, name, portNumber=0):
        if self.hosts is HANGS:
            self.hung.append(receiver)
        else:
            self.answer(receiver, self.hosts)

    def answer(self, receiver, hosts):
        for host in hosts:
            receiver.addressResolved(IPv4Address("TCP", host, 2888))
        receiver.resolutionComplete()

    def dial(self, address, wait_s=0.0, round_trip_s=0.0):
        """The host that it connects to; None if the attempt fails."""
        results = []
        self.connect(address, Factory.forProtocol(Protocol)).addCallbacks(
            results.append, lambda _: results.append(None)
        )
        self.advance(wait_s)
        host = None
        if self.tcpClients:
            host, _, factory, self.timeout_s, _ = self.tcpClients.pop()
            self.advance(min(round_trip_s, self.timeout_s))
            if round_trip_s < self.timeout_s:
                factory.buildProtocol(None).makeConnection(StringTransport())
            else:
                factory.clientConnectionFailed(None, TimeoutError())
            self.advance(0 if results else 1)
        (result,) = results
        return result and host


@pytest.fixture(params=["zk-1.test:2888", "zk_1:2888"])
def name(request):
    return request.param


def test_the_last_known_address_is_dialled_while_the_name_does_not_resolve(name):
    net = Net()
    for hosts, expected in ([], None), ([FIRST], FIRST), ([], FIRST), ([SECOND], SECOND), ([], SECOND):
        net.hosts = hosts
        assert net.dial(name) == expected


def test_a_resolver_that_hangs_delays_little_and_takes_few_threads(name):
    net = Net()
    assert net.dial(name) == FIRST
    net.hosts = HANGS
    assert {net.dial(name, KNOWN_TIMEOUT_S) for _ in range(100)} == {FIRST}
    assert len(net.hung) == MAX_LOOKUPS
    net.answer(net.hung.pop(), [SECOND])
    assert net.dial(name, KNOWN_TIMEOUT_S) == SECOND


def test_a_first_lookup_that_hangs_is_repeated(name):
    net = Net()
    net.hosts = HANGS
    assert net.dial(name, UNKNOWN_TIMEOUT_S) is None
    net.hosts = [FIRST]
    assert net.dial(name) == FIRST


@pytest.mark.parametrize("address", [f"{FIRST}:2888", "zk-1.test:2888", "zk_1:2888"])
def test_the_connect_timeout_grows_to_a_long_round_trip_and_shrinks_again(address):
    net = Net()
    assert [net.dial(address, round_trip_s=1.5) for _ in range(3)] == [None, FIRST, FIRST]
    assert not any(net.dial(address, round_trip_s=60) for _ in range(5))
    assert net.timeout_s == MAX_CONNECT_TIMEOUT_S
    assert [net.dial(address) for _ in range(2)] == [FIRST, FIRST]
    assert net.timeout_s == CONNECT_TIMEOUT_S
