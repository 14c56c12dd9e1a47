"""Checks that a cluster routes around one sick member (a gray failure) without an operator.

A sick member runs, but has a slow or hung disk, too little CPU or memory, failing checkpoints, or a high network
latency. The other members form a healthy quorum.

- clients do not notice a sick member: after a settling time, writes and reads are as fast as the healthy quorum allows,
  whichever server a client started at, and no session is lost. Clients that are deliberately left on the sick member
  may be slow, and so may those of a member that its slow disk has brought to its backlog limit
- sick member is named: it is not the leader, and the leader reports it, and no other member, as unfit until it
  recovers. A member that is only distant is not reported, and may lead if a priority or the operator prefers it
- preferred member leads: without faults, a voter of the highest priority becomes the leader
"""

from __future__ import annotations

import random
from collections import defaultdict
from itertools import cycle
from statistics import median

from tests.methods.simulation import calls
from tests.methods.simulation.client import REGISTERS, Client
from tests.methods.simulation.proxies import NARROW_WINDOW_BYTES
from tests.methods.simulation.windows import has_narrow_window
from tests.zab_raft.core.history import require
from znoded.jute.ops import CreateFlags, Op
from znoded.tree import memory
from znoded.zab_raft.core.progress import Mode

#: The share of runs that end so.
ODDS = 0.2
#: From the onset until clients must be fast again, and how long they are then watched.
SETTLE_S, WATCH_S = 12.0, 1.5
DELAY_S = 0.05
PAUSE_S = 0.1
#: What `status` has to say of each.
SICKNESSES = {
    "slow disk": "fsyncs",
    "hung disk": "fsyncs",
    "little CPU": "CPU",
    "no checkpoint": "checkpoint",
    "little memory": "memory",
    "far away": "",
}
NOT_NOTICED, NAMED = "clients do not notice a sick member", "sick member is named"


class TimedClient(Client):
    """A client that measures its latencies while it creates an ephemeral znode, reads, and deletes the znode in a loop.

    It connects to `server` first. If `stays` is true, it never tries another server.
    """

    def __init__(self, simulation, server, stays=False, timeout_ms=8000):
        super().__init__(simulation, 100 + server.number, is_serializable=False, is_admin=True)
        self.timeout_ms, self.only_server = timeout_ms, server
        self.took_s = defaultdict(list)
        self.errors = set()
        self.connections = 0
        self._stays, self._is_done = stays, False
        path = b"/e%d" % self.number
        self._steps = cycle(
            [
                lambda: calls.create(path, self._value(), CreateFlags.EPHEMERAL),
                lambda: calls.read(Op.EXISTS, REGISTERS[0], False),
                lambda: calls.delete(path),
            ]
        )
        self.start()

    @property
    def has_written_and_read(self):
        return self.took_s.keys() == {"write", "read"}

    def close(self):
        self._is_done = True
        if self.is_connected:
            self._ask(calls.close_session())
        else:
            self.die()

    def _connect(self):
        if self._is_done:
            self.die()
        super()._connect()

    def _lost(self):
        """As Kazoo: after a disconnect it tries any server, and after a failed try another one."""
        if self.connections and not self._is_open and not self._stays:
            tried = self.line.machine_number
            self.only_server = self.simulation.some_server(
                self.world.chance, lambda each: each.is_listening and each.number != tried
            )
        super()._lost()

    def _respond(self, payload):
        super()._respond(payload)
        self.connections += 1
        if not self._stays:
            self.only_server = None

    def _act_later(self):
        if not self._is_done:
            self.world.at(self.world.chance.uniform(0.2, 1.8) * PAUSE_S, "acts", self._act)

    def _act(self):
        if self.is_idle and not self._is_done:
            self._ask(next(self._steps)())
        self._act_later()

    def _answered(self, call):
        super()._answered(call)
        if call.is_done and call.op in (Op.CREATE, Op.DELETE, Op.EXISTS):
            self.took_s["write" if call.is_write else "read"].append(self.world.now_s - call.began_s)
        if call.is_write and call.error:
            self.errors.add(call.error)


class BacklogLag:
    """Notices when a follower lags because it has reached its backlog limit, at which it drops new entries.

    The lag lasts until the leader streams entries to it again, which takes several of the follower's log writes.
    """

    def __init__(self, simulation, machine):
        self._simulation, self._machine = simulation, machine
        self._dropped_index = 0
        #: When it last lagged for that reason.
        self.seen_s = -1.0

    def observe(self):
        running, leader = self._machine.replica._running, self._simulation.leader()
        if running.backpressure.refuses_entries:
            self._dropped_index = running.node.last_index + 1
        if self._dropped_index:
            self.seen_s = self._simulation.world.now_s
            progress = leader and leader.replica._running.node.progress.get(running.node.id)
            if progress and progress.mode is Mode.REPLICATE and progress.match_index >= self._dropped_index:
                self._dropped_index = 0


class SickMembers:
    """Makes a member sick, and checks the clients' latencies and the leader's report.

    It has its own random generator, so its choices do not shift the other random choices of a seed.
    """

    def __init__(self, simulation):
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} sick member")
        self._starved = set()
        self._slow_writes = set()

    def note_slow_writes(self):
        """Remember the log writes in flight when slow disks are mended, since they stay slow."""
        self._slow_writes = set(filter(None, map(_write_in_flight, self._simulation._running())))

    def sicken(self, machine, sickness):
        simulation = self._simulation
        simulation.world.note(f"{machine.number} is sick: {sickness}")
        if sickness == "slow disk":
            machine.disk.write_s = max(0.25, 15 * simulation.trouble.write_s)
        elif sickness == "hung disk":
            simulation.disk_faults.hang(machine)
        elif sickness == "little CPU":
            self._starved.add(machine)
            self._starve(machine, machine.process)
        elif sickness == "no checkpoint" and machine.has_joined:
            simulation.features.catch_up.fail(machine)
        elif sickness == "little memory":
            simulation.features.memory.shrink(machine.number)
        elif sickness == "far away":
            simulation.network.distances_s[machine.number] = DELAY_S

    def _starve(self, machine, process):
        """As under a CPU quota, it runs for 10 ms in each 100."""
        if machine in self._starved and process is not None and machine.process is process:
            world = self._simulation.world
            process.is_paused, machine.trouble_s = True, world.now_s
            world.at(0.09, "gets the CPU", process.resume)
            world.at(0.1, "loses the CPU", lambda: self._starve(machine, process))

    def mend(self):
        self._starved.clear()
        self._simulation.network.distances_s.clear()
        self._simulation.features.memory.unshrink()

    def named(self):
        """What the leader says of unfit members."""
        leader = self._simulation.leader()
        return leader and {each.number: each.unfit for each in leader.replica.members() if each.unfit}

    def await_preferred_leader(self):
        def leads():
            if not self._simulation._has_leader():
                return False
            leader = self._simulation.leader()
            is_chosen = leader.replica._running.fitness.chosen == (leader.voter.id, leader.replica.term)
            return is_chosen or not self.is_outranked(leader)

        self._simulation._await("preferred leader", leads)

    def is_outranked(self, leader):
        voters = [each for each in self._simulation._running() if each.voter.id in leader.replica.configuration.voters]
        return any(each.member.config.priority > leader.member.config.priority for each in voters)

    def finish(self):
        """In some runs, end with a sick member. Not after a bit flip: found only now, that would be a second fault."""
        simulation, chance, leader = self._simulation, self._chance, self._simulation.leader()
        if chance.random() >= ODDS or leader is None or len(leader.replica.configuration.voters) < 3:
            return
        if simulation.disk_faults.victim is None:
            is_limited = simulation.features.memory.is_limited
            sickness = chance.choice([each for each in SICKNESSES if each != "little memory" or is_limited])
            self.check(chance.choice((leader, chance.choice(simulation._running()))), sickness)

    def check(self, machine, sickness):
        """Returns the clients, by the number of the server at which they began."""
        simulation = self._simulation
        clients = {each.number: TimedClient(simulation, each) for each in simulation.servers if each.serves}
        simulation._await("clients at all servers", lambda: all(each.has_written_and_read for each in clients.values()))
        # A disk that is still in a slow write hangs beside the mended ones, which is a reason to move its clients.
        may_move = sickness != "little CPU" or _write_in_flight(machine) in self._slow_writes
        self.sicken(machine, sickness)
        simulation.features.catch_up.write(0.25)
        lag = BacklogLag(simulation, machine)
        observe = lag.observe if sickness == "slow disk" else lambda: None
        simulation.let_pass(SETTLE_S, until=observe)
        for client in clients.values():
            client.took_s.clear()
            client.errors.clear()
        watched_from_s = simulation.world.now_s
        simulation.let_pass(WATCH_S, until=observe)
        if has_narrow_window(simulation.seed):
            # A write waits for the others' turns, so two writes may outlast the watch.
            simulation.let_pass(2 * WATCH_S, until=lambda: all(each.has_written_and_read for each in clients.values()))
        routes = [self._route_of(each) for each in clients.values()]
        delayed = []
        for client, route in zip(clients.values(), routes, strict=True):
            if lag.seen_s > watched_from_s and route == [machine.number]:
                delayed.append(client)
            else:
                self._check_client(client, machine, sickness, self._turns(route, routes), may_move)
                client.close()
        for client in delayed:
            self._check_delayed_client(client, machine, sickness)
            client.close()
        named, words = self.named(), SICKNESSES[sickness]
        require(not machine.leads or self._is_preferred_from_afar(machine, sickness), NAMED, f"it leads: {sickness}")
        require(named is not None and list(named) == [machine.number] * bool(words), NAMED, f"{sickness}: {named}")
        require(words in named.get(machine.number, ""), NAMED, f"{sickness}: {named}")
        tree = simulation.leader().tree
        require(memory.estimate(tree) < tree.memory_limit_bytes, NOT_NOTICED, "a small voter stops all creates")
        simulation.reached["sick member"] += 1
        simulation._end_trouble()
        simulation._await("fit members", lambda: self.named() == {})
        return clients

    def _is_preferred_from_afar(self, machine, sickness):
        """Whether a distant member leads by its priority or by the operator's choice. Both outrank latency."""
        others = [each.member.config.priority for each in self._simulation._running() if each is not machine]
        is_chosen = machine.replica._running.fitness.chosen == (machine.voter.id, machine.replica.term)
        return sickness == "far away" and machine.leads and (is_chosen or machine.member.config.priority > min(others))

    def _route_of(self, client):
        """The numbers of the servers that its writes pass, up to the member that proposes them."""
        route, proxies = [client.line and client.line.machine_number], self._simulation.proxies.hosts
        while route[-1] in proxies and proxies[route[-1]].pipe:
            route.append(proxies[route[-1]].pipe.upstream)
        return route

    def _turns(self, route, routes):
        """How many commits a write may take, where a narrow window admits one write at a member or two at a proxy."""
        if has_narrow_window(self._simulation.seed):
            sharing = [each for each in routes if route[-1] in each]
            proxies = {number for each in sharing for number in each[:-1]}  # their watch receipts take turns too
            return len(sharing) + len(proxies)
        if len(route) > 1 and self._simulation.proxies.window_bytes == NARROW_WINDOW_BYTES:
            return max(1, sum(route[-2] in each for each in routes) / 2)
        return 1

    def _check_delayed_client(self, client, machine, sickness):
        """A client of a member at its backlog limit waits for that member's disk, but must be served."""
        self._simulation.reached["slow disk at its backlog limit"] += 1
        self._simulation.let_pass(2 * WATCH_S, until=lambda: client.has_written_and_read and client.is_connected)
        _check_served(client, _who(client, machine, sickness))

    def _check_client(self, client, machine, sickness, turns, may_move):
        simulation, who = self._simulation, _who(client, machine, sickness)
        _check_served(client, who)
        is_there = client.line.machine_number == machine.number
        require(may_move or client.connections == 1, NOT_NOTICED, f"{who} was moved")
        if (is_there and sickness in ("far away", "little CPU")) or self._is_preferred_from_afar(machine, sickness):
            return
        quorum = len(simulation.leader().replica.configuration.voters) // 2 + 1
        bound_s = 0.035 + (2 + quorum) * simulation.trouble.write_s  # a write waits for the slowest of its disks
        for kind, took_s in client.took_s.items():
            is_fast = median(took_s) < bound_s * (turns if kind == "write" else 1) and max(took_s) < 10 * bound_s
            require(is_fast, NOT_NOTICED, f"a {kind} of {who} takes {median(took_s):.3f} s, up to {max(took_s):.3f} s")


def _write_in_flight(machine):
    began_s = machine.replica._running.log.queue.began_s
    return None if began_s is None else (machine.number, began_s)


def _who(client, machine, sickness):
    return f"client {client.number} beside member {machine.number} ({sickness})"


def _check_served(client, who):
    require(client.sessions == 1, NOT_NOTICED, f"{who} lost its session")
    require(client.has_written_and_read and client.is_connected, NOT_NOTICED, f"{who} is not served")
