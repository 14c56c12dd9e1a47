"""Faults of the Kazoo recipes: two holders of a lock, writes without the lock, and a corrupt configuration."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

MUTANTS = [
    Mutant("release-of-a-lost-lease-is-silent", "lease.py", "not in (None, Standing.LOST)", "is not None"),
    Mutant("loss-found-by-the-release-is-silent", "lease.py", "if is_lost and self._was", "if False and self._was"),
    Mutant("lost-lease-skips-the-lock-delay", "lock_delay.py", "if left and (", "if False and ("),
    Mutant(
        "exclusive-lock-is-shared",
        "attempt.py",
        "for prefix in name_prefixes(self._own_id, self._spec.is_shared)",
        "for prefix in name_prefixes(self._own_id, True)",
    ),
    Mutant("lease-begins-without-its-second-znode", "attempt.py", "None in reply.values[1:]", "stat is None"),
    Mutant("token-is-the-session-id", "attempt.py", "stat.czxid,", "stat.ephemeralOwner,"),
    Mutant(
        "lease-outlives-its-znode-for-curator",
        "holding.py",
        "self._node_changed) for node in self.nodes]",
        "self._node_changed) for node in self.nodes[:1]]",
    ),
    Mutant(
        "lock-retries-without-a-pause", "attempt.py", "self._dispatcher.after(pause_s)", "self._dispatcher.after(0)"
    ),
    Mutant(
        "lock-retries-below-a-missing-chroot",
        "attempt.py",
        "if self._ends_s is None and retry.failures >= MAX_FAILURES:",
        "if False:",
    ),
    Mutant(
        "lease-is-released-before-its-task-ends",
        "candidate.py",
        "if stop := self._stop_task:\n",
        "if stop := self._stop_task:\n            self.lease and self.lease.release()\n",
    ),
    Mutant("thread-is-not-told-of-a-loss", "candidate.py", "lease._at_end(lambda: self._tell(stop))", "pass"),
    Mutant("guarded-write-ignores-the-lock", "guarded.py", "check(node, HELD_VERSION)", 'check("/", -1)'),
    Mutant("failed-guarded-block-commits", "guarded.py", "if failed is None:", "if True:"),
    Mutant(
        "corrupt-cached-config-is-used",
        "../common/config_file.py",
        ' and content["sha256"] == _checksum(content["znodes"])',
        "",
    ),
]
TESTS = [
    "tests/recipes/simulated/test_acquire.py",
    "tests/recipes/simulated/test_guarded.py",
    "tests/recipes/simulated/test_leading.py",
    "tests/recipes/simulated/test_release.py",
    "tests/recipes/simulated/test_retries.py",
    "tests/recipes/simulated/test_standing.py",
    "tests/recipes/test_cached_config.py",
]
