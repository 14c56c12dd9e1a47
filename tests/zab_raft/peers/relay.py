"""Two real `Peers` behind a relay in memory, which can be slow or lose all of a connection and never closes one."""

from __future__ import annotations

from collections import deque

from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport

from tests.zab_raft.peers.loop import CELL, Handler, incarnation_of
from znoded.zab_raft.core.messages import Heartbeat, HeartbeatResponse
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.peers import Peers
from znoded.zab_raft.peers.wire import FrameKind

STEP_S = 0.1


class Way(StringTransport):
    """One direction of a connection."""

    def __init__(self, relay, sender, receiver):
        super().__init__()
        self.relay, self.sender, self.receiver = relay, sender, receiver
        self.is_dead = False
        self.pieces = deque()

    def write(self, data):
        self.pieces.append((self.relay.clock.seconds() + self.relay.delay_s, data))

    def abortConnection(self):
        self.pieces.clear()
        self.write(None)
        self.relay.clock.callLater(0, self.relay.lose, self.sender)

    def carry(self):
        budget_bytes = self.relay.step_bytes
        while self.pieces and budget_bytes and not self.is_dead and self.pieces[0][0] <= self.relay.clock.seconds():
            due_s, data = self.pieces.popleft()
            if data is None:
                self.relay.lose(self.receiver)
            elif not self.receiver.closing:
                if data[budget_bytes:]:
                    self.pieces.appendleft((due_s, data[budget_bytes:]))
                self.receiver.dataReceived(data[:budget_bytes])
                budget_bytes -= len(data[:budget_bytes])


class Relay:
    """Member 1 sends heartbeats, and member 2 answers them."""

    def __init__(self, path, delay_s=0.0):
        self.clock, self.delay_s, self.step_bytes = Clock(), delay_s, 1 << 20
        self.ways, self.lost, self.peers, self.handlers = [], set(), {}, {1: Handler(), 2: Handler()}
        for number, handler in self.handlers.items():
            (directory := path / str(number)).mkdir()
            identity = Identity(CELL, number, number, incarnation_of(number))
            self.peers[number] = Peers(
                self.clock,
                "",
                "",
                identity=identity,
                directory=str(directory),
                handler=handler,
                secret=b"",
                random=lambda: 0.5,
                connect=self.connect,
            )
        self.beats, self.forwards = 0, []
        for peers in self.peers.values():
            peers.set_members({1: (1, "relay:1"), 2: (2, "relay:2")}, 2)

    def connect(self, address, factory):
        near, far = factory.buildProtocol(None), self.peers[int(address[-1])].acceptor.buildProtocol(None)
        for sender, receiver in (far, near), (near, far):
            self.ways.append(Way(self, sender, receiver))
            sender.makeConnection(self.ways[-1])
        return succeed(near)

    def lose(self, end):
        if end not in self.lost:
            self.lost.add(end)
            end.connectionLost()

    def run(self, seconds):
        for _ in range(round(seconds / STEP_S)):
            self.peers[1].send(2, FrameKind.RAFT, Heartbeat(1, 2, 1, 0, 0))
            self.clock.advance(STEP_S)
            for way in self.ways:
                way.carry()
            for _, kind, record in self.handlers[2].frames:
                if kind is FrameKind.RAFT:
                    self.beats += 1
                    self.peers[2].send(1, kind, HeartbeatResponse(2, 1, 1, 0))
                else:
                    self.forwards.append(record)
            self.handlers[2].frames.clear()

    @property
    def dials(self):
        return self.handlers[1].events.count(("opened", 2))
