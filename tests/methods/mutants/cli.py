"""Faults of the commands: a leaked password, a wrong cluster or exit status, a lost update, a bad backup or start."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

MUTANTS = [
    Mutant("password-goes-to-another-cluster", "connection/choice.py", "if lends_login and not", "if False and not"),
    Mutant("overridden-addresses-may-differ", "connection/zk_client.py", "cluster.expect(name, server)", "pass"),
    Mutant(
        "session-ignores-the-admin-url",
        "connection/admin_access.py",
        "self._connection.cluster.expect(url, server)",
        "pass",
    ),
    Mutant("login-follows-any-new-cluster", "connection/zk_client.py", "shown and not any(shown)", "False"),
    Mutant(
        "admin-url-ignores-the-hosts",
        "connection/admin_discovery.py",
        "self._named_by is NamedBy.ADMIN and self._cluster.cluster_id",
        "False",
    ),
    Mutant(
        "default-listener-is-of-any-cluster",
        "connection/admin_discovery.py",
        "NamedBy.DEFAULTS and not is_known",
        "NamedBy.DEFAULTS and False",
    ),
    Mutant("edit-cuts-binary-data", "znodes/edited_value.py", "search(old + new)", "search(new)"),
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
    "tests/cli/connection/test_discovery.py",
    "tests/cli/connection/test_profiles.py",
    "tests/cli/lock/test_lock.py",
    "tests/cli/znodes/test_reading.py",
    "tests/cli/backup/test_backup.py",
    "tests/cli/cluster/test_pre_stop.py",
]

#: What a server must do at each start, in the folder `znoded`.
STARTS = [
    Mutant("empty-toml-starts-a-server", "config/loading.py", "if not _has_value(tables):", "if False:"),
    Mutant("empty-zoo-cfg-starts-a-server", "config/zoo_cfg/sources.py", "if not in_file:", "if False:"),
    Mutant("restart-keeps-the-former-tree", "daemon/service.py", "self._garbage.drop_former_run()", "pass"),
    Mutant("failed-lookup-never-ends", "net/blocking.py", "names = _LookupPool", "names = _DaemonPool"),
]
START_TESTS = ["tests/config/test_empty_files.py", "tests/daemon/test_features.py", "tests/net/test_blocking.py"]
