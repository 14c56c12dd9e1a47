"""Simulates reconnect storms: all clients of a failed server reconnect to one server at the same time.

That server's backlog of handshakes lasts longer than the session timeout, so the leader has to delay the expiry of
those sessions. This delay is the "hold". In a "flood", other connections keep the backlog from ever ending.

- sessions survive storms: no running client loses its session while it waits
- no handshake is wasted: at most a fifth of the handshakes are done for clients that have given up
- sessions end in time: the hold does not delay the expiry of a dead client that was connected to a healthy server
- a hold ends: the session of a dead client of the failed server expires after the backlog, or at the hold's limit if
  the backlog never ends
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from tests.methods.simulation import unserved
from tests.methods.simulation.client import HANDSHAKE_TIMEOUT_S
from tests.methods.simulation.connected import IdleHolder
from tests.methods.simulation.machine import Machine
from tests.methods.simulation.trouble import MAX_HOLD_MS, TICK_MS
from tests.zab_raft.core.history import require

if TYPE_CHECKING:
    from tests.methods.simulation.proxies import Server
    from tests.methods.simulation.simulation import Simulation

#: The share of runs that end with a storm, and of storms that end in a flood.
ODDS = 0.25
FLOOD_ODDS = 0.3
FAULTS = ("kill", "power cut", "pause", "restart of all", "lost quorum")
TIMEOUT_S = 1.5
#: The latest expiry without a hold, counted from a death or an election: with the margin for a silent server.
EXPIRY_S = 1.5 * TIMEOUT_S + TICK_MS / 1000
#: The storm's handshakes take twice the timeout and more.
CLIENTS, COST_S = 24, 0.15
#: What a storm adds to the length of a run: up to 25 s of the largest cluster.
EVENTS = 150_000
#: Above the numbers of all other clients.
FIRST_HOLDER = 100


class Storms:
    """Causes a reconnect storm and checks which sessions survive it. Some random runs end with one."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._handshakes = simulation.features.handshakes
        self._chance = random.Random(f"{simulation.seed} storms")
        self._holders: list[IdleHolder] = []
        self._floods = False

    def finish(self) -> None:
        simulation, chance = self._simulation, self._chance
        if chance.random() < ODDS:
            simulation._await("leader before the storm", self._is_whole)
            victim = chance.choice([*simulation._running(), simulation.leader(), *simulation.proxies.hosts.values()])
            fault, is_flooded = chance.choice(FAULTS), chance.random() < FLOOD_ODDS
            self.run(fault, victim, chance.choice(self.targets(victim)), is_flooded)

    def _is_whole(self) -> bool:
        simulation = self._simulation
        simulation.operator.start_late_members()
        are_serving = all(each.serves for each in simulation.proxies.hosts.values())
        return simulation._has_leader() and simulation.has_all_voters() and are_serving

    def targets(self, victim: Server) -> list[Server]:
        """The servers that do not depend on `victim`; if there is none, itself."""
        members = [each for each in self._simulation._running() if each is not victim]
        numbers = {each.number for each in members}
        proxies = [each for each in self._simulation.proxies.hosts.values() if each.pipe and each is not victim]
        return [*members, *(each for each in proxies if each.pipe.upstream in numbers)] or [victim]

    def run(self, fault: str, victim: Server, target: Server, is_flooded: bool) -> None:
        simulation, world, handshakes = self._simulation, self._simulation.world, self._handshakes
        world.max_events += EVENTS
        dead, *waiting = self._holders_at(victim, 1 + CLIENTS)
        early, late = self._holders_at(target, 2)
        sessions, late_line = {each: each.session_id for each in waiting}, late.line
        for holder in waiting:
            holder.only_server = target
        lines = [each.line for each in waiting]
        world.note(f"storm: {fault} at {victim.number}, whose clients go to {target.number}")
        simulation.reached[f"storm after a {fault}"] += 1
        cost_before_s, handshakes.cost_s, began_s = handshakes.cost_s, COST_S, world.now_s
        # Right after a freeze, the leader cannot tell a new request from one that waited in a socket during it.
        since_resume_s = began_s - max(each.resumed_s for each in simulation._running())
        is_after_freeze = simulation.reached["freeze"] and since_resume_s < TICK_MS / 1000
        early.die()
        self._strike(fault, victim)
        world.at(0.01, "dies with its server", dead.die)

        def are_back() -> bool:
            return all(each.is_idle and each.line is not line for each, line in zip(waiting, lines, strict=True))

        def is_target_healthy() -> bool:
            """It has neither restarted nor lost its lease."""
            return late.line is late_line and late_line.is_served

        simulation._await("backlog", lambda: any(each.is_idle and each.line not in lines for each in waiting))
        handshakes.wasted.clear()
        self._flood_after(are_back, target)  # strangers keep the backlog up
        if is_target_healthy() and not is_after_freeze:
            self._require_end(early, began_s, EXPIRY_S, "sessions end in time")
        if is_target_healthy():
            simulation.reached["death during a storm"] += 1
            unserved.dies(simulation, late)
        simulation._await("end of the storm", lambda: self._floods)
        live = simulation.reference.state(simulation.reference.last).sessions
        lost = [each.number for each, session_id in sessions.items() if session_id not in live]
        require(not lost, "sessions survive storms", f"the running clients {lost} lost their sessions")
        wasted, total = handshakes.wasted[True], handshakes.wasted.total()
        require(wasted <= total / 5, "no handshake is wasted", f"{wasted} of {total} were")

        for holder in self._holders:
            holder.die()
        if is_flooded:
            simulation.reached["flood"] += 1
            self._require_end(dead, began_s + TIMEOUT_S, EXPIRY_S + MAX_HOLD_MS / 1000, "a hold ends")
        self._floods, handshakes.cost_s = False, cost_before_s
        self._require_end(dead, world.now_s + HANDSHAKE_TIMEOUT_S, EXPIRY_S, "a hold ends")
        simulation._await("expiry of all holders", lambda: all(map(self._has_expired, self._holders)))
        simulation._await("leader after the storm", simulation._has_leader)

    def _holders_at(self, server: Server, count: int) -> list[IdleHolder]:
        holders = [IdleHolder(self._simulation, FIRST_HOLDER + len(self._holders) + each) for each in range(count)]
        self._holders += holders
        for holder in holders:
            holder.timeout_ms, holder.only_server = round(TIMEOUT_S * 1000), server
            holder.start()
        simulation = self._simulation
        simulation._await("new holders", lambda: all(each.is_idle for each in holders) and simulation.leader())
        return holders

    def _strike(self, fault: str, victim: Server) -> None:
        simulation, world = self._simulation, self._simulation.world
        members, voters = simulation._running(), simulation.leader().replica.configuration.voters
        if fault == "pause":
            victim.pause()
            world.at(TIMEOUT_S, "goes on", victim.resume)
        elif fault == "lost quorum" and len(voters) > 1 and isinstance(victim, Machine):
            simulation.network.cut(*((a.number, b.number) for a in members for b in members if a is not b))
            world.at(TIMEOUT_S, "heals", simulation.network.heal)
        else:
            for server in dict.fromkeys([victim, *(members if fault == "restart of all" else ())]):
                server.end(is_heard=fault != "power cut")
                world.at(self._chance.uniform(0.05, 0.5), "starts again", partial(_start, server))

    def _flood_after(self, condition: Callable[[], bool], target: Server) -> None:
        world = self._simulation.world

        def flood() -> None:
            if self._floods:
                self._handshakes.stranger(target, HANDSHAKE_TIMEOUT_S)
                world.at(COST_S / 2, "floods", flood)

        self._floods = condition()
        world.at(0.02, "floods", flood if self._floods else partial(self._flood_after, condition, target))

    def _has_expired(self, holder: IdleHolder) -> bool:
        return holder.session_id not in self._simulation.reference.state(self._simulation.reference.last).sessions

    def _require_end(self, holder: IdleHolder, since_s: float, within_s: float, rule: str) -> None:
        """The session ends that long after `since_s`, or after the last election."""
        simulation = self._simulation
        while not self._has_expired(holder):
            simulation._await("leader", simulation.leader)
            leader = simulation.leader()
            late_s = simulation.world.now_s - max(since_s, leader.leads_since_s) - within_s / leader.rate
            require(late_s <= 0, rule, f"the session of the dead client {holder.number} lives on")
            simulation.let_pass(0.02)


def _start(server: Server) -> None:
    if not server.runs:
        server.start()
