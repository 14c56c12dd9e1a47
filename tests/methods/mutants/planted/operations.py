"""Planted bugs in bootstrap, repair, restore and the handling of copied data. A scripted scenario finds each."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant
from tests.methods.mutants.planted.table import by_name, reused

HOLDERS = "zab_raft/peers/holders.py"
PLACEMENT = "zab_raft/peers/placement.py"

BUGS = by_name(
    Mutant(
        "who-may-vote-is-not-replicated",
        "zab_raft/replica/members/bindings.py",
        "if cluster.bindings.get(raft_id) == other.incarnation or (",
        "if True or (",
    ),
    Mutant(
        "who-may-vote-is-not-replicated",
        "zab_raft/peers/incarnations.py",
        "if not bindings.items() <= self._known.items():",
        "if False:",
    ),
    reused("given-up-members-forget", "given-up-is-forgotten"),
    reused("a-stale-file-prevents-a-repair", "repair-goes-by-the-file"),
    reused("a-stale-file-discards-the-only-copy", "repair-goes-by-the-file"),
    Mutant("a-sole-voter-founds-at-once", "zab_raft/peers/join.py", "callLater(LISTEN_S,", "callLater(0.0,"),
    reused("a-repair-deadlocks-two-voters", "two-voters-wait-for-each-other"),
    reused("the-highest-zxid-wins-among-all-seeds", "histories-are-ranked"),
    reused("the-highest-zxid-wins-among-all-seeds", "copies-that-ran-are-ranked"),
    reused("a-late-seed-is-set-aside", "late-seed-is-set-aside"),
    reused("a-removed-member-founds-a-cluster", "removed-member-founds"),
    Mutant("zxids-continue-after-a-restore", "tree/jumps.py", "first = now_us + self.lead", "return zxid + 1, self"),
    Mutant("watches-miss-a-restore", "tree/jumps.py", "bool(self.gaps) and zxid < self.gaps[-1].first_new", "False"),
    reused("a-second-process-displaces-the-first", "holder-is-displaced"),
    Mutant("a-silent-process-keeps-its-id", HOLDERS, "self._seconds() - each.last_received_s < SILENT_S", "True"),
    Mutant("a-silent-process-keeps-its-id", HOLDERS, " and each.last_received_s > since_s", ""),
    Mutant(
        "a-copy-ignores-its-original",
        "zab_raft/replica/peer_events.py",
        "running.copy_check.original_answers(address)",
        "pass",
    ),
    Mutant(
        "a-copy-dials-the-membership",
        PLACEMENT,
        "dict.fromkeys([*([] if self.awaits_probe else known), announced])",
        "dict.fromkeys([recorded, *([] if self.awaits_probe else known), announced])",
    ),
    Mutant("a-moved-member-never-dials", PLACEMENT, "self.awaits_probe = False\n        if found_itself:", "if False:"),
    Mutant(
        "a-started-voter-does-not-wait",
        "zab_raft/replica/members/rollbacks.py",
        "return others <= self._lineages.keys() and",
        "return True or",
    ),
    Mutant(
        "old-data-stands-for-election",
        "zab_raft/core/raft.py",
        "(self.log.last_term, self.log.last_index) < self.known_commit",
        "False",
    ),
    Mutant(
        "a-rolled-back-majority-gives-up-its-ids",
        "zab_raft/core/leadership.py",
        "self.unreachable(member)\n            progress.match_index = 0",
        "pass",
    ),
)
