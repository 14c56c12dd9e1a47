"""The rules by which two different trees are never served, and one of them always survives."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

ROUNDS = "zab_raft/replica/recovery/digests.py"

MUTANTS = [
    Mutant("member-in-doubt-serves", "zab_raft/replica/replica.py", "return self.digests.doubt", 'return ""'),
    Mutant("member-in-doubt-feeds-proxies", "proxy/feed/feed.py", "downstream.close_when_sent(why)", "pass"),
    Mutant("leaving-proxy-is-not-checked", "proxy/feed/feed.py", "self.digest_settled(index, expected)", "pass"),
    Mutant("leader-gives-no-verdict", ROUNDS, "self._decide(node, latest)", "pass"),
    Mutant("leader-does-not-wait-for-a-majority", ROUNDS, "(MAJORITY_TIMEOUT_ELECTIONS + 1) * election_ticks", "0"),
    Mutant("leader-ignores-its-verdict", ROUNDS, "if self.verdict and self.verdict.term == node.term", "if False"),
    Mutant(
        "old-verdict-is-forgotten", ROUNDS, " and not (known.verdict and known.verdict.value == self._status.value)", ""
    ),
    Mutant("verdict-outlives-its-term", ROUNDS, " and self.verdict.term == node.term", ""),
    Mutant("all-voters-are-repaired-at-once", ROUNDS, "raft_id if is_sent else self._in_repair", "NOBODY"),
    Mutant(
        "evidence-lacks-unstored-changes",
        "zab_raft/replica/checkpoints/checkpoints.py",
        "yield self.checkpointer.begin()\n        where",
        "where",
    ),
    Mutant(
        "first-evidence-is-replaced",
        "zab_raft/replica/checkpoints/checkpoints.py",
        "if os.path.exists(first)",
        "if False",
    ),
    Mutant(
        "evidence-fills-the-disk", "zab_raft/replica/checkpoints/checkpoints.py", "if size_bytes > FREE", "if 0 > FREE"
    ),
    Mutant("proxy-ignores-the-digest", "proxy/copy.py", "if own_index == index and own != value:", "if False:"),
    Mutant("chained-proxy-gets-no-digest", "proxy/copy.py", "self._listener.feed.digest_settled(index, value)", "pass"),
    Mutant(
        "proxy-keeps-its-old-digest", "proxy/copy.py", "False, (0, 0), arriving", "False, self.latest_digest, arriving"
    ),
    Mutant("diverged-proxy-keeps-its-clients", "daemon/proxy.py", "state.invalidate_reads()", "pass"),
    Mutant("old-proxy-is-sent-digests", "proxy/feed/feed.py", "if self.state.tree.level >= Level.SAFETY:", "if True:"),
    Mutant("alarm-is-sent-to-old-members", "server/monitors/alarms.py", "self._tree.level >= Level.SAFETY and ", ""),
    Mutant("alarm-is-not-proposed-again", "server/monitors/alarms.py", "RETRY_S, self._store", "RETRY_S, lambda: None"),
    Mutant("cleared-alarm-comes-back", "daemon/front_end.py", "self.alarms.forget_stored()", "pass"),
]

TARGETS = [Target("znoded", MUTANTS, ["tests/proxy/test_digest.py", "tests/methods/simulation/test_divergence.py"])]
