"""Faults of commands that know their result to be wrong, and go on."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

READ, BACKUP = "cli/subtree/consistent_read.py", "cli/backup/backup.py"

MUTANTS = [
    Mutant("backup-needs-no-quorum", "member/backup/backups.py", " and not allows_stale:", " and False:"),
    Mutant("command-saves-a-stale-backup", BACKUP, " and not allow_stale:", " and False:"),
    Mutant("rescue-replaces-a-newer-backup", BACKUP, "if old.zxid > new.zxid:", "if False:"),
    Mutant("wiped-cluster-replaces-a-backup", BACKUP, "old.cluster_id != new.cluster_id", "False"),
    Mutant("dump-reads-several-revisions", READ, "admin, live.sync())", "admin, None)"),
    Mutant(
        "dump-misses-a-new-value",
        READ,
        "(now.czxid, now.mzxid, now.aversion) != (old.czxid, old.mzxid,",
        "(now.czxid, now.aversion) != (old.czxid,",
    ),
    Mutant("dump-misses-a-deletion", READ, "next(iter(unchecked), None) or ", ""),
    Mutant("dump-misses-a-new-child", READ, "parents.append(path)", "pass"),
    Mutant("dump-has-an-old-counter", READ, "if parent and old.czxid >", "if False and old.czxid >"),
    Mutant("dump-misses-a-moving-znode", READ, "if pzxids == last_pzxids:", "if last_pzxids:"),
    Mutant("dump-trusts-a-newer-znode", READ, "max(znode.stat.mzxid, znode.stat.pzxid) <= self._revision", "True"),
    Mutant("dump-trusts-a-newer-acl", READ, " and not stat.aversion", ""),
    Mutant("dump-trusts-a-newer-listing", READ, "self._is_proved &= pzxid <= self._revision", "pass"),
    Mutant("dump-overlooks-a-vanished-znode", READ, "self._is_proved &= next(expected, None) is None", "pass"),
    Mutant("cp-copies-half-a-transaction", "cli/znodes/copying.py", "consistent=True", "consistent=False"),
    Mutant("load-leaves-a-counter-behind", "cli/subtree/change.py", "if not allows_reuse:", "if False:"),
    Mutant(
        "revert-takes-another-clusters-backup", "cli/history/revert.py", "not options.allow_other_cluster:", "False:"
    ),
    Mutant(
        "import-takes-a-partial-snapshot", "migrate/files/data_dir.py", "elif end_zxid > state.zxid:", "elif False:"
    ),
    Mutant(
        "unreadable-inventory-looks-empty",
        "deploy/init/inventory.py",
        'raise BadInventory(f"{name} is not a YAML mapping")',
        "return {}",
    ),
]
TESTS = [
    "tests/cli/subtree/test_consistent_read.py",
    "tests/deploy/init/test_inventory.py",
    "tests/cli/backup/test_stale.py",
    "tests/cli/backup/test_different_clusters.py",
    "tests/member/backup/test_requests.py",
    "tests/migrate/files/test_partial.py",
    "tests/cli/znodes/test_load.py",
]
