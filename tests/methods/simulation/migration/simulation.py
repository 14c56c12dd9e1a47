"""Simulates a live migration from ZooKeeper to a znoded cluster under random faults, from one seed.

The cluster first follows ZooKeeper as an observer and forwards writes to it. At the cutover it takes over the ordering
of writes. The invariants are:

- learner protocol: the cluster obeys ZooKeeper's learner protocol
- one write order: while the cluster follows, its tree is one that ZooKeeper committed, and it never reverts to an older
  one by itself
- members agree: members that have applied the same entries have the same state
- exactly-once writes: a write is forwarded at most once and takes effect at most once, and no acknowledged write is
  lost
- divergence is detected: the cluster reports a divergence if, and only if, ZooKeeper has lost a write that the cluster
  has
- no link, no clients: a cluster that is cut off from ZooKeeper stops serving, so it does not keep answering a session
  that ZooKeeper has ended
- counters grow: zxids only grow, also across the cutover and a return to ZooKeeper; no znode's pzxid or count of child
  creates decreases
- one lock holder: no client takes the lock while another holds it
- checks block steps: a failed check blocks its step unless that very check is waived, and `verify` reports no loss
  where there is none
- session integrity: without faults no session expires, in any step

The simulator's general invariants hold too: those of Raft, responses, watches, linearizability and proxies.
"""

from __future__ import annotations

import random
import secrets
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from operator import sub
from pathlib import Path
from unittest.mock import patch

from tests.methods.simulation import calls
from tests.methods.simulation.calls import Call
from tests.methods.simulation.client import REGISTERS, Client
from tests.methods.simulation.line import Line
from tests.methods.simulation.linearizability import is_linearizable, operations
from tests.methods.simulation.migration.client import JOURNAL, LOCK, MovingClient
from tests.methods.simulation.migration.ensemble import EMPTIED, Ensemble
from tests.methods.simulation.migration.machine import MigratingMachine
from tests.methods.simulation.migration.steps import LOST, QUIET, Operator
from tests.methods.simulation.proxies import Server
from tests.methods.simulation.proxy_host import ProxyHost
from tests.methods.simulation.reference import State
from tests.methods.simulation.simulation import Simulation
from tests.methods.simulation.trouble import Trouble
from tests.tree.tables import state
from tests.zab_raft.core.history import require
from znoded.config import Config
from znoded.config.schema import MigrateConfig
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.migrate.live import control
from znoded.server.hooks import TreeObserver
from znoded.tree.commands import HEAD
from znoded.tree.migration.state import ELSEWHERE, Migration, Phase
from znoded.tree.sessions import zookeeper_password
from znoded.tree.tree import Tree
from znoded.tree.znode import czxid_of, pzxid_of, with_creates

CALM_ODDS, ODD_SERVERS_ODDS, PROXY_TROUBLE_ODDS = 0.15, 0.5, 0.25
#: Runs are short, so digests are compared more often than in the product.
DIGEST_CHECK_S = 1.5
ZOOKEEPER_TROUBLE_S = 0.7
#: How long a member may need to learn that the link is down: half a timeout, and then the log or its loss of a leader.
NOTICE_S = 5.0


class MigrationSimulation(Simulation):
    """One migration run: a `Simulation` with a ZooKeeper model, clients that use both sides, and faults on both."""

    module = "tests.methods.simulation.migration"
    may_have_tenant = settings_may_differ = False
    may_have_operations = False

    def __init__(self, seed: int, directory: Path, show: bool = False) -> None:
        super().__init__(seed, directory, show)
        self.versions.finish()
        self.ensemble = Ensemble(self.world, self.reached, self._zookeeper_expires)
        self.clients = [MovingClient(self, number) for number in range(1, self.trouble.clients + 1)]
        self.has_trouble = not self.world.odds(CALM_ODDS)
        if self.world.odds(ODD_SERVERS_ODDS):
            self.ensemble.odd_paths = (EMPTIED, JOURNAL, REGISTERS[0])
        #: The odds that a client's next connection goes to an old server.
        self.share_of_old_addresses = 1.0
        #: From then on the clients' history cannot be explained.
        self.has_lost_writes = False
        #: As of the last entry that anybody has applied.
        self.migration: Migration | None = None
        self._index = 0
        self._states: dict[int, object] = {}
        self._looked_at: dict[int, tuple[object, int]] = {}
        self._counts: dict[tuple[bytes, int], tuple[int, int]] = {}
        self._ended: set[int] = set()
        self._troubles = 0

    def _drawn_trouble(self) -> Trouble:
        """The members stay the same, and no bit flips."""
        drawn = Trouble.drawn(self.chance)
        return replace(drawn, change=0, flip=0, burst=0, pause_s=self.chance.choice((0.2, 0.6)), think_s=0.15)

    def config_of(self, number: int) -> Config:
        return replace(super().config_of(number), migrate=MigrateConfig("zoo.cfg"))

    def _machine(self, number: int, kind: type[MigratingMachine] = MigratingMachine) -> MigratingMachine:
        machine = kind(self, number)
        machine.rate, machine.disk.write_s = self.chance.uniform(1 / self.trouble.skew, 1.0), self.trouble.write_s
        return machine

    @property
    def phase(self) -> Phase | None:
        return self.migration.phase if self.migration else None

    @property
    def odds_of_an_old_server(self) -> float:
        return self.share_of_old_addresses

    # ---- the run

    def _run(self) -> None:
        # Not from the world's chance, so that the seeds of the other simulations keep their runs.
        with (
            patch.object(secrets, "randbits", random.Random(self.seed).getrandbits),
            patch.object(control, "DIGEST_CHECK_S", DIGEST_CHECK_S),
        ):
            self.ensemble.start()
            self._fill()
            for client in self.clients:
                client.start()
            self.let_pass(0.5)
            for machine in self.machines.values():
                machine.start()
            self.is_calm = True
            self.proxies.start()
            self._migrate()
            self.calm_down()
            self._finish()

    def _migrate(self) -> None:
        Operator(self).migrate()

    def _finish(self) -> None:
        self._await("leader", self._has_leader)
        self._await("equal members", self._settles)
        self._check_end()

    def _fill(self) -> None:
        writes = [calls.create(JOURNAL, b""), calls.create(EMPTIED, b"")]
        writes += 3 * [calls.create(EMPTIED + b"/child", b""), calls.delete(EMPTIED + b"/child")]
        for call in writes:
            self.ensemble.write(call.op, call.record)

    def _tidy(self) -> None:
        self.proxies.tidy()
        for machine in self.machines.values():
            if not machine.runs:
                machine.start()

    # ---- trouble

    def begin_trouble(self) -> None:
        if self.has_trouble and self.is_calm:
            weather, trouble = self.network.weather, self.trouble
            weather.late, weather.repeat, weather.queue_full = trouble.late, trouble.repeat, trouble.queue_full
            self.is_calm = False
            self._troubles += 1
            self._go_on_troubling(self._troubles)

    def _go_on_troubling(self, number: int) -> None:
        """One chain of events for each time of trouble."""
        if number == self._troubles and not self.is_calm:
            self.strike()
            pause_s = self.chance.expovariate(1 / self.trouble.pause_s + 1 / ZOOKEEPER_TROUBLE_S)
            self.world.at(pause_s, "trouble", lambda: self._go_on_troubling(number))

    def strike(self) -> None:
        """One piece of trouble, at either side."""
        if self.is_calm:
            return
        if self.proxies.hosts and self.world.odds(PROXY_TROUBLE_ODDS):
            self.proxies.strike()
        elif self.world.odds(self.trouble.pause_s / (self.trouble.pause_s + ZOOKEEPER_TROUBLE_S)):
            self._trouble_zookeeper()
        else:
            self._trouble_cell()

    def _trouble_zookeeper(self) -> None:
        ensemble, chance, kind = self.ensemble, self.chance, self.chance.randrange(8)
        if kind == 0 and ensemble.leader:
            self.reached[f"ZooKeeper's leader dies in phase {self.phase and self.phase.name}"] += 1
            ensemble.end_leader(is_heard=self.world.odds(0.7))
        elif kind == 1:
            ensemble.lose_quorum()
        elif kind == 2 and (machine := self.leader()):
            ensemble.cut(machine.number)
        elif kind == 3 and ensemble.learners:
            chance.choice(ensemble.learners).break_off()
        elif kind == 4 and ensemble.learners:
            chance.choice(ensemble.learners).delay(chance.uniform(0.1, 1.8), to_cell=self.world.odds(0.5))
        elif kind == 5:
            chance.choice(self.clients).abandon_session()
        else:
            ensemble.cut_off.clear()

    def calm_down(self) -> None:
        if not self.is_calm:
            self._end_trouble()
            self.ensemble.cut_off.clear()

    def clients_of(self, number: int, process: object, is_heard: bool) -> None:
        super().clients_of(number, process, is_heard)
        self.ensemble.process_ended(process, is_heard)
        if not self.is_calm:
            self.reached[f"a member ends in phase {self.phase and self.phase.name}"] += 1

    # ---- proxies

    def proxy_began(self, host: ProxyHost) -> None:
        """Check the proxy's tree with `look_at`, because the reference assumes that zxids are log indexes."""
        host.tree.observe = host.tree.loaded = None
        observer = TreeObserver()
        look = partial(self.world.at, 0, "looks at a proxy", partial(self._look_at_proxy, host))
        observer.before_replies = observer.state_replaced = look
        host.member.observers.replace([observer, *host.member.observers])

    def _look_at_proxy(self, host: ProxyHost) -> None:
        if host.serves:
            self.look_at(host)

    def line(self, machine: Server, frame: Callable[[bytes], None], closed: Callable[[], None]) -> Line:
        line = super().line(machine, frame, closed)
        if isinstance(machine, ProxyHost):
            line.closing = partial(self._proxy_closes, machine, line)
        return line

    def _proxy_closes(self, host: ProxyHost, line: Line) -> None:
        """Check that a proxy has a reason to close a connection.

        A migration adds three: the link to ZooKeeper ended, the session moved to ZooKeeper, or the cluster retreats.
        """
        migration, session = host.tree.migration, host.tree.sessions.get(line.connection.session_id)
        if migration is None or session is None or (session.sequence != ELSEWHERE and migration.own_config is None):
            self.proxies.witness.closes(host, line)

    # ---- what members have

    def look_at(self, machine: Server) -> None:
        tree = machine.tree
        index, migration = tree.zxid - tree.base, tree.migration
        if self._looked_at.get(machine.number) == (tree, index):
            return
        self._looked_at[machine.number] = tree, index
        found = tree.zxid, State.of(tree), migration and migration.encode()
        require(
            self._states.setdefault(index, found) == found,
            "members agree",
            f"member {machine.number} differs at {index}",
        )
        if index > self._index:
            self._index = index
            self._moved_on(tree)

    def _moved_on(self, tree: Tree) -> None:
        before, now = self.migration, tree.migration and Migration.decode(tree.migration.encode())
        self.migration = now
        if before is None or now is None or (before.phase, before.is_up) != (now.phase, now.is_up):
            self.world.note(f"at {self._index}: phase {self.phase and self.phase.name}, link up: {now and now.is_up}")
        self._check_counts(tree)
        if now is None or now.phase in (Phase.OWN, Phase.FROZEN):
            return
        require(now.phase is Phase.FOLLOWING or self.has_lost_writes, "divergence is detected", now.reason.decode())
        if before is not None and now.legacy_zxid < before.legacy_zxid:
            require(self.has_lost_writes, "one write order", f"the cell goes back from {before.legacy_zxid:#x}")
        if now.has_whole_tree:
            store = self.ensemble.committed.get(now.legacy_zxid)
            require(store is not None, "one write order", f"ZooKeeper never committed {now.legacy_zxid:#x}")
            ours = {path: node for path, node in tree.nodes.items() if not path.startswith(b"/zookeeper")}
            theirs = {path: store.served(path) for path in store.nodes if not path.startswith(b"/zookeeper")}
            # Without digests nothing tells of an ephemeral that went while a snapshot was written.
            for path in (*self.ensemble.odd_paths, *[b"/"] * (not self.ensemble.has_digests)):
                if path in ours and path in theirs:
                    ours[path], theirs[path] = (with_creates(each[path], 0, 0) for each in (ours, theirs))
            if self.has_lost_writes:  # until the digest is compared
                for path in (QUIET, LOST):
                    ours[path] = theirs[path] = b""
            differing = sorted(path for path in ours.keys() | theirs.keys() if ours.get(path) != theirs.get(path))
            require(not differing, "one write order", f"at {now.legacy_zxid:#x} the cell has other {differing}")
            require(
                tree.sessions.keys() == store.sessions.keys(),
                "one write order",
                f"other sessions at {now.legacy_zxid:#x}",
            )

    def _check_counts(self, tree: Tree) -> None:
        """Compare counters with those of the last whole tree: no client sees a partly loaded snapshot."""
        for path in () if self.has_lost_writes else tree.nodes.keys() & {b"/", *self.ensemble.odd_paths}:
            znode, counts = (path, czxid_of(tree.nodes[path])), (tree.created.get(path, 0), pzxid_of(tree.nodes[path]))
            before = self._counts.get(znode, counts)
            require(
                min(map(sub, counts, before)) >= 0,
                "counters grow",
                f"{path.decode()} goes back from {before} to {counts}",
            )
            if not (tree.migration and tree.migration.is_loading):
                self._counts[znode] = counts

    # ---- what clients see

    def opened(self, session_id: int, password: bytes) -> None:
        """Count a password of ZooKeeper's together with its id: it is the same for ids that differ in the server."""
        is_zookeepers = password == zookeeper_password(session_id)
        super().opened(session_id, b"%x %s" % (session_id, password) if is_zookeepers else password)

    def attached(self, client: Client, line: Line) -> None:
        self.reached["attach at ZooKeeper" if client.is_at_zookeeper else "attach at the cell"] += 1
        self.reached["attach at a proxy"] += line.machine_number in self.proxies.hosts

    def abandoned(self, client: Client) -> None:
        self.reached["abandoned session"] += 1
        self._ended.add(client.session_id)

    def sent(self, client: Client, call: Call) -> None:
        if call.op == Op.CLOSE_SESSION:
            self._ended.add(client.session_id)

    def _zookeeper_expires(self, session: int) -> None:
        if self.phase is not Phase.OWN:
            self._expires(session)

    def cell_expires(self, command: bytes) -> None:
        self._expires(HEAD.unpack_from(command)[1])

    def _expires(self, session: int) -> None:
        is_used = any(client.session_id == session for client in self.clients) and session not in self._ended
        require(
            self.has_trouble or self.has_lost_writes or not is_used, "session integrity", f"session {session:x} expires"
        )
        self._ended.add(session)

    def on_expired(self, client: Client) -> None:
        self.reached["expired"] += 1
        is_gone = client.session_id in self._ended or client.session_id in self.ensemble.closed_s
        require(
            is_gone or self.has_lost_writes,
            "session integrity",
            f"client {client.number} is told that its session is gone",
        )

    def answered(self, client: MovingClient, call: Call, sent_s: float) -> None:
        if self.has_lost_writes:
            return
        closed_s = self.ensemble.closed_s.get(client.session_id, sent_s)
        if (
            self.phase is Phase.FOLLOWING
            and call.zxid >> 32 <= self.ensemble.epoch
            and client.session_id in self._ended
        ):
            require(
                sent_s - closed_s < NOTICE_S,
                "no link, no clients",
                f"{call}, {sent_s - closed_s:.1f} s after its session ended",
            )
        if call.is_write or call.op == Op.SYNC:
            is_later = call.zxid > call.floor if call.is_write else call.zxid >= call.floor
            require(is_later, "counters grow", f"{call}, and {call.floor} had been seen before it began")
            self.visible = max(self.visible, call.zxid)
        if call.op == Op.CREATE and call.path.startswith(JOURNAL):
            require(call.error != ErrorCode.NODE_EXISTS, "exactly-once writes", f"{call}: it was made twice")
        if call.op == Op.CREATE and call.path == LOCK and not call.error:
            self.reached["lock taken"] += 1
            for other in self.clients:
                holds = 0 < other.token < call.zxid and other.session_id not in self._ended and other is not client
                require(not holds, "one lock holder", f"{call}, and client {other.number} holds it")

    def _check_end(self) -> None:
        trees = [machine.tree for machine in self.machines.values()]
        oldest = max(tree.history.oldest for tree in trees)
        require(
            all(state(tree, oldest) == state(trees[0], oldest) for tree in trees), "members agree", "the members differ"
        )
        self.proxies.check_end(self.machines[1])
        self._check_history({path: czxid_of(node) for path, node in trees[0].nodes.items()})

    def _check_history(self, czxids: dict[bytes, int]) -> None:
        """`czxids` are those of the side that serves in the end."""
        if self.has_lost_writes:
            return
        for path in REGISTERS:
            require(
                is_linearizable(operations(self.calls, path)), "linearizability", f"{path.decode()} is not linearizable"
            )
        for call in self.calls:
            if call.path.startswith(JOURNAL) and call.is_done and not call.error:
                require(czxids.get(call.path) == call.zxid, "exactly-once writes", f"{call}, and it is lost")
                self.reached["acknowledged and kept"] += 1
