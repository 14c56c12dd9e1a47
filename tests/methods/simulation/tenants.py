"""Adds a tenant to some simulator runs, and sends a share of the clients' requests to it.

The superuser creates the tenant and keeps changing its policy: roles, quotas and the handling of secrets. Some tenants
also have rate limits. `rules.py` checks roles and sizes. This module checks:

- write rate: no server answers more of the tenant's writes than its rate limit allows
"""

from __future__ import annotations

import base64
import hashlib
import json
import random
from typing import TYPE_CHECKING, Any

from tests.methods.simulation import calls, rules
from tests.methods.simulation.calls import Call, WatchKind
from tests.methods.simulation.rules import (
    DELAY,
    INNER,
    LIMITS,
    LOCK,
    NOTICE,
    POLICY,
    QUOTA,
    SETTINGS,
    TOP,
    Rules,
    is_within,
)
from tests.methods.simulation.world import Process
from tests.zab_raft.core.history import require
from znoded.access.rates import BURST_S
from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import CreateFlags, Op
from znoded.tree.acl import Identity

if TYPE_CHECKING:
    from tests.methods.simulation.client import Client
    from tests.methods.simulation.simulation import Simulation

#: The share of runs with a tenant, and of their requests that go to it.
ODDS = 0.4
REQUEST_ODDS = 0.4
#: The share of tenants with rates.
RATE_ODDS = 0.4
WRITES_PER_SECOND, READS_PER_SECOND = 4, 10
PATHS = (b"/t/a", b"/t/b", b"/t/q/a", b"/t/q/b", b"/t/q/c")
_MIX = {"create": 6, "set": 5, "delete": 2, "lock": 3, "unlock": 1, "read": 6, "watch": 1, "policy": 2, "setting": 2}


def has_tenant(seed: int) -> bool:
    return random.Random(f"{seed} has a tenant").random() < ODDS


def has_rates(seed: int) -> bool:
    return has_tenant(seed) and random.Random(f"{seed} rates").random() < RATE_ODDS


def login_of(number: int) -> bytes:
    return b"user%d:password" % number


def identity_of(number: int) -> Identity:
    return b"digest", b"user%d:%s" % (number, base64.b64encode(hashlib.sha1(login_of(number)).digest()))


class Tenant:
    """Generates random requests to the tenant, and checks its write rate at each server."""

    def __init__(self, simulation: Simulation, rules: Rules, is_possible: bool) -> None:
        self._simulation = simulation
        self._rules = rules
        self._chance = random.Random(f"{simulation.seed} tenant")
        self.exists = is_possible and has_tenant(simulation.seed)
        self.has_rates = self.exists and has_rates(simulation.seed)
        #: When each write was sent that a process charged.
        self._charged_s: dict[Process, list[float]] = {}

    def drawn(self, client: Client, value: bytes) -> Call | None:
        """The client's next request, if that goes to the tenant."""
        chance, nodes = self._chance, self._rules.nodes
        if not self.exists or self._rules.level < Level.ONE_ENGINE:  # before that, a policy would be a plain znode
            return None
        if TOP not in nodes and NOTICE not in nodes:
            return self._onboarding() if client.is_admin else None
        if chance.random() > REQUEST_ODDS:
            return None
        kind, path = chance.choices(list(_MIX), list(_MIX.values()))[0], chance.choice(PATHS)
        value = chance.choices((value, value * 4, rules.SECRET), (8, 2, 1))[0]
        if kind == "policy" and client.is_admin:
            return calls.set_data(POLICY, self._policy())
        if kind == "watch":
            return calls.add_watch(chance.choice((TOP, INNER)), WatchKind.RECURSIVE)
        if kind in ("read", "policy") or client.is_serializable:
            op = chance.choice((Op.GET_DATA, Op.EXISTS, Op.GET_CHILDREN2))
            return calls.read(op, LOCK if op == Op.GET_CHILDREN2 else path, chance.random() < 0.3)
        if kind == "setting":
            return calls.set_data(*chance.choice(list(SETTINGS.items())))
        if kind == "lock":
            return calls.create(LOCK + b"/c-", b"", CreateFlags.EPHEMERAL_SEQUENTIAL)
        if kind == "unlock":
            return calls.delete(min((each for each in nodes if each.startswith(LOCK + b"/")), default=path))
        if kind == "delete":
            return calls.delete(path)
        return calls.create(path, value) if kind == "create" else calls.set_data(path, value)

    def _onboarding(self) -> Call:
        values = {
            b"/zookeeper/tenants": b"",
            POLICY: self._policy(),
            **dict.fromkeys((TOP, INNER, LOCK, b"/zookeeper/quota/t", QUOTA), b""),
            LIMITS: SETTINGS[LIMITS],
            QUOTA + b"/zookeeper_stats": b"",
            **dict.fromkeys((b"/zookeeper/lock_delay", b"/zookeeper/lock_delay/t"), b""),
            DELAY: SETTINGS[DELAY],
        }
        return calls.all_or_none(*[calls.create(path, data) for path, data in values.items()])

    def _policy(self) -> bytes:
        chance = self._chance
        policy: dict[str, Any] = {
            "max_znodes": chance.choice((5, 8, 100)),
            "max_bytes": chance.choice((20, 1000)),
            "max_value_bytes": chance.choice((10, 100, 100)),
            "secrets": chance.choice(("off", "warn", "refuse", "refuse")),
        }
        if chance.random() < 0.7:
            policy["roles"] = self._roles()
        if chance.random() < 0.3:
            policy["prefixes"] = {INNER.decode(): {"roles": self._roles()}}
        if self.has_rates:
            policy |= {"writes_per_second": WRITES_PER_SECOND, "reads_per_second": READS_PER_SECOND}
        return json.dumps(policy).encode()

    def _roles(self) -> dict[str, list[str]]:
        roles: dict[str, list[str]] = {role: [] for role in rules.ROLES}
        for client in self._simulation.clients:
            if not client.is_admin and (role := self._chance.choice(("", "writer", *rules.ROLES))):
                roles[role].append(b":".join(identity_of(client.number)).decode())
        return roles

    def may_delay(self, call: Call) -> bool:
        """Whether a rate may hold this request back, so that pings overtake it."""
        return self.has_rates and any(is_within(each.path, TOP) for each in (call, *call.parts))

    def write_answered(self, call: Call, process: Process) -> None:
        """Counted only where the server surely knew the rate: the policy had been seen, and has never been moved."""
        knew_rate = self._rules.access_at(call.seen_zxid).policy and NOTICE not in self._rules.nodes
        if not (knew_rate and self.has_rates and is_within(call.path, TOP) and call.error == ErrorCode.OK):
            return
        charged_s = self._charged_s.setdefault(process, [])
        charged_s.append(call.began_s)
        burst = 2 * BURST_S * WRITES_PER_SECOND + 1  # twice, as a paused process refills late
        for count, sent_s in enumerate(sorted(charged_s, reverse=True), 1):
            took_s = self._simulation.world.now_s - sent_s
            text = f"{process.name} served {count} writes of the tenant in {took_s:.3f} s"
            require(count <= burst + WRITES_PER_SECOND * took_s, "write rate", text)
