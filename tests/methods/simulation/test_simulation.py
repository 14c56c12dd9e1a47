"""Runs the cluster simulator on a range of seeds, and on those that once failed. `ZNODED_SEEDS` sets how many.

Every run must keep the invariants and recover after the faults. Together the runs must cover a list of situations, and
a seed must reproduce its run exactly.
"""

from __future__ import annotations

import gc
import os
from functools import cache
from pathlib import Path

import pytest
from twisted.internet.defer import fail
from twisted.logger import capturedLogs

from tests.methods.simulation.laws import simulated
from tests.methods.simulation.operator import has_operations
from tests.methods.simulation.proxies import has_proxies
from tests.methods.simulation.search import unreached
from tests.methods.simulation.simulation import Simulation, run
from tests.methods.simulation.versions import FIRST_SEED_WITH_HOLD
from tests.zab_raft.core.history import Violation

pytestmark = pytest.mark.tier("fixed-seeds")


SEEDS = int(os.environ.get("ZNODED_SEEDS", "48"))
#: So many more are searched for a situation that none of those reaches.
SPARE_SEEDS = 72
FAILED_ONCE = [int(line) for line in (Path(__file__).parent / "failed_seeds.txt").read_text().split()]
BEFORE_PROXIES = 18


@pytest.mark.parametrize("seed", FAILED_ONCE)
def test_seeds_that_failed_once(seed: int) -> None:
    run(seed)


@cache
def reached_by(seed):
    return +run(seed).reached


@pytest.mark.tier("test", only=["2", "6"])
@pytest.mark.tier("ci", only=["7", "8", "9"])
@pytest.mark.parametrize("seed", range(SEEDS))
def test_a_seed_keeps_every_invariant(seed: int) -> None:
    assert reached_by(seed)


def test_the_seeds_reach_every_situation() -> None:
    wanted = {
        "kill", "power cut", "stop", "pause", "suspend", "full disk", "failing disk", "checkpoint", "reconfig",
        "attach", "read", "expired", "session ended", "snapshot", "Forward", "Change", "TimeoutNow", "ReadRequest",
        "refused write", "freeze", "upgrade", "rollback", "level raised under load", "TTL node expired", "Digest",
        "hung disk", "stall", "flipped checkpoint", "flipped log", "repair", "proxy killed", "proxy drained",
        "proxy paused", "proxy slowed", "proxy cut off", "proxy snapshot", "chain", "change of upstream",
        "client sent away for lag", "connection kept at a change", "one-way link", "large frames lost",
        "stalled peer connection", "stalled client connection", "stalled proxy connection",
        "large writes of a proxy lost", "API lock held", "other settings in force", "backup", "restore", "recovery",
        "wipe", "resize by command", "standalone", "given-up member is told", "request queued", "sick member",
        "second process", "copied cluster", "copy stops", "rolled-back directory", "rolled-back majority",
        "member moved", "cluster moved", "dead machine", "move to the leader", "handshake", "death during a storm",
        "flood",
    }  # fmt: skip
    assert not unreached("situations", wanted, reached_by, range(SEEDS + SPARE_SEEDS))


def test_a_hold_lasts_through_restores_recoveries_and_lost_disks(tmp_path) -> None:
    seeds = filter(has_operations, range(FIRST_SEED_WITH_HOLD, FIRST_SEED_WITH_HOLD + 1000))
    holding = [seed for seed in seeds if Simulation(seed, tmp_path).versions._holds]
    wanted = {"hold removed", "restore", "recovery", "wipe", "standalone"}
    assert not unreached("hold", wanted, reached_by, holding)


def test_the_seeds_that_failed_before_there_were_proxies_have_none() -> None:
    assert not any(map(has_proxies, FAILED_ONCE[:BEFORE_PROXIES]))


@pytest.mark.parametrize("seed", [3, 7, 16])  # the first two have proxies
def test_the_same_seed_is_the_same_run_to_the_byte(seed: int) -> None:
    digests = {run(seed).world.digest.digest() for _ in range(2)}
    assert len(digests) == 1


def leave_failure_in_garbage():
    failed = fail(RuntimeError("nobody handles this"))
    failed.cycle = failed


def test_an_unhandled_failure_in_earlier_garbage_is_no_fault_of_a_run(tmp_path):
    simulation = Simulation(0, tmp_path)
    with capturedLogs():
        leave_failure_in_garbage()
        with simulated(simulation):
            gc.collect()
    assert not simulation.world.fault


def test_an_unhandled_failure_in_its_own_garbage_fails_a_run(tmp_path):
    with pytest.raises(Violation, match="nobody handles this"), simulated(Simulation(0, tmp_path)):
        leave_failure_in_garbage()
