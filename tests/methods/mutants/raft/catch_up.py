"""What lets a follower catch up. The simulator's scripts have to notice `SIMULATED`."""

from __future__ import annotations

from tests.methods.mutants.mutant import Mutant, Target

_SEND, _RECEIVE, _METER = "peers/snapshot_send.py", "peers/snapshot_receive.py", "replica/fitness/meter.py"

SIMULATED = [
    Mutant(
        "log-is-not-read-from-disk",
        "core/leadership.py",
        "self.entries_wanted.add(member)",
        "return self._send_snapshot(member, progress)",
    ),
    Mutant("unreadable-entry-is-tried-for-ever", "core/leadership.py", "self._log.stored.forget_to(index)", "pass"),
    Mutant("leader-without-checkpoint-stays", _METER, " or self._checkpointer.has_failed", ""),
    Mutant("hung-checkpoint-is-not-noticed", _METER, "is_hung or ", ""),
    Mutant(
        "log-is-not-kept-for-a-transfer",
        "replica/loop/log_writer.py",
        "max(limit_bytes, self._advancing_bytes)",
        "limit_bytes",
    ),
    Mutant("arriving-bytes-are-no-progress", _RECEIVE, "connection.on_bytes = self._bytes_arrived", "pass"),
    Mutant("verification-is-no-progress", _RECEIVE, ", on_step=self._stepped", ""),
    Mutant(
        "core-gives-up-before-the-stream",
        "replica/checkpoints/snapshot_transfer.py",
        "leadership.snapshot_in_progress(raft_id)",
        "pass",
    ),
    Mutant(
        "snapshot-is-not-spooled",
        "replica/checkpoints/snapshot_transfer.py",
        "return SpoolingSource(source), cluster",
        "return source, cluster",
    ),
    Mutant(
        "failed-checkpoint-ends-a-transfer",
        "storage/checkpoint.py",
        "self._release_sources()\n                self._suspend()",
        "self._suspend()",
    ),
    Mutant(
        "log-goes-with-the-connection",
        "replica/checkpoints/checkpoints.py",
        "progress.is_catching_up and self._is_advancing(progress)",
        "False",
    ),
    Mutant("receiver-reports-without-progress", _RECEIVE, "if self._advanced and self._message", "if self._message"),
    Mutant("fruitless-connections-go-on", _SEND, "self._fruitless_connections += 1", "pass"),
]
MUTANTS = [
    Mutant(
        "replaced-entry-is-read",
        "storage/log_reader.py",
        "(self.next_index, runs[0][1])",
        "(self.next_index, entry.term)",
    ),
    Mutant(
        "start-reads-the-log-of-a-follower", "storage/log_reader.py", "files.remove(_path_of(path, sequence))", "pass"
    ),
    Mutant("rate-limit-is-no-progress", _SEND, "max(self._progressed_s, self._next_send_s)", "self._progressed_s"),
    Mutant("verification-has-no-steps", "storage/checkpoint.py", "        self._on_read()\n", ""),
    Mutant("log-fills-the-disk", "replica/loop/log_writer.py", "min(usable_bytes, ", "max(usable_bytes, "),
    Mutant("log-is-kept-for-an-idle-member", "core/leadership.py", "progress.idle_ticks += 1", "pass"),
]

TARGETS = [
    Target("znoded/zab_raft", SIMULATED, ["tests/methods/simulation/test_catch_up.py"]),
    Target(
        "znoded/zab_raft",
        MUTANTS,
        [
            "tests/zab_raft/storage/test_log_reader.py",
            "tests/zab_raft/replica/checkpoints/test_snapshots.py",
            "tests/zab_raft/peers/test_snapshots.py",
        ],
    ),
]
