"""Simulates storage outages (hung, full or slow disks) that outlast session timeouts, in an otherwise healthy cluster.

- sessions survive outages: no running client loses its session to an outage
- dead sessions expire: a dead client's session expires, even while the disks are slow or the outages repeat
"""

from __future__ import annotations

import random
from functools import partial
from typing import TYPE_CHECKING

from tests.methods.simulation import unserved
from tests.methods.simulation.blocked_streams import EXPIRY_S
from tests.methods.simulation.connected import IdleHolder, ping_late
from tests.zab_raft.core.history import require

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

#: The shares of runs that end with an outage, with a late ping, and with a dead or refused client.
ODDS = 0.25
LATE_PING_ODDS = 0.15
UNSERVED_ODDS = 0.3
FAULTS = ("paused", "full", "slow")
SCOPES = ("leader", "one follower", "followers", "all")
TIMEOUT_MS = 1500
TIMEOUT_S = TIMEOUT_MS / 1000
#: The disk takes 0.2 to 2 times this for a write: up to half of the timeout.
SLOW_WRITE_S = 0.35
#: Between two outages: too short for a session to time out.
RESPITE_S = 0.8
#: A dead client's session may outlive so many outages.
MAX_OUTAGES = 8
#: Above the numbers of all other clients.
FIRST_HOLDER = 20


class Outages:
    """Runs the session tests at the end of some runs: one long outage, repeated outages, or a dead or refused client.

    A test of a ping that comes late in the session timeout may run first. Each test starts its own `IdleHolder`
    clients, which end with it.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} outages")
        self._holders: list[IdleHolder] = []

    def finish(self) -> None:
        chance = self._chance
        if chance.random() < LATE_PING_ODDS:
            holder = self.holder()
            ping_late(self._simulation, holder, chance.uniform(0.5, 0.93))
            holder.die()
        if chance.random() < ODDS:
            chance.choice((self.once, self.once, self.repeatedly))(chance.choice(FAULTS), chance.choice(SCOPES))
        elif chance.random() < UNSERVED_ODDS:
            chance.choice((unserved.dies, partial(unserved.is_refused, obstacle="drains")))(
                self._simulation, self.holder()
            )

    def holder(self) -> IdleHolder:
        """A new client that has its ephemeral."""
        holder = IdleHolder(self._simulation, FIRST_HOLDER + len(self._holders))
        self._holders.append(holder)
        holder.timeout_ms = TIMEOUT_MS
        holder.start()
        self._simulation._await("new holder", lambda: holder.is_idle)
        return holder

    def _has_all_voters(self) -> bool:
        self._simulation.operator.start_late_members()
        return self._simulation.has_all_voters()

    def once(self, fault: str, scope: str) -> None:
        """One client dies, and others keep trying.

        If nothing commits, one of them tries only a member that is hit, and two return only after the outage. One of
        these backs off once it is disconnected. The other's timeout is nearly over when the outage begins.
        """
        simulation, world = self._simulation, self._simulation.world
        simulation._await("promotion of new voters", self._has_all_voters)  # it would change what a quorum is
        dead, patient, late, *eager = (self.holder() for _ in range(6))
        sessions = {each: each.session_id for each in (patient, late, *eager)}
        disks, lasts_s = self._machines(scope), self._chance.uniform(2.0, 3.0) * TIMEOUT_S
        if fault != "slow" and self._are_quorum(disks):
            late.leave()  # the resume is the last that is heard of it
            simulation._await("resumed holder", lambda: late.is_idle)
            returns_s = world.now_s + 0.7 * TIMEOUT_S + lasts_s + TIMEOUT_S / 3
            late.backs_off_until_s = patient.backs_off_until_s = returns_s
            late.leave()
            simulation.let_pass(0.7 * TIMEOUT_S)
        stranded = None
        if self._are_quorum(disks):
            eager[0].only_server = disks[0]
            if disks[0].member.availability.rejects_clients:  # as during a snapshot, which may outlast the outage
                stranded = eager[0]
        eager[0].leave()
        dead.die()
        self._begin(fault, disks)
        simulation.let_pass(lasts_s)
        if fault == "slow":
            simulation._await("expiry on slow disks", partial(self._has_expired, dead))
        self._end(dead, sessions, stranded)

    def repeatedly(self, fault: str, scope: str) -> None:
        """The outages go on until the dead client's session has expired."""
        simulation = self._simulation
        dead, *eager = (self.holder() for _ in range(4))
        sessions = {each: each.session_id for each in eager}
        dead.die()
        count = 0
        while count < 3 or not self._has_expired(dead):
            count += 1
            require(
                count <= MAX_OUTAGES,
                "dead sessions expire",
                f"a dead client's session has outlived {MAX_OUTAGES} outages",
            )
            machines = self._machines(scope)
            term = simulation.leader().replica.term
            self._begin(fault, machines)
            simulation.let_pass(self._chance.uniform(0.5, 1.2) * TIMEOUT_S)
            simulation.disk_faults.mend()
            simulation.let_pass(RESPITE_S)
            leader = simulation.leader()
            if leader is None or leader.replica.term != term:  # each election gives every session a full timeout
                simulation._await("leader after the outage", lambda: simulation.leader() is not None)
                simulation.let_pass(TIMEOUT_S + EXPIRY_S, until=partial(self._has_expired, dead))
                require(
                    self._has_expired(dead),
                    "dead sessions expire",
                    "a new leader does not expire a dead client's session",
                )
        self._end(dead, sessions)

    def _machines(self, scope: str) -> list[Machine]:
        simulation = self._simulation
        simulation._await("leader before the outage", lambda: simulation.leader() is not None)
        running, leader = simulation._running(), simulation.leader()
        followers = [each for each in running if each is not leader]
        chosen = {"leader": [leader], "one follower": followers[:1], "followers": followers, "all": running}[scope]
        return chosen or running

    def _are_quorum(self, machines: list[Machine]) -> bool:
        """Whether nothing commits without them."""
        voters = self._simulation.leader().replica.configuration.voters
        return 2 * len(voters - {each.voter.id for each in machines}) <= len(voters)

    def _begin(self, fault: str, machines: list[Machine]) -> None:
        simulation = self._simulation
        simulation.world.note(f"outage: the disks of {[each.number for each in machines]} are {fault}")
        simulation.reached[f"outage by {fault} disks"] += 1
        for machine in machines:
            if fault == "slow":
                machine.disk.write_s = SLOW_WRITE_S
            else:
                (simulation.disk_faults.hang if fault == "paused" else simulation.disk_faults.fill)(machine)

    def _has_expired(self, holder: IdleHolder) -> bool:
        return holder.session_id in self._simulation.reference.ended

    def _end(self, dead: IdleHolder, sessions: dict[IdleHolder, int], stranded: IdleHolder | None = None) -> None:
        """`stranded` may lose its session: its only member refused clients before the outage already."""
        simulation = self._simulation
        simulation.world.note("the outage ends")
        simulation.disk_faults.mend()
        simulation._await("expiry after the outage", partial(self._has_expired, dead))
        simulation._await("holders after the outage", lambda: all(each.is_idle for each in sessions))
        live = simulation.reference.state(simulation.reference.last).sessions  # a restore may use an ended id again
        lost = [each.number for each, session_id in sessions.items() if session_id not in live and each is not stranded]
        require(not lost, "sessions survive outages", f"the running clients {lost} lost their sessions to an outage")
        for holder in sessions:
            holder.die()
        simulation._await("expiry of all holders", lambda: all(map(self._has_expired, sessions)))
        simulation._await("leader after the outage", simulation._has_leader)
