"""The guards that keep one member's bad disk from harming the others."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

MUTANTS = [
    Mutant("checkpoint-is-sent-unverified", "storage/checkpoint.py", "verify_tables(source)", "pass"),
    Mutant("snapshot-is-taken-unverified", "peers/incoming_state.py", "verify_tables(source)", "pass"),
    Mutant("rebuilt-checkpoint-is-not-verified", "storage/checkpointer.py", "new.source().close()", "pass"),
    Mutant(
        "keys-are-not-looked-up",
        "storage/table_digests.py",
        "tables.look_up(table, [key for key, _ in items])",
        "items",
    ),
    Mutant("damaged-checkpoint-is-not-rewritten", "storage/checkpointer.py", "= self.store.damage", "= None"),
    Mutant("lost-log-end-keeps-its-term", "storage/salvage.py", "if end < header.base_bytes:", "if False:"),
    Mutant("any-mark-is-taken-for-the-salt", "storage/segment.py", ">= SALT_BYTES - 1", ">= 0"),
    Mutant(
        "segment-is-not-copied-after-enospc", "storage/log.py", "        if self._needs_copy:\n", "        if False:\n"
    ),
    Mutant("repair-has-no-floor", "replica/startup/startup.py", "self.floor or NO_FLOOR", "NO_FLOOR"),
    Mutant(
        "repair-forgets-the-vote",
        "replica/recovery/repair.py",
        "repair.promises.vote, 0)",
        "0, 0)",
    ),
    Mutant("second-repair-lowers-the-floor", "replica/recovery/repair.py", ", due.promises.floor)", ", NO_FLOOR)"),
    Mutant("lost-tail-is-forgotten", "replica/recovery/repair.py", "REJOINS = LostTail | ", "REJOINS = "),
    Mutant("stall-is-not-noticed", "replica/fitness/meter.py", "= is_stuck, committed", "= False, committed"),
    Mutant("stalled-follower-is-counted-on", "membership/changes.py", "if progress.is_stalled:", "if False:"),
    Mutant("noted-conflict-rejoins", "replica/startup/decision.py", ": Action.REFUSE_CONFLICT", ": Action.REJOIN"),
]

TARGETS = [
    Target(
        "znoded/zab_raft",
        MUTANTS,
        [
            "tests/zab_raft/storage/test_verify.py",
            "tests/zab_raft/storage/test_salvage.py",
            "tests/zab_raft/replica/recovery/test_repair.py",
        ],
    )
]
