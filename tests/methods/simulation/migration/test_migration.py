"""Simulated live migrations keep their invariants, reach every intended situation, and find the planted bugs."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.methods.mutants.planted.migration import BUGS, IN_PLACE
from tests.methods.mutants.planting import planted
from tests.methods.simulation.migration.in_place import is_in_place
from tests.methods.simulation.migration.runs import run
from tests.methods.simulation.migration.site import Flaw
from tests.zab_raft.core.history import Violation
from znoded.migrate.in_place.steps import Action

pytestmark = pytest.mark.tier("fixed-seeds")


#: By hand and in place, each with proxies and without.
SEEDS = (0, 2, 7, 14, 19, 27)
#: These once found a stale sync, an undo that never ended, a late freeze, and faults of the checks and of the model.
FAILED_ONCE = (266, 364, 1798868148, 1798868884, 1798868911, 1798868970, 1798984961, 1799500113)


@pytest.mark.tier("test", only=["2"])
@pytest.mark.parametrize("seed", [*SEEDS, *FAILED_ONCE])
def test_a_simulated_migration_keeps_every_invariant(seed: int) -> None:
    run(seed)


@pytest.mark.parametrize("seed", [2, 89])
def test_the_same_seed_is_the_same_run_to_the_byte(seed: int) -> None:
    assert run(seed).world.digest.digest() == run(seed).world.digest.digest()


@pytest.mark.tier("planted-migration")
def test_the_seeds_try_what_they_are_meant_to_try() -> None:
    wanted = {
        "cutover", "finish", "abort", "go back", "second cutover", "alarm", "diverge", "force", "discard",
        "trouble at the marker", "switch called off", "DIFF", "SNAP onto a tree", "TRUNC", "harmless TRUNC",
        "leader without a quorum", "cut off from ZooKeeper", "session moved", "snapshot", "expired", "lock taken",
        "follow after an outage", "attach at a proxy", "abandoned session", "retreat", "verify", "another pzxid",
        "fewer creates", "harmless difference", "skipped txn", "sessions waived", "other checks waived",
        "undo in phase FOLLOWING", "undo in phase OWN", "killed at RESTART_ZOOKEEPER", "killed at EXPORT",
        "only the fence stops ZooKeeper", "version-2 is emptied", "migrated by 0.4", "thaw", "the operator stays",
        *(f"{fault} in phase {phase}" for fault in ("reboot", "files put back") for phase in ("FOLLOWING", "FROZEN")),
        *(f"{name} fails" for name in ("START_MEMBER", "RESTART_ZOOKEEPER", "STOP_ZOOKEEPER", "EXPORT")),
        *(each.name for each in (*Action, *Flaw)), "a fence is lifted",
        "notification", "acknowledged and kept", "ZooKeeper's leader dies in phase FOLLOWING",
        *(f"a member ends in phase {phase}" for phase in ("FOLLOWING", "OWN", "FROZEN", "DIVERGED")),
    }  # fmt: skip
    reached: Counter[str] = Counter()
    for seed in range(200):
        reached += run(seed).reached
        if wanted <= (+reached).keys():
            break
    assert not wanted - reached.keys()


def run_seeds(count: int, in_place: bool) -> None:
    for seed in range(count):
        if is_in_place(seed) == in_place:
            run(seed)


#: What a run needs to meet a fault. The test makes that certain, so that it need not try many seeds.
NEEDED = {
    "txns of different sessions pass each other": ("windows.ODDS",),
    "a snapshot is taken unseen": ("migration.simulation.CALM_ODDS", "migration.steps.LOSS_ODDS"),
    "sessions are not reported": ("migration.simulation.CALM_ODDS",),
    "another pzxid is a lost write": ("migration.simulation.ODD_SERVERS_ODDS",),
    "a snapshot lowers the counts": ("migration.simulation.ODD_SERVERS_ODDS",),
}


@pytest.mark.tier("planted-migration")
@pytest.mark.parametrize("fault", BUGS | IN_PLACE)
def test_a_planted_fault_is_found(fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    for odds in NEEDED.get(fault, ()):
        monkeypatch.setattr(f"tests.methods.simulation.{odds}", 1.0)
    with planted("znoded", *(BUGS | IN_PLACE)[fault]), pytest.raises(Violation):
        run_seeds(200, fault in IN_PLACE)
