"""Faults of the commands: a leaked password, a wrong exit status, a lost update, a bad backup and a lost quorum."""

from __future__ import annotations

from tests.mutants.mutant import Mutant

MUTANTS = [
    Mutant("clone-makes-a-new-ca", "server/init.py", "cluster_directory.warn_if_clone(directory)", "pass"),
    Mutant("clone-replaces-the-ca", "server/pki.py", "not any(map(Path.exists, keys))", "False"),
    Mutant("used-ca-counts-as-the-next", "server/pki.py", "self._trusted(ca)[1:]", "self._trusted(ca)"),
    Mutant("old-checkout-gains-a-newer-history", "server/git_repository.py", '"HEAD"', '"--all"'),
    Mutant(
        "profile-password-goes-to-another-cluster",
        "connection/options.py",
        "if not logins or not is_elsewhere or connection.cluster_id:",
        "if True:",
    ),
    Mutant(
        "variable-password-goes-to-another-cluster",
        "connection/options.py",
        "variables = {}",
        'variables = {"auth": variables.get("auth")}',
    ),
    Mutant("edit-cuts-binary-data", "znodes/edited_value.py", 'old_encoding is None and encoding != "utf-8"', "False"),
    Mutant("lock-exits-0-after-a-failed-command", "lock/watchdog.py", "code if code >= 0", "0 if code >= 0"),
    Mutant(
        "set-ignores-the-version", "znodes/writing.py", "set_async(path, content, version)", "set_async(path, content)"
    ),
    Mutant(
        "broken-download-replaces-the-backup",
        "backup/backup.py",
        "atomic_file(os.path.realpath(path))",
        'open(path, "wb")',
    ),
    Mutant("pre-stop-gives-up-the-quorum", "cluster/pre_stop.py", "len(unfit) >= quorum", "len(unfit) >= quorum - 1"),
]
TESTS = [
    "tests/cli/znodes/test_edited_value.py",
    "tests/cli/server/test_team.py",
    "tests/cli/connection/test_discovery.py",
    "tests/cli/connection/test_profiles.py",
    "tests/cli/lock/test_lock.py",
    "tests/cli/znodes/test_reading.py",
    "tests/cli/backup/test_backup.py",
    "tests/cli/cluster/test_pre_stop.py",
]
