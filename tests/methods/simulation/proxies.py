"""Creates the proxies of a run, injects faults into them, and checks that they end with the members' tree."""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from tests.methods.simulation.machine import Machine
from tests.methods.simulation.pipes import Direction
from tests.methods.simulation.proxy_host import ProxyHost
from tests.methods.simulation.proxy_witness import ProxyWitness
from tests.methods.simulation.versions import LAST_RELEASED
from tests.methods.simulation.world import Process
from tests.tree.tables import state
from tests.zab_raft.core.history import require

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

#: The share of seeds with proxies.
PROXY_ODDS = 1 / 3
#: With this one, no seed has proxies that had failed before proxies were simulated: those runs stay as they were.
SALT = 14504
#: Members have lower numbers.
FIRST_PROXY = 21
WHOLE_BACKLOG_BYTES = 32 << 20
#: A proxy's window with room for about two writes.
NARROW_WINDOW_BYTES = 200
#: A client with this timeout has to keep its connection while its proxy finds that the upstream is cut off.
PATIENT_MS = 3000
#: So long a cell has to be calm for a change of upstream to be the only trouble.
CALM_S = 0.3

Server = Machine | ProxyHost


def has_proxies(seed: int) -> bool:
    return random.Random(f"{seed} proxies {SALT}").random() < PROXY_ODDS


class Proxies:
    """A run's proxies: none, or one to three. A proxy's upstreams are the members, other proxies, or both.

    At random times a proxy is killed, drained, paused, slowed, cut off or given a wrong wall clock. The choices come
    from a separate random generator, so they do not use up the random numbers of the rest of the run.
    """

    def __init__(self, simulation: Simulation, is_wanted: bool) -> None:
        self.simulation = simulation
        self.chance = chance = random.Random(f"{simulation.seed} proxies")
        self.witness = ProxyWitness(self)
        self.hosts: dict[int, ProxyHost] = {}
        #: Of members and proxies.
        self.backlog_bytes = WHOLE_BACKLOG_BYTES
        #: How much a proxy has its upstream propose at a time.
        self.window_bytes = chance.choice((8 << 20, 8 << 20, NARROW_WINDOW_BYTES))
        self._pause_s = chance.choice((0.25, 0.7))
        kinds = (self._kill, self._stop, self._pause, self._set_clock, self._slow_down, self._cut, self._break_off)
        self._weights: dict[Callable[[ProxyHost], None], int] = {kind: chance.choice((0, 1, 3)) for kind in kinds}
        self._weights[self._block] = chance.choice((0, 1, 3))
        self._weights[self._break_above] = chance.choice((1, 3))
        self._weights[self._mend] = 1 + sum(self._weights.values()) // 2
        if not is_wanted:
            return
        self.backlog_bytes = chance.choice((WHOLE_BACKLOG_BYTES, WHOLE_BACKLOG_BYTES, 3000, 500))
        trouble = simulation.trouble
        # With those that may join, as an operator would keep the list.
        members = list(range(1, trouble.members + (2 if trouble.change else trouble.learners) + 1))
        numbers = list(range(FIRST_PROXY, FIRST_PROXY + chance.choice((1, 1, 2, 2, 3))))
        for number in numbers:
            earlier = list(self.hosts)
            # The last is one list for all, with which a proxy can dial itself, or one that follows it.
            upstreams = chance.choice((members, earlier, earlier, members + earlier, members + numbers))
            self.hosts[number] = ProxyHost(self, number, upstreams or members)

    @property
    def keeps_all(self) -> bool:
        """No backlog drops a command."""
        return self.backlog_bytes == WHOLE_BACKLOG_BYTES

    def server(self, number: int) -> Server:
        return self.hosts[number] if number in self.hosts else self.simulation.machines[number]

    def acceptor_at(self, number: int) -> Server | None:
        """Who takes proxies at the address with this number. Older releases do not."""
        machine = self.simulation.machines.get(number)
        if machine is None:
            return self.hosts.get(number)
        return machine if machine.has_joined and machine.level >= LAST_RELEASED else None

    def process_ended(self, process: Process, is_heard: bool) -> None:
        for host in self.hosts.values():
            for pipe in host.pipes:
                pipe.process_ended(process, is_heard)

    def sound_since(self, host: ProxyHost, hops: int = 0) -> tuple[Machine, float] | None:
        """Return the member at the top of a proxy's chain of upstreams, and since when the chain has had no fault.

        Return None if it has one now.
        """
        pipe = host.pipe
        if pipe is None or hops > len(self.hosts) or not host.serves or host.is_impaired(pipe.upstream):
            return None
        if not all(end.is_open for end in pipe.ends):
            return None
        since_s = max(host.trouble_s, host.follows_since_s, pipe.late_until_s)
        server = self.server(pipe.upstream)
        if isinstance(server, Machine):
            return server, since_s
        above = self.sound_since(server, hops + 1)
        return above and (above[0], max(above[1], since_s))

    # ---- trouble

    def start(self) -> None:
        if self.hosts:
            self.tidy()
            self.witness.look()
            self.simulation.world.at(self._pause_s, "a proxy's trouble", self._make_trouble)

    def _make_trouble(self) -> None:
        if self.simulation.is_calm:
            return
        self.strike()
        self.simulation.world.at(self.chance.expovariate(1 / self._pause_s), "a proxy's trouble", self._make_trouble)

    def strike(self) -> None:
        """Inject one random fault into a random proxy, or repair that proxy."""
        (kind,) = self.chance.choices(list(self._weights), list(self._weights.values()))
        kind(self.chance.choice(list(self.hosts.values())))

    def _kill(self, host: ProxyHost) -> None:
        self.simulation.reached["proxy killed"] += host.runs
        host.end(is_heard=self.chance.random() < 0.7)
        if self.chance.random() < 0.5:
            host.start()

    def _stop(self, host: ProxyHost) -> None:
        if host.serves and not host.is_stopping:
            self.simulation.reached["proxy drained"] += 1
            host.stop()

    def _pause(self, host: ProxyHost) -> None:
        self.simulation.reached["proxy paused"] += host.serves
        host.pause()

    def _set_clock(self, host: ProxyHost) -> None:
        host.wall_offset_s = self.chance.choice((-3600.0, -0.5, 0.0, 3600.0))
        if host.process is not None:
            host.process.wall_offset_s = host.wall_offset_s

    def _directions(self, host: ProxyHost) -> tuple[Direction, ...]:
        return self.chance.choice(((host.up,), (host.down,), (host.up, host.down)))

    def _slow_down(self, host: ProxyHost) -> None:
        self.simulation.reached["proxy slowed"] += 1
        for direction in self._directions(host):
            if self.chance.random() < 0.5:
                direction.delay_s = self.chance.choice((0.02, 0.1, 0.3, 1.0))
            else:
                direction.bytes_per_s = self.chance.choice((1_000, 5_000, 20_000))
        host.note(f"is slowed: up {host.up}, down {host.down}")

    def _cut(self, host: ProxyHost) -> None:
        self.simulation.reached["proxy cut off"] += 1
        upstreams = [host.pipe.upstream] if host.pipe and self.chance.random() < 0.6 else host.upstreams
        for direction in self._directions(host):
            direction.cuts.update(upstreams)
        host.note(f"is cut off: up {host.up}, down {host.down}")

    def _block(self, host: ProxyHost) -> None:
        """In one direction its connections to the upstream stall for ever, or large writes are lost on any."""
        direction = self.chance.choice((host.up, host.down))
        if host.pipe is not None and self.chance.random() < 0.5:
            self.simulation.reached["stalled proxy connection"] += 1
            # With the stream, the connection for reports and those of a search, if there are any.
            direction.stalled.update(pipe for pipe in host.pipes if pipe.upstream == host.pipe.upstream)
        else:
            self.simulation.reached["large writes of a proxy lost"] += 1
            direction.max_bytes = self.chance.choice((100, 400))
        host.note(f"is blocked: up {host.up}, down {host.down}")

    def _break_off(self, host: ProxyHost) -> None:
        if host.pipe is not None:
            host.note("loses its connection")
            host.pipe.break_off()

    def _break_above(self, host: ProxyHost) -> None:
        """The member that it follows reaches no other for less than an election timeout: reports are lost."""
        simulation, network = self.simulation, self.simulation.network
        if host.pipe is None:
            return
        ways = {(host.pipe.upstream, number) for number in simulation.machines} - network.cuts
        network.cut(*ways)
        for link in network.links():
            if link.owner.number == host.pipe.upstream:
                link.break_off()
        simulation.world.at(self.chance.uniform(0.05, 0.3), "reaches them again", partial(network.open, ways))

    def _mend(self, host: ProxyHost) -> None:
        host.heal()
        host.resume()
        if not host.runs:
            host.start()

    # ---- the end

    def end_trouble(self) -> None:
        for host in self.hosts.values():
            self._mend(host)

    def tidy(self) -> None:
        """All proxies run."""
        for host in self.hosts.values():
            if not host.runs:
                host.start()

    def can_follow(self, host: ProxyHost, members: set[int]) -> bool:
        """Whether its list of upstreams leads to the cluster: most of them have to, if it has a copy of another one."""
        cluster = self.simulation.clusters.current
        assert cluster is not None
        following = {
            each.number for each in self.hosts.values() if each.pipe and each.member.backend.cluster_id == cluster.id
        }
        count = len((members | following - {host.number}).intersection(host.upstreams))
        is_new = not host.runs or host.member.backend.cluster_id in ("", cluster.id)
        return count > (0 if is_new else len(host.upstreams) / 2)

    def have_caught_up(self, machine: Machine) -> bool:
        return all(
            host.serves
            and not host.member.backend.fault
            and not host.member.backend.outstanding
            and host.tree.zxid == machine.tree.zxid
            for host in self.hosts.values()
        )

    def check_end(self, machine: Machine) -> None:
        """Check that every proxy has this member's tree and cluster id. Call this once they have caught up."""
        for host in self.hosts.values():
            oldest = max(host.tree.history.oldest, machine.tree.history.oldest)
            is_same = state(host.tree, oldest) == state(machine.tree, oldest)
            require(
                is_same,
                "proxy copy is exact",
                f"proxy {host.number} has caught up, and differs from member {machine.number}",
            )
            is_same = host.member.backend.cluster_id == machine.member.backend.cluster_id
            require(
                is_same, "proxy copy is exact", f"proxy {host.number} has the tree of one cluster and the id of another"
            )
            self.simulation.reached["change of upstream"] += host.member.backend.changes
            self.simulation.reached["chain"] += host.pipe is not None and host.pipe.upstream in self.hosts

    def change_upstream(self) -> None:
        """In a healthy cluster under load, have a proxy lose its upstream, and check that no proxy drops a client."""
        simulation = self.simulation
        host = self.chance.choice(list(self.hosts.values()))
        simulation.is_quiet = False
        simulation.let_pass(CALM_S)
        if host.pipe is None:
            return
        others = [self.acceptor_at(number) for number in host.upstreams if number != host.pipe.upstream]
        is_cut = any(isinstance(each, Machine) for each in others) and self.chance.random() < 0.5
        lines = [
            client.line
            for client in simulation.clients
            if client.line is not None and client.is_connected and client.line.machine_number in self.hosts
            if client.timeout_ms >= PATIENT_MS or not is_cut
        ]
        changes = host.member.backend.changes
        snapshots = simulation.reached["proxy snapshot"]
        if is_cut:
            self.chance.choice((host.up, host.down)).cuts.add(host.pipe.upstream)
            host.note("is cut off from its upstream")
        else:
            self._break_off(host)
        upstream = host.member.backend
        simulation._await("new upstream", lambda: upstream.changes > changes and not upstream.fault)
        simulation.let_pass(CALM_S)
        if simulation.reached["proxy snapshot"] == snapshots:
            for line in lines:
                require(
                    line not in self.witness.dismissed,
                    "proxy keeps its clients",
                    f"proxy {line.machine_number} sent a client away at a change",
                )
            simulation.reached["connection kept at a change"] += len(lines)
        host.heal()
