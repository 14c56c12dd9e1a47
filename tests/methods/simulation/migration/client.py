"""The simulated client of a migration, which connects to both ZooKeeper and the znoded cluster.

Its checks use only the replies that it gets, not the simulator's reference history.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from tests.methods.simulation import calls
from tests.methods.simulation.calls import Call, WatchKind
from tests.methods.simulation.client import HANDSHAKE_TIMEOUT_S, REGISTERS, Client
from tests.methods.simulation.line import Line
from tests.methods.simulation.migration.ensemble import NUMBERS
from tests.methods.simulation.migration.ports import ClientPort
from tests.support.codec import Session, connect_request
from tests.zab_raft.core.history import require
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import CreateFlags, Op
from znoded.tree.znode import mzxid_of

if TYPE_CHECKING:
    from tests.methods.simulation.migration.simulation import MigrationSimulation

LOCK, JOURNAL = b"/lock", b"/journal"
_MIX = {"set": 8, "get": 8, "watch": 4, "create": 3, "delete": 1, "multi": 3, "journal": 4, "lock": 6, "close": 0.3}


class DataWatches:
    """Checks that a data watch fires before the client reads the change. It replaces `WatchBook` in migrations.

    It keeps the mzxid that each watched znode had. Watches are dropped on a connection to ZooKeeper, as the model has
    none.
    """

    def __init__(self, client: MovingClient) -> None:
        self._client = client
        self.armed: dict[bytes, int] = {}

    def forget(self) -> None:
        self.armed.clear()

    def connected(self, last_zxid: int) -> Call | None:
        if self._client.is_at_zookeeper:
            self.forget()
        paths = {kind: list(self.armed) if kind is WatchKind.DATA else [] for kind in WatchKind}
        return calls.set_watches(last_zxid, paths) if self.armed else None

    def notified(self, _zxid: int, _event_type: int, path: bytes, _last_reply: int) -> None:
        self._client.simulation.reached["notification"] += 1
        self.armed.pop(path, None)

    def replied(self, _zxid: int) -> None: ...

    def read(self, call: Call) -> None:
        mzxid = 0 if call.error else mzxid_of(call.body)
        was_notified = self.armed.get(call.path, mzxid) == mzxid or self._client.simulation.has_lost_writes
        require(was_notified, "watch delivery", f"{call}: it sees a change before its watch has fired")
        if call.watch and mzxid and not self._client.is_at_zookeeper:
            self.armed[call.path] = mzxid


class MovingClient(Client):
    """A client that takes its session back and forth between ZooKeeper and the znoded cluster.

    Each new connection picks a side at random, with odds that the simulation sets. The client reads and writes shared
    znodes, appends to a journal, and competes for a lock.
    """

    simulation: MigrationSimulation

    def __init__(self, simulation: MigrationSimulation, number: int) -> None:
        super().__init__(simulation, number, is_serializable=False, is_admin=False)
        self.timeout_ms = self.world.chance.choice((2000, 4000, 8000))
        self.is_at_zookeeper = False
        #: The zxid at which its session got the lock; 0 as soon as it asks to give it up.
        self.token = 0
        self._book = DataWatches(self)
        self._call_began_s: dict[Call, float] = {}

    def _connect(self) -> None:
        if self.line is not None:
            return
        ensemble = self.simulation.ensemble
        self.is_at_zookeeper = self.world.odds(self.simulation.odds_of_an_old_server)
        if not self.is_at_zookeeper:
            super()._connect()
            return
        port = ClientPort(ensemble, self.world.chance.choice(ensemble.open_ports or NUMBERS))
        self.line = line = Line(self.world, ensemble.process, port, 0, 0, self._frame, self._lost)
        line.send(connect_request(self.timeout_ms, Session(self.session_id, self._password, self._last_zxid)))
        self.world.at(HANDSHAKE_TIMEOUT_S, "handshake", partial(self._look_at_handshake, line))

    def _end_session(self) -> None:
        self.token = 0
        super()._end_session()

    def abandon_session(self) -> None:
        """The client is restarted, and its old session is left to expire."""
        if self.session_id:
            self.simulation.abandoned(self)
            self._end_session()

    def _drawn(self) -> Call:
        chance, value = self.world.chance, self._value()
        register, kind = chance.choice(REGISTERS), chance.choices(list(_MIX), list(_MIX.values()))[0]
        version = chance.choice((-1, self._versions.get(register, 0)))
        if kind == "get":
            self._ask(calls.sync())
            return calls.read(Op.GET_DATA, register, False)
        if kind == "lock" and self.token:
            self.token = 0
            return calls.delete(LOCK)
        if kind == "close":
            self.token = 0
        return {
            "set": calls.set_data(register, value, version),
            "watch": calls.read(Op.GET_DATA, register, True),
            "create": calls.create(register, value),
            "delete": calls.delete(register, version),
            "multi": calls.all_or_none(*[calls.set_data(each, value) for each in REGISTERS]),
            "journal": calls.create(JOURNAL + b"/" + value, b""),
            "lock": calls.create(LOCK, value, CreateFlags.EPHEMERAL),
            "close": calls.close_session(),
        }[kind]

    def _ask(self, call: Call) -> None:
        """Send a request. Only a read after a sync must be linearizable, counted from when the sync was sent."""
        sync = self._pending[-1] if self._pending and self._pending[-1].op == Op.SYNC else None
        super()._ask(call)
        self._call_began_s[call] = self.world.now_s
        if call.op == Op.GET_DATA and sync is not None:
            call.began = sync.began
        elif call.op == Op.GET_DATA:
            self.simulation.calls.pop()

    def _answered(self, call: Call) -> None:
        sent_s = self._call_began_s.pop(call)
        if call.error in (ErrorCode.SESSION_EXPIRED, ErrorCode.SESSION_MOVED):
            call.error = ErrorCode.SYSTEM_ERROR  # nothing was done
            self.leave()
        elif call.op == Op.SYNC and call.error:
            self.leave()  # the read behind it promises nothing
        elif call.op == Op.CLOSE_SESSION and not call.error:
            self._end_session()
        elif call.is_done:
            if call.op == Op.GET_DATA:
                self._book.read(call)
                self._versions[call.path] = 0 if call.error else int.from_bytes(call.body[-36:-32])
            self.simulation.answered(self, call, sent_s)
            if call.op == Op.CREATE and call.path == LOCK and not call.error and not self.wants_to_close:
                self.token = call.zxid
