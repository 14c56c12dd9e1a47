"""Where the mutants are made, and which tests have to notice them."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from tests.methods.mutants import (
    access,
    age_and_depth,
    api_locks,
    apply_source,
    catch_up,
    cli,
    client,
    copies,
    core,
    costs,
    digests,
    dump_directory,
    fencing,
    fitness,
    healing,
    leader_search,
    leases,
    log,
    memory,
    migrate,
    new_acls,
    receipts,
    recipes,
    refusals,
    repair,
    restores,
    rollout,
    timeouts,
    tree,
    undo,
    voters,
)
from tests.methods.mutants.mutant import Mutant

ROOT = Path(__file__).parents[3]


class Target(NamedTuple):
    """A source folder, its mutants, and the tests that must kill them. `folder` and `tests` are paths from `ROOT`."""

    folder: str
    mutants: list[Mutant]
    tests: list[str]


_CORE_TESTS = sorted(str(each.relative_to(ROOT)) for each in ROOT.glob("tests/zab_raft/core/test_*.py"))
#: The simulator runs last, as it takes longer than all the other tests together.
CORE = Target("znoded/zab_raft/core", core.MUTANTS, sorted(_CORE_TESTS, key=lambda path: "simulation" in path))
LOG = Target(
    "znoded/zab_raft/storage",
    log.MUTANTS,
    [
        "tests/zab_raft/storage/test_sync_note.py",
        "tests/zab_raft/storage/test_raft_log.py",
        "tests/zab_raft/storage/test_segment.py",
        "tests/zab_raft/storage/test_files.py",
        "tests/zab_raft/storage/test_log.py",
        "tests/zab_raft/storage/test_log_thread.py",
        "tests/faults/crash/test_faults.py",
    ],
)
ACKNOWLEDGED = Target("znoded/zab_raft", log.ACKNOWLEDGED, ["tests/methods/simulation/test_durability.py"])
TREE = Target(
    "znoded/tree",
    tree.MUTANTS,
    [f"tests/tree/test_{name}.py" for name in ("migration_txns", "apply", "sessions", "settings")],
)
REPLAY = Target("znoded/tree", tree.DEPENDENCES, ["tests/methods/replay"])
REPAIR = Target(
    "znoded/zab_raft",
    repair.MUTANTS,
    [
        "tests/zab_raft/storage/test_verify.py",
        "tests/zab_raft/storage/test_salvage.py",
        "tests/zab_raft/replica/recovery/test_repair.py",
    ],
)
DIGESTS = Target(
    "znoded", digests.MUTANTS, ["tests/proxy/test_digest.py", "tests/methods/simulation/test_divergence.py"]
)
VOTERS = Target(
    "znoded/zab_raft",
    voters.MUTANTS,
    [
        "tests/zab_raft/peers/test_gate.py",
        "tests/zab_raft/peers/test_bootstrap.py",
        "tests/zab_raft/membership/test_standing.py",
        "tests/zab_raft/replica/test_bindings.py",
    ],
)
HEALING = Target(
    "znoded/zab_raft",
    healing.MUTANTS,
    ["tests/zab_raft/replica/recovery/test_replacement.py", "tests/zab_raft/peers/test_peers.py"],
)
NEW_MACHINES = Target(
    "znoded/zab_raft",
    healing.NEW_MACHINES,
    ["tests/zab_raft/membership/test_new_address.py", "tests/methods/simulation/test_new_machines.py"],
)
COPIES = Target(
    "znoded/zab_raft",
    copies.MUTANTS,
    ["tests/zab_raft/peers/test_copies.py", "tests/zab_raft/replica/recovery/test_rollbacks.py"],
)
SIMULATED_HEALING = Target("znoded/zab_raft", healing.SIMULATED, ["tests/methods/simulation/test_lost_data.py"])
LEASES = Target(
    "znoded",
    leases.MUTANTS,
    [
        "tests/server/test_handshake.py",
        "tests/server/sessions/test_live.py",
        "tests/server/sessions/test_leases.py",
        "tests/server/sessions/test_lease_timing.py",
        "tests/server/sessions/test_outages.py",
        "tests/server/sessions/test_reconnect_storm.py",
        "tests/server/sessions/test_unread_sockets.py",
        "tests/api/test_pending_expiry.py",
        "tests/proxy/test_proposals.py",
        "tests/proxy/test_report_link.py",
    ],
)
TIMEOUTS = Target("znoded", timeouts.MUTANTS, timeouts.TESTS)
TARGETS = [
    CORE,
    LOG,
    ACKNOWLEDGED,
    TREE,
    REPLAY,
    REPAIR,
    LEASES,
    DIGESTS,
    VOTERS,
    HEALING,
    NEW_MACHINES,
    SIMULATED_HEALING,
    TIMEOUTS,
    COPIES,
]
TARGETS += [
    Target(
        "znoded", fitness.MUTANTS, ["tests/zab_raft/replica/fitness", "tests/zab_raft/replica/loop/test_apply_ahead.py"]
    ),
    *(Target("znoded", mutants, [fitness.SCRIPTS + name]) for name, mutants in fitness.SIMULATED.items()),
    Target("znoded", refusals.MUTANTS, refusals.TESTS),
    Target("znoded", restores.MUTANTS, restores.TESTS),
    Target("znoded", restores.OBJECTIONS, ["tests/zab_raft/peers/test_bootstrap.py"]),
    Target(
        "znoded",
        restores.TRIAL_STARTS,
        ["tests/member/test_trial_start.py::test_a_trial_that_imported_no_writes_hides_nothing"],
    ),
    Target("znoded", costs.MUTANTS, ["tests/tree/test_cost_estimate.py", "tests/tree/test_cost_bytes.py"]),
    Target("znoded", costs.OVERLOAD, ["tests/server/test_overload.py", "tests/zab_raft/replica/loop/test_throttle.py"]),
    Target("znoded/server", receipts.MUTANTS, ["tests/server/delivery/test_receipts.py"]),
    Target(
        "znoded/zab_raft",
        healing.LOST_FILES,
        ["tests/zab_raft/storage/test_held_files.py", "tests/methods/simulation/test_vanishing_files.py"],
    ),
    Target("znoded", costs.PAGES, ["tests/admin/test_changes.py"]),
    Target("znoded", costs.SIMULATED, ["tests/methods/simulation/test_unstored_history.py"]),
    Target("znoded", memory.MUTANTS, ["tests/tree/test_memory.py"]),
    Target(
        "znoded",
        memory.SIMULATED,
        [
            "tests/methods/simulation/test_sick_members.py::test_a_voters_memory_outlives_a_failover_and_follows_its_reports"
        ],
    ),
    Target("znoded", leases.STORMS, ["tests/methods/simulation/test_storms.py"]),
    Target("znoded", leases.UNSERVED, ["tests/methods/simulation/test_unserved.py"]),
    Target(
        "znoded",
        leases.SIMULATED,
        ["tests/methods/simulation/test_outages.py", "tests/methods/simulation/test_connected.py"],
    ),
    Target("znoded", timeouts.SIMULATED, ["tests/methods/simulation/test_timeouts.py"]),
    Target("znoded/zab_raft", catch_up.SIMULATED, ["tests/methods/simulation/test_catch_up.py"]),
    Target(
        "znoded/zab_raft",
        catch_up.MUTANTS,
        [
            "tests/zab_raft/storage/test_log_reader.py",
            "tests/zab_raft/replica/checkpoints/test_snapshots.py",
            "tests/zab_raft/peers/test_snapshots.py",
        ],
    ),
    Target("znoded/proxy", leader_search.MUTANTS, leader_search.TESTS),
    Target("znoded/recipes", recipes.MUTANTS, recipes.TESTS),
    Target("znoded/api/locks", api_locks.MUTANTS, api_locks.TESTS),
    Target("znoded/client", client.MUTANTS, client.TESTS),
    Target("znoded/fencing", fencing.MUTANTS, fencing.TESTS),
    Target("znoded/fencing", fencing.SNAPSHOTS, ["tests/fencing/test_innodb.py", "tests/fencing/test_snapshots.py"]),
    Target("znoded/access", access.MUTANTS, access.TESTS),
    Target("znoded", access.WAYS_IN, access.WAYS_IN_TESTS),
    Target("znoded/net/tls", access.REMOVED_CAS, ["tests/net/tls/test_removed_cas.py"]),
    Target("znoded/cli", apply_source.MUTANTS, apply_source.TESTS),
    Target("znoded/cli", dump_directory.MUTANTS, dump_directory.TESTS),
    Target("znoded/cli", cli.MUTANTS, cli.TESTS),
    Target("znoded", cli.STARTS, cli.START_TESTS),
    Target("znoded/cli", age_and_depth.MUTANTS, age_and_depth.TESTS),
    Target("znoded/cli", undo.MUTANTS, undo.TESTS),
    Target("znoded", new_acls.MUTANTS, new_acls.TESTS),
    Target("znoded", rollout.MUTANTS, rollout.TESTS),
    Target("znoded/migrate", migrate.MUTANTS, migrate.TESTS),
]
