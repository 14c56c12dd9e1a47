"""Faults of an undo, and of the order in which commands write."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

PLAN = "subtree/undo_plan.py"
MUTANTS = [
    Mutant("undo-overwrites-a-later-value", PLAN, "now.value != old.value and not", "False and not"),
    Mutant("undo-exposes-an-old-value", PLAN, "has_no_other_readers(now.acl, old.acl)", "True"),
    Mutant("undo-deletes-an-edited-znode", PLAN, "self._is_new(now) and self._has_written_value(now)", "True"),
    Mutant(
        "undo-overwrites-a-new-znode", PLAN, "elif (_is_placeholder(now) and", "elif True or (_is_placeholder(now) and"
    ),
    Mutant(
        "undo-of-mv-refills-a-queue",
        PLAN,
        "get(self._footprint.moved_to(path))",
        "get(self._footprint.moved_to(path), old)",
    ),
    Mutant("undo-of-mv-deletes-the-last-copy", PLAN, "paths - copies", "paths"),
    Mutant("undo-ignores-the-landmark", PLAN, "stat.ctime != ctime", "False"),
    Mutant("undo-runs-on-any-cluster", "subtree/footprint.py", 'self.cluster_id not in ("",', 'not ("",'),
    Mutant("undo-is-never-corrected", "subtree/undo.py", "self._correct(writer) and fits", "False"),
    Mutant("load-writes-before-it-protects", "znodes/load.py", "*closing, *writes", "*writes, *closing"),
    Mutant("writer-ignores-the-frame-limit", "subtree/writer.py", "self._limit.allows_batch(batch_bytes)", "True"),
    Mutant("writer-claims-what-others-deleted", "subtree/writer.py", "is_mixed and not self.plan.is_guarded", "False"),
]
TESTS = [
    "tests/cli/subtree/test_undo.py",
    "tests/cli/subtree/test_writer.py",
    "tests/cli/znodes/test_load.py",
]
