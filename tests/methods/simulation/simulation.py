"""Runs a cluster of complete znoded members, with proxies and clients, under random faults.

The servers run the product's code on a simulated clock, network and disk, so one seed determines the whole run. Faults
include crashes, power cuts, pauses, partitions, disk errors and clock jumps. Invariants are checked throughout. After
the faults stop, the cluster must elect a leader and converge, and the clients' history must be linearizable.

To see one run:   python -m tests.methods.simulation SEED
To try many:      python -m tests.methods.simulation --seeds FIRST COUNT [--stop]
"""

from __future__ import annotations

import random
import tempfile
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, cast

from tests.methods.simulation.authors import check_authors
from tests.methods.simulation.calls import Call, check_read
from tests.methods.simulation.client import REGISTERS, Client
from tests.methods.simulation.clocks import Clocks
from tests.methods.simulation.clusters import Clusters
from tests.methods.simulation.config import member_config
from tests.methods.simulation.disk_faults import DiskFaults
from tests.methods.simulation.features import Features
from tests.methods.simulation.laws import simulated
from tests.methods.simulation.line import Line
from tests.methods.simulation.linearizability import Register, is_linearizable, operations
from tests.methods.simulation.machine import Machine, quick_directory
from tests.methods.simulation.network import SimulatedNetwork, WorldPeers
from tests.methods.simulation.one_quorum import OneQuorum
from tests.methods.simulation.operator import Operator, has_operations
from tests.methods.simulation.proxies import Proxies, Server, has_proxies
from tests.methods.simulation.proxy_host import ProxyHost
from tests.methods.simulation.readiness import Probes
from tests.methods.simulation.reference import NumberedConnection, Reference, State, Step
from tests.methods.simulation.sessions import SessionWitness
from tests.methods.simulation.slow_disks import maybe_slow_down
from tests.methods.simulation.storms import Storms
from tests.methods.simulation.trouble import Trouble
from tests.methods.simulation.vanishing_files import VanishingFiles
from tests.methods.simulation.versions import Versions
from tests.methods.simulation.world import Process, World
from tests.methods.simulation.write_order import WriteOrder, request_in
from tests.tree.tables import state
from tests.zab_raft.core.history import Violation, require
from tests.zab_raft.replica.hand_over import hand_over
from znoded.config import Config
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import Reader
from znoded.zab_raft.core.errors import Refused
from znoded.zab_raft.core.messages import Message
from znoded.zab_raft.peers.wire import FrameKind, FrameRecord

RECOVERY_S = 40.0
ADMIN = 1
CALLS_AT_THE_END = 6
#: The share of runs that end with a frozen host.
FREEZE_ODDS = 0.25
#: The share of runs that end with one disk hung for long.
HANG_ODDS = 0.15


class Simulation:
    """One simulator run: builds the cluster and its clients, injects the faults, and checks every response.

    The same seed gives the same run, byte for byte. Subclasses script the faults or add other kinds of clients.
    """

    #: What shows a run again.
    module = "tests.methods.simulation"
    may_have_proxies = True
    may_have_operations = True
    may_have_tenant = True
    settings_may_differ = True

    def __init__(self, seed: int, directory: Path, show: bool = False) -> None:
        self.seed = seed
        self.directory = directory
        self.world = World(seed, show)
        self.chance = self.world.chance
        self.operator = Operator(self, self.may_have_operations and has_operations(seed))
        self.trouble = self._drawn_trouble()
        if self.operator.begins_standalone:
            self.trouble = replace(self.trouble, members=1, learners=0)
        #: How often the run came to what it is meant to try.
        self.reached: Counter[str] = Counter()
        self.last_words = ""
        #: The greatest zxid that a client saw the effect of.
        self.visible = 0
        self.calls: list[Call] = []
        self.clusters = Clusters(self)
        self.disk_faults = DiskFaults(self)
        self._order = WriteOrder()
        self._passwords: set[bytes] = set()
        self.reference = Reference(self._order.admitted, self._session_ended, lambda: self.world.now_s)
        self.sessions = SessionWitness(self)
        self.clocks, self.versions = Clocks(self), Versions(self)
        self.network = SimulatedNetwork(self.world, self._frame_sent, self._frame_received)
        #: The clients ask for nothing more by themselves.
        self.is_quiet = False
        self.proxies = Proxies(self, self.may_have_proxies and has_proxies(seed))
        self.features = Features(self)
        self._place = 0
        self._line_count = 0
        self.lines: dict[Line, int] = {}
        #: So long nothing that a client sends arrives, not by a new connection either.
        self._unreachable_until_s = 0.0
        #: Sequential names, with the number of losses before each.
        self._sequential: set[tuple[int, bytes]] = set()
        self._configs: dict[tuple[object, ...], Config] = {}
        #: The trouble is over.
        self.is_calm = False
        founding = range(1, self.trouble.members + self.trouble.learners + 1)
        roles = {} if self.operator.begins_standalone else {number: self._role(number) for number in founding}
        for number in founding:
            self.operator.edit(number, roles)
        self.machines = {number: self._machine(number) for number in founding}
        self.clients = [
            Client(self, number, number > 1 and self.chance.random() < 0.25, number == ADMIN)
            for number in range(1, self.trouble.clients + 1)
        ]

    # ---- the run

    def run(self) -> None:
        """Run to the end. On any failure, raise Violation with the seed and the last events."""
        try:
            with simulated(self):
                try:
                    self._run()
                finally:
                    lines = "\n".join(self.world.trace)  # before the servers end
        except Exception as error:
            raise Violation(
                f"{lines}\n{type(error).__name__} {error}\nseed {self.seed}, to see all of it:"
                f" python -m {self.module} {self.seed}"
            ) from error

    def _run(self) -> None:
        weather = self.network.weather
        weather.late, weather.repeat, weather.queue_full = (
            self.trouble.late,
            self.trouble.repeat,
            self.trouble.queue_full,
        )
        for machine in self.machines.values():
            machine.start()
        self._await("a leader in the beginning", lambda: any(machine.leads for machine in self.machines.values()))
        self.proxies.start()
        for client in self.clients:
            client.start()
        self.world.at(self.trouble.pause_s, "trouble", self._make_trouble)
        self.versions.start()
        self.features.start()
        self.operator.start()
        self.disk_faults.start()
        self.let_pass(self.trouble.lasts_s)
        self._end_trouble()
        if OneQuorum(self).check():
            self._end_trouble()
        self._await("leader", self._has_leader)
        self._await("new feature level", lambda: self._has_leader() and self.versions.have_risen())
        self.features.finish()
        self._await("equal members", self._settles)
        probes = Probes(self)
        self._await("ready members", partial(self._are_ready, probes))
        self._await("retry of failed checkpoints", self._have_checkpoints)
        self._await("equal members", self._settles)  # sessions may have ended meanwhile
        self._check_end()
        if self.proxies.hosts:
            self.proxies.change_upstream()
            self._await("leader after the change of upstream", self._has_leader)
            self._await("equal members after the change of upstream", self._settles)
        # Last, and by a chance of its own, so that the seeds that are kept still come to what they once found.
        chance = random.Random(f"{self.seed} freeze")
        if chance.random() < FREEZE_ODDS:
            self._freeze(lasts_s=chance.uniform(1.5, 4.0), unheard_s=chance.uniform(0.0, 0.8))
        if chance.random() < HANG_ODDS:
            self.disk_faults.hang_for_long(chance.choice(self._running()))
            self.disk_faults.mend()
            self._await("leader after the hung disk", self._has_leader)
            self._await("equal members after the hung disk", self._settles)
        maybe_slow_down(self)
        Storms(self).finish()
        self.features.catch_up.finish()
        self.features.backpressure.finish()
        self.features.sick.finish()
        VanishingFiles(self).finish()

    def _await(self, what: str, condition: Callable[[], bool]) -> None:
        deadline_s = self.world.now_s + RECOVERY_S
        while not condition():
            require(self.world.now_s < deadline_s, "liveness", f"no {what} within {RECOVERY_S} s")
            for _ in range(20):
                self.world.next()

    def let_pass(self, lasts_s: float, until: Callable[[], object] = lambda: False) -> None:
        end_s = self.world.now_s + lasts_s
        while self.world.now_s < end_s and not until():
            self.world.next()

    def next_place(self) -> int:
        """Return the next tick of the logical clock that orders the clients' requests and responses."""
        self._place += 1
        return self._place

    def _drawn_trouble(self) -> Trouble:
        trouble = Trouble.drawn(self.chance)
        if self.seed % 9 == 3:  # not drawn, so that the kept seeds still give the same runs
            trouble.log_tail_bytes, trouble.log_backlog_bytes = 0, 1000
        return trouble

    # ---- machines

    def _role(self, number: int) -> str:
        return "learner" if number > self.trouble.members else "voter"

    def config_of(self, number: int) -> Config:
        roles = self.operator.files[number]
        key = number, *roles.items()
        if key not in self._configs:
            self._configs[key] = member_config(
                number, roles, self.directory, self.trouble, self.proxies.backlog_bytes, self.operator.allows_reconfig
            )
        return self.versions.configured(self.features.configured(number, self._configs[key]))

    def machine(self, number: int) -> Machine:
        """The machine with this number, which is new if there was none."""
        if number not in self.machines:
            self.machines[number] = self._machine(number)
            self.operator.files.setdefault(number, {number: "voter", **self.operator.members()})
        return self.machines[number]

    def _machine(self, number: int) -> Machine:
        machine = Machine(self, number)
        machine.rate = self.chance.uniform(1 / self.trouble.skew, 1.0)
        machine.disk.write_s = self.trouble.write_s
        return machine

    @property
    def servers(self) -> list[Server]:
        """Members and proxies, whether they run or not."""
        return [*self.machines.values(), *self.proxies.hosts.values()]

    def some_server(self, chance: random.Random, will_do: Callable[[Server], bool]) -> Server | None:
        """Where a client goes next: more often to a proxy than to a member."""
        servers = [each for each in (*self.servers, *self.proxies.hosts.values()) if will_do(each)]
        return chance.choice(servers) if servers else None

    def proxy_began(self, host: ProxyHost) -> None:
        """Called by the process of a proxy, before that starts."""

    def _running(self) -> list[Machine]:
        return [machine for machine in self.machines.values() if machine.is_in_cluster]

    def leader(self) -> Machine | None:
        leaders = [machine for machine in self._running() if machine.leads]
        return max(leaders, key=lambda machine: machine.replica.term, default=None)

    # ---- what members tell each other

    def _frame_sent(self, end: WorldPeers, raft_id: int, kind: FrameKind, record: FrameRecord) -> None:
        if kind is FrameKind.RAFT and not end.is_copy:
            machine = self.machines[end.number]
            machine.history.leaves(cast(Any, machine.voter), cast(Message, record))

    def _frame_received(self, end: WorldPeers, raft_id: int, kind: FrameKind, record: FrameRecord) -> None:
        if end.is_copy:
            end.handler.received(raft_id, kind, record)
            return
        machine = self.machines[end.number]
        voter = machine.last_voter
        commit = voter.node.committed_index if voter.node else 0
        self.reached[type(record).__name__] += 1
        self.versions.frame_arrives(machine, kind, record)
        end.handler.received(raft_id, kind, record)
        if kind is FrameKind.RAFT and voter.node:
            machine.history.stepped(cast(Any, voter), cast(Message, record), commit)

    # ---- clients

    @property
    def admin(self) -> Client:
        return self.clients[ADMIN - 1]

    def history_lost(self, before: State, after: State) -> None:
        """A restore or a recovery has taken the cluster from one state to another."""
        self._order.history_lost(before.sessions, after.sessions)
        self.reference.ended |= before.sessions.keys() - after.sessions.keys()
        self.sessions.history_lost()
        self.clocks.history_lost()
        self.features.history_lost()

    def line(self, machine: Server, frame: Callable[[bytes], None], closed: Callable[[], None]) -> Line:
        """A new connection of a client to the member or proxy that runs on this machine."""
        assert machine.process is not None
        self._line_count += 1
        connection = NumberedConnection(machine.member.connections, self._line_count)
        line = Line(self.world, machine.process, connection, machine.number, self._line_count, frame, closed)
        line.touched = partial(self._touched, line)
        if isinstance(machine, ProxyHost):
            line.closing = partial(self.proxies.witness.closes, machine, line)
        line.stalled_until_s = self._unreachable_until_s
        self.lines[line] = self._line_count
        self.features.handshakes.connected(machine, line)
        return line

    def _touched(self, line: Line) -> None:
        if line.connection.live is not None:
            self.sessions.touched(line.connection.session_id, line.machine_number)

    def clients_of(self, number: int, process: Process, is_heard: bool) -> None:
        """Close the client connections of a process that has ended. Unless `is_heard`, the clients do not notice."""
        self.proxies.process_ended(process, is_heard)
        for line in list(self.lines):
            if line.process is process:
                line.end(is_heard)
                del self.lines[line]

    def opened(self, session_id: int, password: bytes) -> None:
        """A client got a new session. After a restore it may have a lost one's id, but never its password."""
        require(password not in self._passwords, "session integrity", f"two clients can open session {session_id:x}")
        self._passwords.add(password)
        self._order.opened(session_id)

    def attached(self, client: Client, line: Line) -> None:
        """A client has its session on this connection."""
        self._order.attached(client.session_id, line)
        self.reached["attach"] += 1

    def sent(self, client: Client, call: Call) -> None:
        assert client.line is not None
        self._order.sent(client.line, client.writes_sent, call)

    def on_expired(self, client: Client) -> None:
        """A client is told that its session is gone, or about to be."""
        self.reached["expired"] += 1
        session_id = client.session_id
        is_ending = client.wants_to_close or session_id in self.sessions.decided_sessions
        is_gone = session_id in self.reference.ended
        require(
            is_gone or is_ending,
            "session integrity",
            f"client {client.number} is told that session {session_id:x} is gone",
        )

    def write_answered(self, client: Client, call: Call) -> None:
        if not call.is_done:
            self.reached["refused write"] += 1
            return
        step = self.reference.steps.get(call.zxid)
        require(step is not None, "response matches the log", f"{call}, which is no command's")
        assert step is not None
        session_id, _, _, error, body = step.result
        require(
            session_id == client.session_id,
            "response matches the log",
            f"{call}, and that is a command of session {session_id:x}",
        )
        require(request_in(step) == call.record, "response matches the log", f"{call}, and that was another command")
        require(
            (error, body) == (call.error, call.body),
            "response matches the log",
            f"{call} with {call.body!r}: it was {error} {body!r}",
        )
        require(call.zxid > call.floor, "linearizability", f"{call}, and {call.floor} had been seen before it began")
        self.visible = max(self.visible, call.zxid)
        if call.op == Op.CREATE and not error and call.flags in _SEQUENTIAL:
            path = Reader(body).ustring() or b""
            name = self.reference.losses_before(call.zxid), path
            require(name not in self._sequential, "session order", f"{call}: {path.decode()} was given twice")
            self._sequential.add(name)

    def read_answered(self, client: Client, call: Call) -> None:
        check_read(call, self.reference.state(call.zxid))
        if not client.is_serializable:
            require(
                call.zxid >= call.floor, "linearizability", f"{call}, and {call.floor} had been seen before it began"
            )
            self.visible = max(self.visible, call.zxid)
            self.reached["read"] += 1
            if call.began_alone:
                self.sessions.leased(client.session_id, call.began_s, client.timeout_ms, call.zxid)

    def _session_ended(self, zxid: int, step: Step) -> None:
        self.sessions.ended(zxid, step)
        self.reached["session ended"] += 1

    # ---- trouble

    def _make_trouble(self) -> None:
        if self.is_calm:
            return
        self._trouble_cell()
        self.world.at(self.chance.expovariate(1 / self.trouble.pause_s), "trouble", self._make_trouble)

    def _trouble_cell(self) -> None:
        trouble, disks = self.trouble, self.disk_faults
        kinds: list[tuple[int, Callable[[], None]]] = [
            (trouble.kill, self._kill),
            (trouble.power_cut, self._cut_power),
            (trouble.stop, self._stop),
            (trouble.kill + trouble.power_cut + trouble.stop + trouble.failing_disk + trouble.flip, self._start_one),
            (trouble.pause, self._pause),
            (trouble.pause * 2, self._resume),
            (trouble.suspend, self._suspend),
            (trouble.cut, self._cut),
            (trouble.part, self._part),
            (trouble.cut + trouble.part, self._heal),
            (trouble.break_off, self._break_off),
            (trouble.slow_disk, lambda: disks.slow_down(self._some())),
            (trouble.full_disk, lambda: disks.fill(self._some())),
            (trouble.failing_disk, lambda: disks.fail(self._some())),
            (trouble.hung_disk, lambda: disks.hang(self._some())),
            (trouble.flip, lambda: disks.flip(self._some())),
            (trouble.slow_disk + trouble.full_disk + trouble.hung_disk, disks.mend),
            (trouble.hand_over, self._hand_over),
            (trouble.checkpoint, self._checkpoint),
            (trouble.wall_clock, self._set_clock),
            (trouble.change, self.operator.resize_by_reconfig),
            (trouble.lines, self._trouble_line),
            (trouble.burst, self._burst),
        ]
        self.chance.choices([act for _, act in kinds], [weight for weight, _ in kinds])[0]()

    def _some(self) -> Machine | None:
        running = [machine for machine in self.machines.values() if machine.runs]
        leader = self.leader()
        if leader is not None and self.chance.random() < 0.3:
            return leader
        return self.chance.choice(running) if running else None

    def _kill(self) -> None:
        if machine := self._some():
            self.reached["kill"] += 1
            machine.end(torn_share=self.chance.choice((None, None, 0.0, self.chance.random())))

    def _cut_power(self) -> None:
        if machine := self._some():
            self.reached["power cut"] += 1
            machine.end(is_heard=False, torn_share=self.chance.choice((None, self.chance.random())))

    def _stop(self) -> None:
        machine = self._some()
        if machine and machine.serves:
            self.reached["stop"] += 1
            machine.stop()

    def _start_one(self) -> None:
        down = [machine for machine in self.machines.values() if not machine.runs]
        if down:
            self.chance.choice(down).start()

    def _pause(self) -> None:
        machine = self._some()
        if machine and machine.process and not machine.process.is_paused:
            self.reached["pause"] += 1
            machine.pause()

    def _resume(self) -> None:
        for machine in self.machines.values():
            if machine.process and machine.process.is_paused:
                machine.resume()
                return

    def _suspend(self) -> None:
        """The machines stand on one host, which is suspended: no member misses anything, and clients do."""
        if any(machine.process and machine.process.is_paused for machine in self.machines.values()):
            return
        self.reached["suspend"] += 1
        self._pause_all(self.chance.uniform(0.5, 4.0))

    def _freeze(self, lasts_s: float, unheard_s: float) -> None:
        """The host stands still with its network: what clients send arrives when TCP tries again, `unheard_s` after it.

        After `_suspend` all of that waits in the sockets, and renews each session before the leader can end it. Here
        the sessions live on only if the leader does not count its own pause as their silence.
        """
        self.reached["freeze"] += 1
        self.world.note("the host freezes")
        self._unreachable_until_s = self.world.now_s + lasts_s + unheard_s
        for line in self.lines:
            line.stalled_until_s = max(line.stalled_until_s, self._unreachable_until_s)
        self._pause_all(lasts_s)
        while self.world.now_s < self._unreachable_until_s:
            self.world.next()
        self._await("equal members after the freeze", self._settles)

    def _pause_all(self, lasts_s: float) -> None:
        for machine in self.machines.values():
            if machine.runs:
                machine.pause()
        self.world.at(lasts_s, "the host goes on", self._resume_all)

    def _resume_all(self) -> None:
        for machine in self.machines.values():
            if machine.process and machine.process.is_paused:
                machine.resume()

    def _cut(self) -> None:
        one, other = self.chance.choices(list(self.machines), k=2)
        self.world.note(f"cut {one} -> {other}")
        self.network.cut((one, other))

    def _part(self) -> None:
        numbers = list(self.machines)
        side = set(self.chance.sample(numbers, len(numbers) // 2))
        self.world.note(f"part {sorted(side)}")
        self.network.cut(*((a, b) for a in numbers for b in numbers if (a in side) is not (b in side)))

    def _heal(self) -> None:
        self.world.note("heal")
        self.network.heal()

    def _break_off(self) -> None:
        if links := self.network.links():
            self.chance.choice(links).break_off()

    def _hand_over(self) -> None:
        leader, target = self.leader(), self._some()
        if leader and leader.process and target and not leader.process.is_paused:

            def to_target() -> None:
                with suppress(Refused):
                    hand_over(leader.replica, target.number)

            leader.process.run(to_target)

    def _checkpoint(self) -> None:
        machine = self._some()
        if machine and machine.process and machine.has_joined:
            self.reached["checkpoint"] += 1
            machine.process.run(machine.replica._running.checkpointer.begin)

    def _set_clock(self) -> None:
        machine = self._some()
        if machine and machine.process:
            machine.wall_offset_s = self.chance.choice((-3600.0, -0.5, 0.0, 3600.0))
            if self.clusters.wanted:
                machine.wall_offset_s = max(machine.wall_offset_s, self.operator.disasters.least_offset_s)
            machine.process.wall_offset_s = machine.wall_offset_s

    def _burst(self) -> None:
        client = self.chance.choice(self.clients)
        self.reached["burst"] += client.is_connected
        client.ask_burst()

    def _trouble_line(self) -> None:
        """A connection of a client breaks, stalls, falls silent, or its client stops reading."""
        lines = [client.line for client in self.clients if client.line is not None]
        if not lines:
            return
        line = self.chance.choice(lines)
        kind = self.chance.randrange(4)
        if kind == 0:
            line.break_off()
        elif kind == 1:
            line.stalled_until_s = self.world.now_s + self.chance.uniform(0.1, 2.0)
        elif kind == 2:
            line.is_silent = True
        else:
            line.block()
            self.world.at(self.chance.uniform(0.05, 1.0), "reads on", line.unblock)

    # ---- the end

    def _end_trouble(self) -> None:
        self.world.note("the trouble ends")
        self.is_calm = True
        weather = self.network.weather
        weather.late = weather.repeat = weather.queue_full = 0.0
        self.features.end_trouble()
        self._heal()
        self.disk_faults.mend()
        self._resume_all()
        self.versions.finish()
        self.proxies.end_trouble()
        for machine in self.machines.values():
            machine.disk.fails = False
            if not machine.runs:
                machine.start()

    def _has_leader(self) -> bool:
        self._tidy()
        leader = self.leader()
        if leader is None or leader.replica.configuration.joint or not self.operator.is_done:
            return False
        if any(machine.is_stopping for machine in self._running()):  # `_tidy` has yet to start it again
            return False
        self._goals = {client: client.answered + CALLS_AT_THE_END for client in self.clients}
        return True

    def _settles(self) -> bool:
        """Whether every client has completed some more requests and is now idle, and all servers have caught up."""
        self._tidy()
        if not self.is_quiet:
            self.is_quiet = all(client.answered >= goal for client, goal in self._goals.items())
            return False
        running = [machine for machine in self.machines.values() if machine.runs]
        return (
            all(client.is_idle for client in self.clients)
            and all(machine.has_joined and not machine.replica.outstanding for machine in running)
            and len({(machine.replica.applied_index, machine.replica.last_index) for machine in running}) == 1
            and all(machine.replica.applied_index == machine.replica.last_index for machine in running)
            and self.proxies.have_caught_up(running[0])
        )

    def _are_ready(self, probes: Probes) -> bool:
        self._tidy()
        leader = self.leader()
        return leader is not None and probes.all_ready(self.servers) and self.has_all_voters()

    def has_all_voters(self) -> bool:
        """There is a leader, and no member waits to become a voter."""
        if (leader := self.leader()) is None:
            return False
        return leader.replica.standalone or leader.replica.configuration.voters == leader.replica.membership.voters

    def _have_checkpoints(self) -> bool:
        """After a failed checkpoint, stored history cannot be read until the next one."""
        return not any(each.replica._running.checkpointer.has_failed for each in self._running())

    def _tidy(self) -> None:
        self.operator.tidy()
        self.proxies.tidy()

    def _check_end(self) -> None:
        trees = [machine.tree for machine in self.machines.values() if machine.runs]
        oldest = max(tree.history.oldest for tree in trees)  # each drops its history in its own time
        states = [state(tree, oldest) for tree in trees]
        require(
            all(each == states[0] for each in states),
            "state machine safety",
            "members that have applied the same differ",
        )
        self.reached["author checked"] += sum(check_authors(tree, self.reference) for tree in trees)
        self.proxies.check_end(self._running()[0])
        for path in REGISTERS:
            self._check_linearizable(path)
        self.reached["commands"] += len(self.reference.steps)
        self.reached["calls"] += sum(client.answered for client in self.clients)

    def _check_linearizable(self, path: bytes) -> None:
        """Check one znode's history for each period between data losses, starting from the state that was kept.

        An unanswered call may take effect in any period.
        """
        reference = self.reference
        for losses, zxid in enumerate((0, *reference.losses)):
            calls = [each for each in self.calls if each.ended is None or reference.losses_before(each.zxid) == losses]
            first = Register.of(reference.state(zxid).nodes.get(path)) if zxid else None
            require(
                is_linearizable(operations(calls, path), first),
                "linearizability",
                f"{path.decode()} is not linearizable",
            )


_SEQUENTIAL = (CreateFlags.PERSISTENT_SEQUENTIAL, CreateFlags.EPHEMERAL_SEQUENTIAL)


def run(seed: int, show: bool = False) -> Simulation:
    """Run one seed on a directory that is gone afterwards."""
    with tempfile.TemporaryDirectory(dir=quick_directory()) as directory:
        simulation = Simulation(seed, Path(directory), show)
        simulation.run()
        return simulation
