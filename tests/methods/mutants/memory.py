"""The rules by which all members refuse growth before the smallest voter runs out of memory."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant

KEYSPACE = "tree/keyspace.py"
MEMORY = "tree/memory.py"
REPORTS = "member/voter_memory.py"

MUTANTS = [
    Mutant("memory-limit-refuses-nothing", KEYSPACE, "total_bytes > tree.memory_limit_bytes", "False"),
    Mutant("create-ignores-memory", "tree/create.py", "> tree.memory_limit_bytes", "> memory.NO_LIMIT"),
    Mutant("multi-cannot-use-freed-memory", KEYSPACE, "memory_limit_bytes and not is_freed", "memory_limit_bytes"),
    Mutant("largest-voter-sets-the-memory-limit", MEMORY, "min(tree.voter_memory", "max(tree.voter_memory"),
    Mutant("old-leader-sets-the-memory-limit", MEMORY, "LONG.unpack_from(record)[0] == tree.term", "True"),
    Mutant("memory-is-set-below-level-5", MEMORY, "tree.level < Command.SET_MEMORY.level", "False"),
]
SIMULATED = [
    Mutant("new-leader-forgets-memory-limits", REPORTS, "tree.voter_memory | self._reports", "self._reports"),
    Mutant(
        "voter-keeps-its-first-memory-limit",
        REPORTS,
        "tree.voter_memory | self._reports",
        "self._reports | tree.voter_memory",
    ),
]
