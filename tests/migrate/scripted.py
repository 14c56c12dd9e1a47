"""A member in memory that follows a ZooKeeper leader whose packets the test writes by hand."""

from __future__ import annotations

import struct
from dataclasses import replace

from twisted.internet.defer import Deferred, fail, maybeDeferred, succeed
from twisted.internet.error import ConnectionRefusedError
from twisted.internet.testing import MemoryReactorClock

from tests.migrate import zookeeper_files as files
from tests.server.harness import HandReplica, ServerHarness, Transport
from tests.tree.following import CHECK, EPOCH, FIRST, OLD, multi
from znoded.common.feature_level import Level
from znoded.config import parse
from znoded.config.old_ensemble import OldEnsemble, OldServer
from znoded.config.schema import MigrateConfig
from znoded.daemon.member import assemble_member
from znoded.jute.ops import Op
from znoded.jute.primitives import encode_buffer, encode_int
from znoded.jute.txns import decode_txn
from znoded.migrate.files.snapshot import write_snapshot
from znoded.migrate.files.state import ZooKeeperState
from znoded.migrate.live.control import Control
from znoded.migrate.live.conversation import Conversation
from znoded.migrate.live.follower import TICK_MS, Follower
from znoded.migrate.live.packets import Kind, PacketReader, encode_packet

LEADER, CLIENT_PORT = "old2:2888", "old1:2181"
ENSEMBLE = OldEnsemble((OldServer(11, "old1:2888", False, (CLIENT_PORT,)), OldServer(12, LEADER)), tick_ms=2_000)
_HEADER_BYTES, _TRAILER_BYTES = 16, 13 + 33


def snapshot_of(state):
    """As it follows a SNAP."""
    whole = b"".join(write_snapshot(0, state.sessions, state.acls, sorted(state.nodes.items())))
    return whole[_HEADER_BYTES:-_TRAILER_BYTES] + encode_buffer(b"BenWasHere")


class _Replica(HandReplica):
    def require_level(self, level):
        assert level == Level.ONE_ENGINE <= self.required_level


class Migrating(ServerHarness):
    """`state` is ZooKeeper's, and `open` are the addresses that take connections."""

    def __init__(self, ensemble=ENSEMBLE):
        self.clock = MemoryReactorClock()
        assembled = assemble_member(replace(parse({}), migrate=MigrateConfig("zoo.cfg")), self.clock, _Replica)
        self.parts, self.member = assembled.server, assembled.server.front_end
        self.replica, self.tree = self.member.backend, self.member.tree
        assembled.start()
        self.replica.commit()
        self.state, self.epoch = ZooKeeperState.new(), EPOCH
        self.state.zxid = FIRST
        self.open, self.link, self.pings = {LEADER}, None, True
        self.ports, self.snapshots_fetched = {}, 0
        parts = self.member.state, self.member.availability, self.member.backend
        self.follower = Follower(
            *parts,
            listener=self.parts.migration,
            reactor=self.clock,
            ensemble=ensemble,
            connect=self._connect,
            offload=maybeDeferred,
        )
        self.control = Control(
            *parts,
            notes=self.parts.migration.notes,
            reactor=self.clock,
            follower=self.follower,
            connect=self._connect,
            offload=maybeDeferred,
        )
        self.control.start()

    def _connect(self, address, protocol):
        if address not in self.open:
            return fail(ConnectionRefusedError())
        if isinstance(protocol, Conversation):
            return self._converse(address, protocol)
        if address == LEADER:
            self.link, self._reader = protocol, PacketReader(self.follower.ensemble.login is not None)
            self.wire = Transport()
        protocol.makeConnection(self.wire if address == LEADER else Transport())
        return succeed(protocol)

    def _converse(self, address, protocol):
        """The leader sends a second link its snapshot by itself. `ports` answer at client addresses."""
        wire = Transport()
        protocol.makeConnection(wire)
        if address == LEADER:
            self.snapshots_fetched += 1
            protocol.dataReceived(
                encode_packet(Kind.LEADERINFO, self.epoch << 32, encode_int(0x10000))
                + encode_packet(Kind.SNAP, self.state.zxid)
                + snapshot_of(self.state)
                + encode_packet(Kind.NEWLEADER, self.epoch << 32)
                + encode_packet(Kind.UPTODATE, -1)
            )
        while address in self.ports and (sent := wire.value()):
            wire.clear()
            protocol.dataReceived(self.ports[address](sent))
        protocol.connectionLost()
        return succeed(protocol)

    @property
    def migration(self):
        return self.tree.migration

    def run(self, ms=TICK_MS):
        for _ in range(ms // TICK_MS):
            self.clock.advance(TICK_MS / 1000)
            if self.pings and self.migration and self.migration.is_up:
                self.say(Kind.PING)
            self.commit_all()

    def commit_all(self):
        while self.replica.collected:
            self.replica.commit()

    def step(self, coroutine, meanwhile=lambda: None):
        """The result of an operator's step."""
        outcome = []
        Deferred.fromCoroutine(coroutine).addBoth(outcome.append)
        while not outcome:
            self.run()
            meanwhile()
        return outcome[0].raiseException() if hasattr(outcome[0], "raiseException") else outcome[0]

    # ---- the leader

    def packets(self):
        """What the cell has sent since the last look."""
        data = self.wire.value()
        self.wire.clear()
        return self._reader.feed(data)

    def say(self, kind, zxid=0, data=None, more=b""):
        self.link.dataReceived(encode_packet(kind, zxid, data) + more)
        self.commit_all()

    def hang_up(self):
        self.link.connectionLost()
        self.run()

    def greet(self):
        """Wait for the next connection; the zxid that it offers."""
        while self.wire.disconnecting:
            self.run()
        assert [packet.kind for packet in self.packets()] == [Kind.OBSERVERINFO]
        self.say(Kind.LEADERINFO, self.epoch << 32, encode_int(0x10000))
        return next((packet.zxid for packet in self.packets()), None)

    def end_sync(self, config=b""):
        self.say(Kind.NEWLEADER, self.epoch << 32, config)
        self.say(Kind.UPTODATE, -1)
        self.packets()
        return self

    def snap(self, config=b""):
        self.greet()
        self.say(Kind.SNAP, self.state.zxid, more=snapshot_of(self.state))
        return self.end_sync(config)

    def elect(self):
        self.hang_up()
        self.epoch += 1

    def commit(self, change, session=OLD, cxid=1):
        """ZooKeeper's next txn, which the cell is not told."""
        txn = files.txn(max(self.state.zxid, self.epoch << 32) + 1, *change, session, cxid)
        self.state.replay(decode_txn(txn))
        return txn + struct.pack(">iq", 2, self.state.digest())

    def inform(self, change, session=OLD, cxid=1):
        txn = self.commit(change, session, cxid)
        self.say(Kind.INFORM, self.state.zxid, txn)

    def requests(self, is_valid=True):
        """Session, cxid, op and record of what was forwarded. Each REVALIDATE is answered."""
        self.commit_all()
        found = []
        for packet in self.packets():
            if packet.kind is Kind.REVALIDATE:
                self.say(Kind.REVALIDATE, -1, packet.data[:8] + bytes([is_valid]))
            elif packet.kind is Kind.REQUEST:
                found.append((*struct.unpack_from(">qii", packet.data), packet.data[16:]))
        return found

    def answer(self, *changes, is_valid=True):
        """Commit what was forwarded: sessions and placeholders, and for the others these changes."""
        changes = list(changes)
        for session, cxid, op, record in self.requests(is_valid):
            own = {Op.CREATE_SESSION: (op, record), Op.CLOSE_SESSION: (op, b""), Op.MULTI: multi(CHECK)}
            self.inform(own.get(op) or changes.pop(0), session, cxid)

    def client(self, timeout_ms=10_000):
        client = self.connect()
        client.shake(timeout_ms=timeout_ms)
        self.answer()
        client.established()
        return client
