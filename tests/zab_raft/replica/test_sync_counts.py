"""A leader counts one sync for each member, term and connection."""

from types import SimpleNamespace

from znoded.zab_raft.core.progress import Mode
from znoded.zab_raft.replica.checkpoints.snapshot_transfer import SyncCounts


def test_a_member_is_synced_from_the_log_or_from_a_snapshot_and_not_both():
    counts = SyncCounts()

    def after_tick(term, *modes, away=()):
        others = {raft_id: SimpleNamespace(mode=mode) for raft_id, mode in enumerate(modes)}
        counts.tick(term, others, lambda raft_id: raft_id not in away)
        return counts.from_log, counts.from_snapshot

    assert after_tick(1, Mode.REPLICATE, Mode.PROBE) == (1, 0)
    counts.snapshot_started(1, 1)
    assert after_tick(1, Mode.REPLICATE, Mode.REPLICATE) == (1, 1)
    counts.connected(0)
    assert after_tick(1, Mode.REPLICATE, Mode.REPLICATE, away=[0]) == (1, 1)
    assert after_tick(1, Mode.REPLICATE, Mode.REPLICATE) == (2, 1)
    assert after_tick(3, Mode.REPLICATE, Mode.REPLICATE) == (4, 1)
