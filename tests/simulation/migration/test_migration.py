"""Simulated live migrations keep their invariants, come to what they are meant to try, and notice planted faults."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from tests.simulation.migration.in_place import is_in_place
from tests.simulation.migration.runs import run
from tests.simulation.migration.site import Flaw
from tests.zab_raft.core.history import Violation
from znoded.member import application as flows
from znoded.migrate.checks import comparison
from znoded.migrate.checks.differences import Kind, differences
from znoded.migrate.in_place import steps
from znoded.migrate.in_place.steps import Action, Step, next_step
from znoded.migrate.live import link, resync
from znoded.migrate.live.follower import Follower
from znoded.tree.migration import apply

#: By hand and in place, each with proxies and without.
SEEDS = (0, 2, 7, 14, 19, 27)
#: These once found a stale sync, an undo that never ended, and faults of the checks and of the ensemble's model.
FAILED_ONCE = (266, 364, 1798868148, 1798868884, 1798868911, 1798868970, 1798984961)


@pytest.mark.parametrize("seed", [*SEEDS, *FAILED_ONCE])
def test_a_simulated_migration_keeps_every_invariant(seed: int) -> None:
    run(seed)


@pytest.mark.parametrize("seed", [2, 89])
def test_the_same_seed_is_the_same_run_to_the_byte(seed: int) -> None:
    assert run(seed).world.digest.digest() == run(seed).world.digest.digest()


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


def _harmless_is_lost(*arguments):
    return (each._replace(kind=Kind.LOST_WRITE) for each in differences(*arguments))


def _no_loss(*arguments, **options):
    return (each for each in differences(*arguments, **options) if each.kind is not Kind.LOST_WRITE)


def _keeps_old_data(machine, cluster, is_undo):
    """It takes the data from before the cutover for the export."""
    is_frozen = cluster and cluster.phase == "frozen"
    seen = replace(machine, first_zxid=cluster.zxid) if is_frozen else replace(machine, has_data=False)
    return next_step(seen if is_undo else machine, cluster, is_undo)


def _remembers_the_edit(machine, cluster, is_undo):
    return next_step(replace(machine, is_edited=not machine.is_original), cluster, is_undo)


def _trusts_the_commands(machine, cluster, is_undo):
    return next_step(replace(machine, is_proven=True), cluster, is_undo)


def _thaws_at_once(machine, cluster):
    return Step(Action.THAW, "thawing")


FAULTS = {
    "a snapshot is taken unseen": (resync, "differences", _no_loss),
    "a silent link is kept": (link.Link, "tick", lambda *_: None),
    "sessions are not reported": (Follower, "take_active_sessions", lambda self: ()),
    "held writes are dropped": (apply._Entry, "_release_held", lambda self: iter(())),
    "txns of different sessions pass each other": (flows, "_LEGACY_TXN", None),
    "another pzxid is a lost write": (comparison, "differences", _harmless_is_lost),
    "a snapshot lowers the counts": (resync, "_keep_ours", lambda *_: None),
}
FAULTS_IN_PLACE = {
    "no turn waits for a server to rejoin": (steps, "SERVING_MODES", (*steps.SERVING_MODES, "")),
    "an undo keeps outdated data": (steps, "next_step", _keeps_old_data),
    "an edit is remembered": (steps, "next_step", _remembers_the_edit),
    "the commands are not tried": (steps, "next_step", _trusts_the_commands),
    "the fence follows the cutover": (steps, "_cut_over", lambda *_: Step(Action.CUT_OVER, "cutting over")),
    "a failed undo thaws at once": (steps, "_cancel_freeze", _thaws_at_once),
    "a failed step is not taken back": (steps, "MAX_FAILURES", 0),
}
#: What a run needs to meet a fault. The test makes that certain, so that it need not try many seeds.
NEEDED = {
    "txns of different sessions pass each other": ("windows.ODDS",),
    "a snapshot is taken unseen": ("migration.simulation.CALM_ODDS", "migration.steps.LOSS_ODDS"),
    "sessions are not reported": ("migration.simulation.CALM_ODDS",),
    "another pzxid is a lost write": ("migration.simulation.ODD_SERVERS_ODDS",),
    "a snapshot lowers the counts": ("migration.simulation.ODD_SERVERS_ODDS",),
}


def test_every_planted_fault_replaces_a_name_that_exists() -> None:
    assert not [fault for fault, (owner, name, _) in (FAULTS | FAULTS_IN_PLACE).items() if not hasattr(owner, name)]


@pytest.mark.parametrize("fault", [*FAULTS, *FAULTS_IN_PLACE])
def test_a_planted_fault_is_found(fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*(FAULTS | FAULTS_IN_PLACE)[fault])
    for odds in NEEDED.get(fault, ()):
        monkeypatch.setattr(f"tests.simulation.{odds}", 1.0)
    with pytest.raises(Violation):
        run_seeds(200, fault in FAULTS_IN_PLACE)
