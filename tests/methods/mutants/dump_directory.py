"""Faults of `dump --directory`: deleting what is not its own, leaving its directory, and publishing a secret."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

FILES = "znodes/dump_directory.py"

MUTANTS = [
    Mutant("dump-prunes-any-file", FILES, " if (origin, found[name], name) in old}", "}"),
    Mutant("dump-prunes-below-a-denied-znode", FILES, "without_subtrees(found, leave)", "found"),
    Mutant("dump-follows-a-link", FILES, " and os.path.realpath(entry) == entry.path", ""),
    Mutant("dump-misses-a-stricter-acl", FILES, " | (private & shared & values.keys())", ""),
    Mutant("dump-records-a-file-too-late", FILES, "directory.record | plan.record", "directory.record"),
]
TESTS = ["tests/cli/znodes/test_dump_directory.py"]
