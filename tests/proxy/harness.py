"""Real proxies and feeds in one process, on a fake clock, with connections that a test can hold up."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from twisted.internet.address import IPv4Address
from twisted.internet.defer import fail, succeed
from twisted.internet.error import ConnectionRefusedError
from twisted.internet.testing import MemoryReactorClock

from tests.server.harness import Client, HandReplica, Transport, ping
from znoded.access.peer_credentials import proxy_secret
from znoded.config import parse
from znoded.config.proxy_file import load_proxy
from znoded.config.schema import MemberConfig
from znoded.daemon.member import assemble_member
from znoded.daemon.proxy import assemble_proxy
from znoded.proxy.feed.listener import proxy_acceptor
from znoded.proxy.link import Route
from znoded.proxy.upstream import Upstream
from znoded.tree.proposals import new_membership
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Member, Role
from znoded.zab_raft.peers.wire import FrameKind

STEP_S = 0.025
IN_ORDER = partial(Upstream, shuffle=lambda _order: None)
A, B, C, D, TUNNEL = "a:1", "b:1", "c:1", "d:1", "tunnel:1"
MB = 1_000_000
SECRET = {"cluster.secret": "an-example-secret-for-members"}


class Log(HandReplica):
    """Commits by itself, unless a test says that there is no leader."""

    cluster_id = "11" * 16
    has_leader = True

    def confirm_reads(self, then, can_wait=False):
        self._reactor.callLater(0, then, self.has_leader)

    def send_to_leader(self, payload):
        self.bus.deliver(1, FrameKind.TELL, payload)


class Pipe:
    """A connection. What the upstream sends does not arrive while it `is_held`."""

    def __init__(self, proxy_end, upstream_end, host):
        self.is_held = self.is_lost = False
        self.proxy_end, self.upstream_end = proxy_end, upstream_end
        upstream_end.makeConnection(Transport(peerAddress=IPv4Address("TCP", host, 50_000)))
        proxy_end.makeConnection(Transport())

    def pump(self):
        ends = self.proxy_end, self.upstream_end
        has_moved = False
        for source, target in ends, ends[::-1]:
            if (data := source.transport.value()) and not (self.is_held and target is self.proxy_end):
                source.transport.clear()
                has_moved = True
                if not target.transport.disconnecting:
                    target.dataReceived(data)
        if any(end.transport.disconnecting for end in ends):
            self.lose()
        return has_moved

    def lose(self):
        if not self.is_lost:
            self.is_lost = True
            self.proxy_end.connectionLost()
            self.upstream_end.connectionLost()


class Site:
    """A server or a proxy, with the attributes that `Client` needs of a `ServerHarness`."""

    def __init__(self, net, parts, proxy=None):
        self.proxy, self.parts, self.feed = proxy, parts, parts.feed
        self.net, self.clock, self.member = net, net.clock, parts.front_end

    def client(self, timeout_ms=30_000):
        client = Client(self, "127.0.0.1")
        client.shake(timeout_ms=timeout_ms)
        self.net.settle()
        client.timeout_ms = client.established()
        return client

    def ask(self, client, *frames):
        client.send(*frames)
        self.net.settle()
        return client.replies()


class Net:
    """Servers and proxies by address."""

    def __init__(self):
        self.clock = MemoryReactorClock()
        self.listening = {}
        self.pipes = []
        self.logs = []
        self.fatal = []
        #: The address from which proxies connect.
        self.proxy_host = "127.0.0.1"

    def server(self, *addresses, cluster_id=Log.cluster_id, **keys):
        member = assemble_member(parse({"proxy": {"listen": "tcp:2889"}}, keys), self.clock, Log)
        log = member.server.front_end.backend
        log.cluster_id = cluster_id
        member.start()
        log.commit()
        self.logs.append(log)
        self.listening |= dict.fromkeys(addresses, member.server)
        return Site(self, member.server)

    def proxy(self, *upstream, at=None, **keys):
        """It tries the addresses in their order."""
        keys |= {"proxy.upstream": list(upstream), "proxy.listen": "tcp:2889"}
        config, own_keys, _ = load_proxy(None, keys)
        proxy = assemble_proxy(config, self.clock, own_keys, Route(self._connect, proxy_secret(config)), IN_ORDER)
        proxy.front_end.fail = self.fatal.append
        self.listening[at] = proxy.server
        proxy.start()
        self.wait(0.2)
        return Site(self, proxy.server, proxy)

    def _connect(self, address, factory):
        server = self.listening.get(address)
        if server is None:
            return fail(ConnectionRefusedError())
        acceptor = proxy_acceptor(self.clock, lambda: server.front_end.config, server.feed)
        self.pipes.append(Pipe(factory.buildProtocol(None), acceptor.buildProtocol(None), self.proxy_host))
        return succeed(self.pipes[-1].proxy_end)

    def pipe_of(self, site):
        (pipe,) = (each for each in self.pipes if each.proxy_end is site.member.backend._subscription.link)
        return pipe

    def settle(self, commits=True):
        has_moved = True
        while has_moved:
            self.clock.advance(0)
            has_moved = sum(pipe.pump() for pipe in list(self.pipes) if not pipe.is_lost)
            for log in self.logs:
                if commits and log.collected and log.has_leader:
                    log.commit()
                    has_moved = True

    def wait(self, seconds, each_step=lambda: None):
        for _ in range(round(seconds / STEP_S)):
            self.clock.advance(STEP_S)
            each_step()
            self.settle()

    def wait_pinging(self, seconds, *clients):
        self.wait(seconds, partial(_send, clients, ping()))
        for client in clients:
            client.frames()


def _send(clients, frame):
    for client in clients:
        if not client.is_closed:
            client.send(frame)


def set_members(net, server, *addresses):
    """One server answers for all of them."""
    membership = Membership.initial(Member(ord(each[0]), each, "", Role.VOTER) for each in addresses)
    state = server.member.state
    members = {state.config.member: MemberConfig(peer=addresses[0])}
    state.config = replace(state.config, cluster=replace(state.config.cluster, members=members))
    server.member.backend.propose([new_membership(0, membership.encode(), membership.text.encode())])
    net.wait(1.5)


def cluster(net, *addresses):
    server = net.server(*addresses, TUNNEL)
    set_members(net, server, *addresses)
    return server


class Wire(Transport):
    """Delivers `budget_bytes`, and is full as a socket is."""

    budget_bytes = 0

    def write(self, data):
        super().write(data)
        if self.io.tell() > 65_536 and self.producer is not None:
            self.block()

    def take(self):
        data, self.budget_bytes = self.value(), max(0, self.budget_bytes)
        taken, rest = data[: self.budget_bytes], data[self.budget_bytes :]
        if taken:
            self.budget_bytes -= len(taken)
            self.clear()
            self.io.write(rest)
            if not rest and self.producer is not None:
                self.unblock()
        return taken
