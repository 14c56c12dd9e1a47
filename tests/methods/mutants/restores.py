"""The rules that keep a restored cluster apart from the one that was backed up."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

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
TESTS = ["tests/member/test_offline_tree.py", "tests/zab_raft/replica/startup/test_seeds.py"]
OBJECTIONS = [
    Mutant(
        "installed-member-bootstraps-empty", "zab_raft/peers/bootstrap.py", "return Blocked.MAY_HAVE_LOST_DATA", "pass"
    )
]
TRIAL_STARTS = [Mutant("empty-tree-hides-data", "daemon/member.py", "await self.guard.check()", "pass")]
