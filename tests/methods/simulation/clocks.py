"""Skews the machines' wall clocks, and checks that the skew does no harm.

- time is the leader's: a command's timestamp comes from the leader's wall clock, never from a follower's
- no early TTL expiry: a TTL node lives for its whole TTL, whichever member leads
"""

from __future__ import annotations

import random
from collections import defaultdict
from typing import TYPE_CHECKING

from tests.methods.simulation.calls import TTL_MS
from tests.methods.simulation.world import EPOCH_S
from tests.zab_raft.core.history import require
from znoded.jute.ops import EventType, Op
from znoded.tree.commands import HEAD
from znoded.tree.tree import Tree

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

#: The share of runs whose machines start with different clocks. In the others a clock may still be set later.
SKEWED_ODDS = 0.5
OFFSETS_S = (0.0, -90.0, 90.0, -3600.0, 3600.0)
#: A command is applied at most so long after it got its time; less than the difference of two offsets.
LATENCY_S = 80.0
ROUNDING_S = 0.002


class Clocks:
    """Draws each machine's initial wall clock offset, and checks each command when it is first applied."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} clocks")
        self._is_skewed = self._chance.random() < SKEWED_ODDS
        #: All offsets that each machine's clock ever had.
        self._offsets_s: defaultdict[int, set[float]] = defaultdict(set)
        self._leaders: dict[int, int] = {}
        self._created_s: dict[bytes, float] = {}
        self._created_wall_s: dict[bytes, float] = {}
        self._started: object = None
        self._checked_zxid = 0

    def first_offset_s(self) -> float:
        return self._chance.choice(OFFSETS_S) if self._is_skewed else 0.0

    def history_lost(self) -> None:
        """Forget the TTL nodes' creation times: after a restore or recovery, a path may name an earlier node again."""
        self._created_s.clear()

    def look(self, machine: Machine) -> None:
        """Record the machine's clock offset and whether it leads. Called after each event in its process."""
        self._offsets_s[machine.number].add(machine.wall_offset_s)
        if machine.leads:
            self._leaders[machine.replica.term] = machine.number
        if machine.replica.standalone and machine.process is not self._started and machine.member.availability.serving:
            self._started = machine.process
            for path, created_s in self._created_s.items():  # it trusts its wall clock for the time that it was down
                self._created_s[path] = min(created_s, self._created_wall_s[path] - EPOCH_S - machine.wall_offset_s)

    def applied(self, tree: Tree, command: bytes) -> None:
        if tree.zxid <= self._checked_zxid:
            return
        self._checked_zxid = tree.zxid
        now_s = self._simulation.world.now_s
        time_ms, _, _, _, op, _ = HEAD.unpack_from(command)
        leader = self._leaders.get(tree.term)
        if op > 0 and leader is not None:
            ages_s = [EPOCH_S + offset_s + now_s - time_ms / 1000 for offset_s in self._offsets_s[leader]]
            is_leaders = any(-ROUNDING_S < age_s < LATENCY_S for age_s in ages_s)
            require(
                is_leaders,
                "time is the leader's",
                f"the time of zxid {tree.zxid} is not that of member {leader}, the leader",
            )
        for event_type, path, _ in tree.events:
            if op == Op.CREATE_TTL and event_type == EventType.NODE_CREATED:
                self._created_s[path], self._created_wall_s[path] = now_s, time_ms / 1000
            elif op == Op.DELETE_CONTAINER and event_type == EventType.NODE_DELETED and path in self._created_s:
                self._simulation.reached["TTL node expired"] += 1
                age_s = now_s - self._created_s.pop(path)
                require(
                    age_s > TTL_MS / 1000 - ROUNDING_S,
                    "no early TTL expiry",
                    f"{path.decode()} expired after {age_s:.3f} s",
                )
