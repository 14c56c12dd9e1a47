"""The guards of who may vote, who may start a cluster, and who may be repaired."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

MUTANTS = [
    Mutant(
        "any-directory-gets-a-bound-id",
        "replica/members/bindings.py",
        "cluster.bindings.get(raft_id) == other.incarnation",
        "raft_id in cluster.bindings",
    ),
    Mutant("upgrade-records-nobody", "replica/members/bindings.py", " **self._peers.incarnations.known,", ""),
    Mutant(
        "founders-are-not-bound",
        "replica/members/cluster_state.py",
        "if member.number in decision.incarnations:",
        "if False:",
    ),
    Mutant(
        "bindings-are-not-stored",
        "replica/members/cluster_state.py",
        "if self.bindings else None",
        "if False else None",
    ),
    Mutant(
        "gate-ignores-bindings",
        "replica/members/tracker.py",
        "self._peers.incarnations.bind(self.cluster.bindings, node.configuration.has_left)",
        "pass",
    ),
    Mutant(
        "late-seed-is-set-aside",
        "replica/members/bindings.py",
        "if seed and owner is None and cluster.would_lose(raft_id, seed):",
        "if False:",
    ),
    Mutant("seed-yields-to-an-empty-tree", "replica/members/bindings.py", "seed and not self._has_writes()", "False"),
    Mutant("log-of-a-copy-is-a-leftover", "storage/recovery.py", "self._check_leftovers()", "pass"),
    Mutant("histories-are-ranked", "peers/bootstrap.py", "len(histories) > 1 or ", ""),
    Mutant("copies-that-ran-are-ranked", "peers/bootstrap.py", " if seed.was_standalone}", " if False}"),
    Mutant("removed-member-founds", "peers/bootstrap.py", "        if self.was_member:", "        if False:"),
    Mutant(
        "removed-member-runs-standalone",
        "replica/startup/decision.py",
        "if facts.standalone and facts.has_standing",
        "if False",
    ),
    Mutant("given-up-is-forgotten", "replica/recovery/repair.py", "REJOINS | ClusterAbandoned", "REJOINS"),
    Mutant("successor-is-not-recognised", "peers/identity.py", "cell.startswith(_predecessor_mark(of))", "False"),
    Mutant("removed-member-gives-the-cluster-up", "peers/gate.py", "if not was_removed and (", "if ("),
    Mutant(
        "repair-goes-by-the-file",
        "replica/startup/facts.py",
        "if (standing := read_st",
        "if (standing := 0 and read_st",
    ),
    Mutant("standing-goes-back", "membership/standing.py", "node.durably_applied_index < stored.at", "False"),
    Mutant("two-voters-wait-for-each-other", "replica/startup/startup.py", "partner=partner", "partner=None"),
    Mutant("partner-never-learns-of-its-promotion", "core/raft.py", "self._tell_partner_of_commit()", "pass"),
    Mutant("partner-needs-no-log", "core/raft.py", "min(self.floor, self._partner.committed)", "LogEnd()"),
    Mutant("anybody-is-the-partner", "core/raft.py", " and self._partner.member == candidate", ""),
    Mutant(
        "partner-ends-with-an-unfinished-election", "membership/standing.py", "ALL_TERMS if meta", "node.term if meta"
    ),
    Mutant(
        "partner-outlasts-a-third-leader", "membership/standing.py", "if stored and stored.pair_term and", "if 0 and"
    ),
    Mutant("partner-outlasts-its-term", "membership/standing.py", " or floor > LogEnd(self.pair_term + 1, 0)", ""),
]

TARGETS = [
    Target(
        "znoded/zab_raft",
        MUTANTS,
        [
            "tests/zab_raft/peers/test_gate.py",
            "tests/zab_raft/peers/test_bootstrap.py",
            "tests/zab_raft/membership/test_standing.py",
            "tests/zab_raft/replica/test_bindings.py",
        ],
    )
]
