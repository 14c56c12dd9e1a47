"""Faults that silently lose data in a migration from ZooKeeper."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

MUTANTS = [
    Mutant("import-skips-a-missing-log", "files/data_dir.py", "if not follows(logged_zxid, state.zxid):", "if False:"),
    Mutant("import-ends-at-a-broken-record", "files/txn_log.py", "self._check_tail(offset)", "pass"),
    Mutant("import-resets-sequence-numbers", "files/convert.py", "tree.created[path] = creates", "pass"),
    Mutant(
        "import-misses-a-concurrent-write",
        "files/importer.py",
        ".last_zxid() > read_zxid",
        ".last_zxid() > read_zxid + 1",
    ),
    Mutant("resync-accepts-a-lost-write", "live/resync.py", "if each.kind is Kind.LOST_WRITE", "if False"),
    Mutant(
        "failed-cutover-reports-success", "live/control.py", "if self._migration.phase is not Phase.OWN:", "if False:"
    ),
]
TESTS = [
    "tests/migrate/files/test_data_dir.py",
    "tests/migrate/checks/test_differences.py",
    "tests/migrate/live/test_steps.py",
]
