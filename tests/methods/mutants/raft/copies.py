"""The rules for copied and rolled-back data directories."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

RAFT, GUARD = "core/raft.py", "replica/members/rollbacks.py"

MUTANTS = [
    Mutant("holder-is-displaced", "peers/gate.py", "if not is_known or not", "if True or not"),
    Mutant("silent-holder-stays", "peers/holders.py", "each.last_received_s < SILENT_S", "each.last_received_s < 1000"),
    Mutant("original-is-given-up", "peers/gate.py", " and not is_original", ""),
    Mutant("copy-dials-the-original", "peers/placement.py", '"" if recorded in self.avoided else recorded', "recorded"),
    Mutant("known-commit-is-ignored", RAFT, "self.known_commit = entry", "pass"),
    Mutant("deposed-leader-is-followed", RAFT, "if entry.term > self.term:", "if False:"),
    Mutant("start-does-not-wait", GUARD, "self._ticks_left > 0 and", "False and"),
    Mutant("start-waits-for-ever", GUARD, "self._ticks_left -= 1", "pass"),
    Mutant("restored-quorum-is-excluded", GUARD, "self._members.synced() - new", "self._members.synced() - {raft_id}"),
    Mutant("conflict-is-ignored", RAFT, "if contradicts and index <= leader_commit:", "if False:"),
    Mutant("conflict-raises-no-alarm", GUARD, "if leads and not", "if False and not"),
    Mutant("conflict-is-forgotten", GUARD, "before if is_forgotten else 0", "0"),
    Mutant("repeated-term-passes", "replica/members/tracker.py", "checksum=crc32(command)", "checksum=0"),
]

TARGETS = [
    Target(
        "znoded/zab_raft",
        MUTANTS,
        ["tests/zab_raft/peers/test_copies.py", "tests/zab_raft/replica/recovery/test_rollbacks.py"],
    )
]
