"""Gives simulated members different local settings, and edits them at random. An edit applies from the next start.

- settings are the leader's: every member applies commands with the settings of the term's leader, not with its own
"""

from __future__ import annotations

import random
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from tests.methods.simulation.reference import Step
from tests.zab_raft.core.history import require
from znoded.common.feature_level import Level
from znoded.config import Config
from znoded.tree import keyspace
from znoded.tree.commands import Command
from znoded.tree.tree import Tree

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

#: The share of runs in which the members' settings differ.
ODDS = 0.5
#: How likely a member has its own value for a key.
KEY_ODDS = 0.35
#: Of those runs, the share with zones and priorities.
PLACES_ODDS = 0.3
EDIT_EVERY_S = 1.5
#: Many are smaller than a file may say, so that a short run reaches them.
VALUES: dict[str, tuple[Any, ...]] = {
    "batch_delays": (False,),
    "tick_ms": (300,),
    "cluster.election_ms": (500,),
    "history.bytes": (2_000,),
    "history.retention_ms": (1_000,),
    "limits.children_bytes": (60, 120),
    "limits.keyspace_bytes": (0, 1_500, 2_500, 3_500),
    "limits.outstanding_per_connection": (1, 2),
    "limits.session_timeout_max_ms": (2_000,),
    "log.checkpoint_interval_ms": (500,),
    "tree.enforce_quota": (False,),
    "tree.sweep_interval_ms": (300,),
    "tree.ttl_nodes": (False,),
}


def has_own_settings(seed: int) -> bool:
    return random.Random(f"{seed} own settings").random() < ODDS


class Settings:
    """Draws each member's settings, zone and priority, and checks at each new term that the leader's settings apply."""

    def __init__(self, simulation: Simulation, may_differ: bool) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} settings")
        self.differ = may_differ and has_own_settings(simulation.seed)
        self._values: dict[int, dict[str, Any]] = {}
        self._in_force: object = None
        #: The zone and the priority of members.
        self.places: dict[int, tuple[str, int]] = {}
        chance = random.Random(f"{simulation.seed} places")
        if self.differ and chance.random() < PLACES_ODDS:
            self.places = {number: (chance.choice("ab"), chance.choice((0, 100, 200))) for number in range(1, 7)}
            for host in simulation.proxies.hosts.values():
                host.zone = chance.choice("abc")

    def of(self, number: int, config: Config) -> Config:
        if self.differ and number not in self._values:
            keys = [key for key in VALUES if self._chance.random() < KEY_ODDS]
            self._values[number] = {key: self._chance.choice(VALUES[key]) for key in keys}
        for key, value in self._values.get(number, {}).items():
            table, _, name = key.rpartition(".")
            changes = {table: replace(getattr(config, table), **{name: value})} if table else {name: value}
            config = replace(config, **changes)
        if number in self.places and (own := config.cluster.members.get(number)):
            zone, priority = self.places[number]
            members = {**config.cluster.members, number: replace(own, zone=zone, priority=priority)}
            config = replace(config, cluster=replace(config.cluster, members=members))
        return config

    def start(self) -> None:
        if self.differ:
            self._simulation.world.at(self._chance.expovariate(1 / EDIT_EVERY_S), "edits", self._edit)

    def _edit(self) -> None:
        if not self._simulation.is_calm:
            self._values.pop(self._chance.choice(list(self._simulation.machines)), None)
            self.start()

    def applied(self, tree: Tree, step: Step) -> None:
        leader = self._simulation.leader()
        if step.op != Command.NEW_TERM or leader is None or leader.replica.term != tree.term:
            return
        config, options = leader.member.config, tree.options
        wanted = config.tree.ttl_nodes, config.tree.enforce_quota, config.limits.children_bytes
        found = options.ttl_nodes, options.enforce_quota, options.children_bytes
        require(
            found == wanted,
            "settings are the leader's",
            f"member {leader.number} leads with {wanted}, and {found} is in force",
        )
        setting = config.limits.keyspace_bytes
        if tree.level >= Level.ONE_ENGINE:
            limit = keyspace.DEFAULT_LIMIT_BYTES if setting is None else setting or keyspace.NO_LIMIT
            require(
                tree.keyspace_limit_bytes == limit,
                "settings are the leader's",
                f"the keyspace limit is not {setting}, the leader's",
            )
        self._simulation.reached["other settings in force"] += self._in_force not in (None, (wanted, setting))
        self._in_force = wanted, setting
