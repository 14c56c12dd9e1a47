"""The guards against files that vanish or are overwritten under a running member."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

MUTANTS = [
    Mutant("lost-files-take-writes", "replica/replica.py", "can_append and running.is_durable", "can_append"),
    Mutant("lost-files-end-no-session", "replica/replica.py", "can_append and not running.is_durable", "False"),
    Mutant("lost-voters-count", "replica/fitness/ranking.py", "reports.keys() - lost", "set(reports)"),
    Mutant(
        "truncated-segment-is-whole", "storage/log.py", "os.fstat(file.fileno()).st_size < segment.size_bytes or ", ""
    ),
    Mutant("older-segment-is-whole", "storage/log.py", "(self.checked_offset, self.newest_offset)", "()"),
    Mutant(
        "older-checkpoint-is-whole",
        "storage/checkpoint.py",
        "self._position(transaction) in self._own_positions",
        "True",
    ),
    Mutant(
        "overwritten-segment-gets-records",
        "storage/log.py",
        "if self._written.has_salt(self._descriptor, self._written.newest_offset):",
        "if True:",
    ),
    Mutant("foreign-files-are-written", "storage/held_files.py", "_NOWHERE if self.is_taken(path) else ", ""),
    Mutant(
        "lost-segment-ends-with-the-next",
        "storage/log.py",
        "return segment.last_index > checkpoint_index",
        "return segment is self._current",
    ),
    Mutant("truncated-spare-is-used", "storage/log.py", "status.st_size >= self._spare_bytes", "self._spare_bytes"),
]

TARGETS = [
    Target(
        "znoded/zab_raft",
        MUTANTS,
        ["tests/zab_raft/storage/test_held_files.py", "tests/methods/simulation/test_vanishing_files.py"],
    )
]
