"""A model of a ZooKeeper ensemble: one committed history, with changing leaders.

Section 15 of docs/internals/protocol.md describes the real behaviour. The model can fail as ZooKeeper does:

- A leader dies with proposals in flight, of which the next leader keeps some, and with INFORM packets undelivered.
- A leader loses its quorum and keeps answering for a while.
- The ensemble loses committed writes.
- A new leader has a different pzxid or count of child creates for a znode, as after the replay of a fuzzy snapshot.
"""

from __future__ import annotations

import itertools
from collections import Counter, deque
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionRefusedError, TimeoutError

from tests.jute.factory import i4
from tests.methods.simulation.machine import Machine
from tests.methods.simulation.migration.ports import ClientPort, Learner, Visit
from tests.methods.simulation.migration.store import Store
from tests.methods.simulation.trouble import TICK_MS
from tests.methods.simulation.world import Process, World
from tests.zab_raft.core.history import require
from znoded.config.old_ensemble import OldEnsemble, OldServer
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.migrate.live.packets import Kind
from znoded.migrate.live.requests import PLACEHOLDER

SERVERS = tuple(OldServer(number, f"zk{number}:2888", False, (f"zk{number}:2181",)) for number in (11, 12, 13))
DESCRIBED = OldEnsemble(SERVERS, TICK_MS)
NUMBERS = tuple(server.number for server in SERVERS)
QUORUM = 2
PING_S = TICK_MS / 2000
SILENCE_S = DESCRIBED.sync_ticks * TICK_MS / 1000
CONNECT_TIMEOUT_S = 1.0
OWN_SESSION, OWN_TIMEOUT_MS = 12 << 56, 1000
#: Its children are gone, and new leaders may count fewer of them.
EMPTIED = b"/emptied"


class Ensemble:
    """Three ZooKeeper servers modelled as one object: elections, sessions, and the ordering and commit of writes.

    `expired(session)` is called when the leader decides to expire a session.
    """

    def __init__(self, world: World, reached: Counter[str], expired: Callable[[int], None]) -> None:
        self.world, self.reached, self._expired = world, reached, expired
        self.process = Process(world, "zookeeper", 1.0, 0.0, lambda: None)
        #: Like 3.6 and later, which also list the ephemerals in a closeSession; otherwise like 3.4.
        self.has_digests = world.odds(0.7)
        #: How far back a DIFF reaches, and how long a commit takes at most.
        self.diff_txns = world.chance.choice((1, 10, 500))
        self._commit_s = world.chance.choice((0.002, 0.03))
        self.log = [Store.new()]
        self.proposed: deque[Store] = deque()
        #: All that was ever committed, by zxid, and when each session was closed.
        self.committed: dict[int, Store] = {}
        self.closed_s: dict[int, float] = {}
        self.epoch = 0
        self.leader: OldServer | None = None
        self.has_quorum = False
        #: The servers that run, with the time from which each takes part.
        self.joined_s: dict[int, float] = {}
        #: The servers that have their client ports when they run.
        self.with_client_ports = set(NUMBERS)
        #: The znodes in whose pzxid a new leader may differ.
        self.odd_paths: tuple[bytes, ...] = ()
        #: The members that do not reach it.
        self.cut_off: set[int] = set()
        self.learners: list[Learner] = []
        self.clients: list[ClientPort] = []
        self._owners: dict[int, object] = {}
        self._touched_s: dict[int, float] = {}
        self._forwarded: set[tuple[int, bytes]] = set()
        self._session_ids = itertools.count(1)
        self._reign = 0
        self._last_commit_s = 0.0

    @property
    def zxid(self) -> int:
        return max(self.log[-1].zxid, self.epoch << 32)

    @property
    def open_ports(self) -> list[int]:
        """The servers whose client ports take connections."""
        return sorted(self.with_client_ports & self.joined_s.keys())

    @property
    def joined(self) -> list[OldServer]:
        return [server for server in SERVERS if self.joined_s.get(server.number, inf) <= self.world.now_s]

    def mode_of(self, number: int) -> str:
        """As `srvr` tells it; empty outside a quorum."""
        if self.leader is None or number not in (server.number for server in self.joined):
            return ""
        return "leader" if number == self.leader.number else "follower"

    def serves_clients(self, number: int) -> bool:
        return number in self.with_client_ports and self.has_quorum and bool(self.mode_of(number))

    @property
    def _tip(self) -> Store:
        return self.proposed[-1] if self.proposed else self.log[-1]

    # ---- leaders

    def start(self, export: Store | None = None) -> None:
        if export is not None:
            self.load(export)
        self.joined_s = dict.fromkeys(NUMBERS, self.world.now_s)
        self._elect(self._reign)

    def load(self, export: Store) -> None:
        self.log, self.epoch = [export], export.zxid >> 32
        self.committed[export.zxid] = export
        self.closed_s.clear()

    def stop(self) -> None:
        self.joined_s.clear()
        self.end_leader()

    def start_server(self, number: int) -> None:
        self.world.note(f"server {number} starts")
        self.joined_s[number] = joined_s = self.world.now_s + self.world.chance.uniform(0.05, 0.4)
        self.world.at_time(joined_s, "joins", lambda: self._elect(self._reign))

    def stop_server(self, number: int) -> None:
        if self.joined_s.pop(number, None) is None:
            return
        self.world.note(f"server {number} stops")
        for client in [client for client in self.clients if client.server == number]:
            client.close()
        if self.leader is not None and (self.leader.number == number or len(self.joined) < QUORUM):
            self.end_leader()

    def set_client_ports(self, are_open: bool) -> None:
        """Of all servers at once."""
        self.with_client_ports = set(NUMBERS if are_open else ())
        if not are_open:
            self.send_clients_away()

    def end_leader(self, is_heard: bool = True) -> None:
        """The next leader has some of the proposals."""
        self.world.note("ZooKeeper's leader ends")
        self.leader, self.has_quorum = None, False
        self._reign += 1
        for learner in self.learners:
            if is_heard:
                learner.break_off()
            else:
                learner.is_silent = True
        self.learners = []
        self.send_clients_away()
        for _ in range(self.world.chance.randint(0, len(self.proposed))):
            self._keep(self.proposed.popleft())
        self.proposed.clear()
        self.world.at(self.world.chance.uniform(0.05, 0.5), "election", partial(self._elect, self._reign))

    def lose_quorum(self) -> None:
        """The leader does not know it for a while."""
        if self.has_quorum:
            self.world.note("ZooKeeper's leader loses its quorum")
            self.reached["leader without a quorum"] += 1
            self.has_quorum = False
            reign = self._reign
            self.world.at(
                self.world.chance.uniform(0.2, 1.5), "notices", lambda: reign == self._reign and self.end_leader()
            )

    def lose_writes(self, first_zxid: int) -> None:
        self.end_leader()
        self.world.note(f"ZooKeeper loses its writes from {first_zxid:#x} on")
        self.log = [store for store in self.log if store.zxid < first_zxid]

    def lose_znode(self, path: bytes) -> None:
        """The next leader has skipped a txn, and has all later ones. So it sends a DIFF."""
        self.end_leader()
        self.world.note(f"ZooKeeper loses {path.decode()}")
        self.log[-1] = self.log[-1].changed(path, None)

    def send_clients_away(self) -> None:
        for client in list(self.clients):
            client.close()

    def _elect(self, reign: int) -> None:
        if reign != self._reign or len(self.joined) < QUORUM or self.leader is not None:
            return
        self.epoch += 1
        self.leader, self.has_quorum = self.world.chance.choice(self.joined), True
        self._differ()
        self.world.note(f"{self.leader.peer} leads epoch {self.epoch}")
        self.committed[self.epoch << 32] = self.log[-1]
        self._owners, self._touched_s = {}, dict.fromkeys(self.log[-1].sessions, self.world.now_s)
        self._tick(reign)

    def _differ(self) -> None:
        for path in self.odd_paths:
            if (node := self.log[-1].nodes.get(path)) and node.pzxid > 1 and self.world.odds(0.5):
                self.reached["another pzxid"] += 1
                fewer = path == EMPTIED and node.creates > 0 and self.world.odds(0.5)
                self.reached["fewer creates"] += fewer
                self.log[-1] = self.log[-1].changed(
                    path, node._replace(pzxid=node.pzxid - 1, creates=node.creates - fewer)
                )

    def _tick(self, reign: int) -> None:
        if reign != self._reign:
            return
        now_s = self.world.now_s
        for learner in list(self.learners):
            if now_s - learner.heard_s > SILENCE_S:
                self.learners.remove(learner)
                learner.give_up()
            elif learner.is_informed:
                learner.tell(Kind.PING, self._tip.zxid)
        for session, timeout_ms in self._tip.sessions.items():
            if now_s - self._touched_s[session] > timeout_ms / 1000:
                self._expired(session)
                self.propose(self, session, 0, Op.CLOSE_SESSION, b"")
        self.world.at(PING_S, "ZooKeeper's tick", partial(self._tick, reign))

    # ---- sessions and writes

    def new_session_id(self, server: int) -> int:
        return server << 56 | next(self._session_ids)

    def touch(self, session: int) -> None:
        self._touched_s[session] = self.world.now_s

    def revalidate(self, session: int, owner: object) -> bool:
        self.touch(session)
        self._owners[session] = owner
        return session in self._tip.sessions

    def write(self, op: int, record: bytes) -> Store:
        """For a client of an old server that comes, writes and goes."""
        self.propose(self, OWN_SESSION, 0, Op.CREATE_SESSION, i4(OWN_TIMEOUT_MS))
        self.propose(self, OWN_SESSION, 1, op, record)
        written = self._tip
        self.propose(self, OWN_SESSION, 2, Op.CLOSE_SESSION, b"")
        return written

    def propose(
        self,
        owner: object,
        session: int,
        cxid: int,
        op: int,
        record: bytes,
        then: Callable[[Store], None] | None = None,
    ) -> None:
        """Propose a write, and call `then` after its commit.

        The clients' creates, sets and multis are all distinct, so a repeated one must have been forwarded twice.
        """
        if op in (Op.CREATE, Op.SET_DATA, Op.MULTI) and record != PLACEHOLDER and isinstance(owner, Learner):
            require((session, record) not in self._forwarded, "exactly-once writes", f"{record!r} is forwarded twice")
            self._forwarded.add((session, record))
        if op == Op.CREATE_SESSION:
            self.revalidate(session, owner)
        has_moved = op != Op.CLOSE_SESSION and session in self._tip.sessions
        has_moved = has_moved and self._owners.setdefault(session, owner) is not owner
        self.reached["session moved"] += has_moved
        zxid, time_ms = max(self._tip.zxid, self.epoch << 32) + 1, int(self.process.wall_s() * 1000)
        error = ErrorCode.SESSION_MOVED if has_moved else 0
        self.proposed.append(self._tip.after(zxid, time_ms, session, cxid, op, record, error, self.has_digests))
        self._last_commit_s = max(self._last_commit_s, self.world.now_s + self.world.chance.uniform(0, self._commit_s))
        self.world.at_time(self._last_commit_s, "ZooKeeper commits", partial(self._commit, self._reign, then))

    def _commit(self, reign: int, then: Callable[[Store], None] | None) -> None:
        if reign != self._reign or not self.has_quorum:
            return
        store = self.proposed.popleft()
        self._keep(store)
        for learner in self.learners:
            if learner.is_informed:
                learner.tell(Kind.INFORM, store.zxid, store.txn)
        if then is not None:
            then(store)
        for client in list(self.clients):
            if client.session in self.closed_s and client.session not in self._tip.sessions:
                client.close()

    def _keep(self, store: Store) -> None:
        for session in self.log[-1].sessions.keys() - store.sessions.keys():
            self.closed_s[session] = self.world.now_s
        self.log.append(store)
        self.committed[store.zxid] = store

    # ---- the network

    def connect(self, machine: Machine, address: str, protocol: Any) -> Deferred[None]:
        """What a member has in place of sockets."""
        connected: Deferred[None] = Deferred()

        def arrive() -> None:
            if connected.called:
                return  # cancelled
            if machine.number in self.cut_off:
                process.at(CONNECT_TIMEOUT_S, lambda: connected.called or connected.errback(TimeoutError()), "dials")
            elif self.leader is not None and address == self.leader.peer:
                Learner(self, machine, protocol)
                connected.callback(None)
            elif found := [
                each.number for each in SERVERS if address in each.clients and each.number in self.open_ports
            ]:
                Visit(self, machine, protocol, *found)
                connected.callback(None)
            else:
                connected.errback(ConnectionRefusedError())

        process = machine.process
        process.at(self.world.chance.uniform(0.0005, 0.003), arrive, "dials")
        return connected

    def cut(self, number: int) -> None:
        self.world.note(f"{number} is cut off from ZooKeeper")
        self.reached["cut off from ZooKeeper"] += 1
        self.cut_off.add(number)
        for learner in self.learners:
            learner.is_silent |= learner.machine_number == number

    def process_ended(self, process: object, is_heard: bool) -> None:
        for learner in self.learners:
            if learner.process is process:
                learner.end(is_heard)
