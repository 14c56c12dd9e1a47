"""Faults of the commands: a lock in use is taken for old, a path is too deep, or an interrupt is lost."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

MUTANTS = [
    Mutant("unproved-counts-as-old", "subtree/age.py", "return Age.UNPROVED", "return Age.OLD"),
    Mutant("time-0-is-a-witness", "subtree/age.py", " and time_ms > 0", ""),
    Mutant("foreign-zxid-is-a-witness", "subtree/age.py", "if zxid < self._moved_at(tenant)", "if False"),
    Mutant("moves-are-not-read", "znodes/older_than.py", "zxids.get(name, 0)", "0"),
    Mutant("short-history-proves-age", "znodes/older_than.py", "Bounds(recent=", 'Bounds(then["oldest_revision"], '),
    Mutant("target-of-any-depth", "subtree/limits.py", 'root.count("/") + below', "below"),
    Mutant("target-of-any-length", "subtree/limits.py", "len(root) > (limit", "0 > (limit"),
    Mutant("kazoo-swallows-an-interrupt", "connection/kazoo_handler.py", "raise KeyboardInterrupt", "pass"),
    Mutant("finalizer-swallows-an-interrupt", "signals.py", "sys.setprofile(raise_at_next_call)", "pass"),
]
TESTS = ["tests/cli/znodes/test_older_than.py", "tests/cli/znodes/test_deep_paths.py", "tests/cli/test_interrupts.py"]
