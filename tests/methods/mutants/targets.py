"""Where the mutants are made, and which tests have to notice them."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from tests.methods.mutants import (
    access,
    catch_up,
    copies,
    core,
    digests,
    fitness,
    healing,
    leases,
    log,
    new_acls,
    repair,
    restores,
    timeouts,
    tree,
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
    [f"tests/tree/test_{name}.py" for name in ("apply", "sessions", "settings")],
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
    Target("znoded", restores.MUTANTS, restores.TESTS),
    Target("znoded", restores.OBJECTIONS, ["tests/zab_raft/peers/test_bootstrap.py"]),
    Target(
        "znoded",
        restores.TRIAL_STARTS,
        ["tests/member/test_trial_start.py::test_a_trial_that_imported_no_writes_hides_nothing"],
    ),
    Target(
        "znoded/zab_raft",
        healing.LOST_FILES,
        ["tests/zab_raft/storage/test_held_files.py", "tests/methods/simulation/test_vanishing_files.py"],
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
    Target("znoded/access", access.MUTANTS, access.TESTS),
    Target("znoded", access.WAYS_IN, access.WAYS_IN_TESTS),
    Target("znoded/net/tls", access.REMOVED_CAS, ["tests/net/tls/test_removed_cas.py"]),
    Target("znoded/cli", access.PROFILES, ["tests/cli/connection/test_discovery.py"]),
    Target("znoded", new_acls.MUTANTS, new_acls.TESTS),
]
