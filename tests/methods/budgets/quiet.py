"""Counts the fixed work of each member of five voters: when it is idle, and for one write."""

from __future__ import annotations

import os
from collections import Counter
from pathlib import Path

from tests.methods.budgets.counted_server import TICK, TICK_S
from tests.methods.budgets.counting import WRITE, CountedServer, Counts, Meter, metered

VOTERS = 5
#: The frequent reports of a new cluster are over by then, and its members are idle.
SETTLING_S = 4
#: It has one digest check.
IDLE_S = 5
WRITES = 5
ITERATION = "znoded.net.reactor.lean:LeanReactor.runUntilCurrent"
#: The function whose calls are counted as each kind.
FUNCTIONS = {
    "messages": "znoded.zab_raft.peers.wire:encode_frame",
    "sends": "socket.send",
    "iterations": ITERATION,
    "timers": "twisted.internet.base:ReactorBase.callLater",
    "periodic_runs": "znoded.net.reactor.periodic:Periodic._run",
}
#: Members by their place in `Meter.servers`.
ROLES = {"five_leader": 0, "five_follower_with_client": 1, "five_follower": 2}


def _take_counts(meter: Meter, server: CountedServer, ticks: int = 0) -> Counts:
    calls = Counter(server.new_calls())
    calls[ITERATION] -= ticks  # the signal that moves the clock takes one
    counts = {kind: Counter({name: calls[name]}) for kind, name in FUNCTIONS.items()}
    return counts | {"thread_switches": Counter(woken=meter.lockstep.switches.pop(server.pid, 0))}


def _idle(meter: Meter, seconds: float) -> list[Counts]:
    ticks = round(seconds / TICK_S)
    for _ in range(ticks):
        for server in meter.servers:
            os.kill(server.pid, TICK)
            meter.lockstep.run()
    return [_take_counts(meter, server, ticks) for server in meter.servers]


def _write(meter: Meter) -> list[Counts]:
    _idle(meter, 3 * TICK_S)  # until the pause after the last receipt is over
    meter.exchange(meter.clients["follower"], [WRITE])
    return [_take_counts(meter, server) for server in meter.servers]


def measure_quiet(directory: Path) -> dict[str, dict[str, Counts]]:
    """The counts by role: of some idle seconds, and the median of a write at a follower after a quiet moment."""
    with metered(directory, VOTERS) as meter:
        _idle(meter, SETTLING_S)
        idle = _idle(meter, IDLE_S)
        writes = [_write(meter) for _ in range(WRITES)]
    return {
        role: {
            f"idle_{IDLE_S}_s": idle[place],
            "write": {
                kind: sorted((each[place][kind] for each in writes), key=Counter.total)[WRITES // 2]
                for kind in idle[place]
            },
        }
        for role, place in ROLES.items()
    }
