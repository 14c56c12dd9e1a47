"""The rules that keep a restored cluster apart from the one that was backed up."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

MUTANTS = [
    Mutant(
        "early-backup-is-an-interrupted-bootstrap",
        "zab_raft/replica/startup/from_seed.py",
        "bytes.fromhex(directory.meta.incarnation) in self._cluster.bindings.values()",
        "foundation.at == self.last_index",
    ),
    Mutant(
        "restore-repeats-session-passwords",
        "member/offline_tree.py",
        "if origin is Origin.RESTORE and tree.cell_secret:",
        "if False:",
    ),
]
OBJECTIONS = [
    Mutant(
        "installed-member-bootstraps-empty", "zab_raft/peers/bootstrap.py", "return Blocked.MAY_HAVE_LOST_DATA", "pass"
    )
]
TRIAL_STARTS = [Mutant("empty-tree-hides-data", "daemon/member.py", "await self.guard.check()", "pass")]

TARGETS = [
    Target("znoded", MUTANTS, ["tests/member/test_offline_tree.py", "tests/zab_raft/replica/startup/test_seeds.py"]),
    Target("znoded", OBJECTIONS, ["tests/zab_raft/peers/test_bootstrap.py"]),
    Target(
        "znoded",
        TRIAL_STARTS,
        ["tests/member/test_trial_start.py::test_a_trial_that_imported_no_writes_hides_nothing"],
    ),
]
