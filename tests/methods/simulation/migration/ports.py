"""The network side of the ZooKeeper model: the leader's end of the learner protocol, and a minimal client port."""

from __future__ import annotations

import struct
from collections import deque
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from tests.jute.factory import frame, i4, i8, string
from tests.methods.simulation.line import Line
from tests.methods.simulation.migration.store import Store
from tests.methods.simulation.trouble import TICK_MS
from tests.zab_raft.core.history import require
from znoded.jute.errors import ErrorCode
from znoded.jute.frames import FrameSplitter
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.migrate.live.packets import Kind
from znoded.tree.sessions import zookeeper_password

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.migration.ensemble import Ensemble

#: A leader informs before it applies, so it may not know yet what a learner that comes back at once has.
HARMLESS_TRUNC_ODDS = 0.1
#: A snapshot begins up to so many txns before its end.
FUZZY_TXNS = 8
MAX_TIMEOUT_MS = 20 * TICK_MS
NOT_SERVING = b"This ZooKeeper instance is not currently serving requests\n"
_TOUCH = struct.Struct(">qi")


class Learner(Line):
    """The ZooKeeper leader's end of a connection from a znoded member that follows it as an observer.

    It syncs the member by DIFF, TRUNC or SNAP, proposes the requests that the member forwards, and checks the order of
    its packets. The roles in `Line` are reversed here: the member has the server's end.
    """

    def __init__(self, ensemble: Ensemble, machine: Machine, protocol: Any) -> None:
        self.ensemble = ensemble
        self.heard_s = ensemble.world.now_s
        #: It gets each txn that is committed; it has acknowledged NEWLEADER.
        self.is_informed = self.has_acknowledged = False
        self._expected = Kind.OBSERVERINFO
        ensemble.learners.append(self)
        super().__init__(ensemble.world, machine.process, protocol, machine.number, 0, self._deliver, self._gone)

    def _gone(self) -> None:
        if self in self.ensemble.learners:
            self.ensemble.learners.remove(self)

    def delay(self, lasts_s: float, to_cell: bool) -> None:
        if to_cell:
            self.stalled_until_s = self.world.now_s + lasts_s
        else:
            self._last_down_s = max(self._last_down_s, self.world.now_s + lasts_s)

    def tell(self, kind: Kind, zxid: int, data: bytes | None = None) -> None:
        self.send(i4(kind) + i8(zxid) + string(data) + i4(-1))

    def _deliver(self, data: bytes) -> None:
        """The cell writes whole packets."""
        reader = Reader(data)
        while reader.remaining and self in self.ensemble.learners and not self.is_silent:
            self.heard_s = self.world.now_s
            kind, zxid, body = Kind(reader.int()), reader.long(), reader.buffer() or b""
            for _ in range(2 * max(0, reader.int())):
                reader.buffer()
            require(
                self.has_acknowledged or kind is self._expected,
                "learner protocol",
                f"{kind.name}, not {self._expected.name}",
            )
            self._packet(kind, zxid, Reader(body))

    def _packet(self, kind: Kind, zxid: int, body: Reader) -> None:
        ensemble = self.ensemble
        if kind is Kind.OBSERVERINFO:
            self._expected = Kind.ACKEPOCH
            self.tell(Kind.LEADERINFO, ensemble.epoch << 32, i4(0x10000))
        elif kind is Kind.ACKEPOCH:
            self._expected = Kind.ACK
            self._sync(zxid)
        elif kind is Kind.ACK:
            require(zxid == ensemble.epoch << 32, "learner protocol", f"an observer acknowledges {zxid:#x}")
            if not self.has_acknowledged and ensemble.has_quorum:
                self.tell(Kind.UPTODATE, -1)
            self.has_acknowledged = True
        elif kind is Kind.PING:
            for session, _ in _TOUCH.iter_unpack(body.data):
                ensemble.touch(session)
        elif kind is Kind.REVALIDATE:
            session = body.long()
            self.tell(Kind.REVALIDATE, -1, i8(session) + bytes([ensemble.revalidate(session, self)]))
        else:
            require(kind is Kind.REQUEST, "learner protocol", f"an observer sends {kind.name}")
            session, cxid, op = body.long(), body.int(), body.int()
            ensemble.propose(self, session, cxid, op, body.data[body.position :])

    def _sync(self, offered: int) -> None:
        """Without its quorum a leader sends what may never be committed."""
        ensemble, chance = self.ensemble, self.world.chance
        log = ensemble.log if ensemble.has_quorum else [*ensemble.log, *ensemble.proposed]
        zxids = [store.zxid for store in log]
        is_latest = offered == zxids[-1] and offered >> 32 == ensemble.epoch and offered & 0xFFFFFFFF
        if offered in (ensemble.epoch << 32, zxids[-1]) and offered >= zxids[-1] and not is_latest:
            how, first = "DIFF", len(log)
            self.tell(Kind.DIFF, zxids[-1])
        elif offered > zxids[-1] and offered & 0xFFFFFFFF or (is_latest and self.world.odds(HARMLESS_TRUNC_ODDS)):
            how, first = "harmless TRUNC" if is_latest else "TRUNC", len(log)
            self.tell(Kind.TRUNC, zxids[-1] - bool(is_latest))
        elif offered in zxids[-ensemble.diff_txns :]:
            how, first = "DIFF", zxids.index(offered) + chance.choice((0, 1))  # it may repeat one
            self.tell(Kind.DIFF, zxids[-1])
        else:
            how, first = "SNAP" if offered < 0 else "SNAP onto a tree", max(1, len(log) - chance.randrange(FUZZY_TXNS))
            self.tell(Kind.SNAP, zxids[first - 1])
            self.send(self._dump(log[first - 1 :]))
        ensemble.reached[how] += 1
        self.world.note(f"ZooKeeper answers {offered:#x} of member {self.machine_number} with {how}")
        for store in log[max(1, first) :]:
            self.tell(Kind.PROPOSAL, store.zxid, store.txn)
            self.tell(Kind.COMMIT, store.zxid)
        self.tell(Kind.NEWLEADER, ensemble.epoch << 32, b"version=0" if ensemble.has_digests else None)
        self.is_informed = True

    def _dump(self, stores: list[Store]) -> bytes:
        """A fuzzy snapshot: the state moves on while it is written."""
        parts = [i4(len(stores[0].sessions)), *(_TOUCH.pack(*each) for each in stores[0].sessions.items()), i4(0)]
        waiting, place = [b"/"], 0
        while waiting:
            path, place = waiting.pop(), min(place + self.world.odds(0.3), len(stores) - 1)
            if node := stores[place].nodes.get(path):
                parts += [string(b"" if path == b"/" else path), string(node.data), i8(-1), node.stored_stat]
                waiting += stores[place].children(path)
        return b"".join([*parts, string(b"/"), string(b"BenWasHere")])


class Visit(Line):
    """A znoded member's connection to a ZooKeeper client port, for a four-letter word or a session."""

    def __init__(self, ensemble: Ensemble, machine: Machine, protocol: Any, server: int) -> None:
        self._port = ClientPort(ensemble, server)
        self._port.makeConnection(SimpleNamespace(write=self.send, loseConnection=self.give_up))
        gone = self._port.connectionLost
        super().__init__(ensemble.world, machine.process, protocol, machine.number, 0, self._deliver, gone)

    def _deliver(self, data: bytes) -> None:
        port = self._port
        if data.startswith(b"\x16\x03") and not port.session:
            port.close()  # ZooKeeper reads a TLS handshake as a frame that is too long
        elif not data[:4].isalpha() or port.session:
            port.dataReceived(data)
        elif port in port.ensemble.clients:
            mode = port.ensemble.mode_of(port.server)
            self.send(b"Zookeeper version: 3.9.5\nMode: %s\n" % mode.encode() if mode else NOT_SERVING)
            port.close()


class ClientPort:
    """A ZooKeeper server's end of one client connection. It serves one request at a time, and supports no watches."""

    def __init__(self, ensemble: Ensemble, server: int) -> None:
        self.ensemble, self.server, self.session = ensemble, server, 0
        self._splitter = FrameSplitter(1 << 20)
        self._waiting: deque[bytes] = deque()
        self._is_busy = False

    def makeConnection(self, line: Line) -> None:
        self.line = line
        self.ensemble.clients.append(self)

    def connectionLost(self) -> None:
        if self in self.ensemble.clients:
            self.ensemble.clients.remove(self)

    def close(self) -> None:
        self.connectionLost()
        self.line.loseConnection()

    def dataReceived(self, data: bytes) -> None:
        self._waiting += self._splitter.feed(data)
        self._go_on()

    def _go_on(self) -> None:
        while self._waiting and not self._is_busy and self in self.ensemble.clients:
            reader = Reader(self._waiting.popleft())
            if not self.ensemble.serves_clients(self.server):
                self.close()
            elif self.session:
                self._request(reader.int(), reader.int(), reader)
            else:
                self._handshake(reader)

    def _handshake(self, reader: Reader) -> None:
        ensemble = self.ensemble
        _, seen_zxid, timeout_ms, session = reader.int(), reader.long(), reader.int(), reader.long()
        timeout_ms = min(timeout_ms, MAX_TIMEOUT_MS)
        if seen_zxid > ensemble.zxid:
            self.close()
        elif not session:
            self.session, self._is_busy = ensemble.new_session_id(self.server), True
            ensemble.propose(
                self, self.session, 0, Op.CREATE_SESSION, i4(timeout_ms), lambda _: self._accept(timeout_ms)
            )
        else:
            is_valid = reader.buffer() == zookeeper_password(session) and ensemble.revalidate(session, self)
            self.session = session
            self._accept(timeout_ms if is_valid else 0)

    def _accept(self, timeout_ms: int) -> None:
        self._is_busy = False
        self.line.write(frame(i4(0), i4(timeout_ms), i8(self.session), string(zookeeper_password(self.session)), b"\0"))

    def _request(self, xid: int, op: int, reader: Reader) -> None:
        ensemble, record = self.ensemble, reader.data[reader.position :]
        ensemble.touch(self.session)
        if op in (Op.PING, Op.SYNC):
            self._reply(xid, ensemble.zxid, 0, record)
        elif op in (Op.GET_DATA, Op.GET_ACL, Op.GET_CHILDREN):
            self._reply(xid, ensemble.zxid, *ensemble.log[-1].read(op, reader.ustring()))
        else:
            self._is_busy = True
            ensemble.propose(self, self.session, xid, op, record, lambda store: self._written(xid, store))

    def _written(self, xid: int, store: Store) -> None:
        self._is_busy = False
        self._reply(xid, store.zxid, store.error, store.reply)
        if store.error == ErrorCode.SESSION_MOVED or self.session not in store.sessions:
            self.close()
        self.ensemble.world.at(0, "old client port", self._go_on)

    def _reply(self, xid: int, zxid: int, error: int, body: bytes) -> None:
        self.line.write(frame(i4(xid), i8(zxid), i4(error), body))
