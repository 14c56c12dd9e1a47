"""The metrics of a member's log, disk and cluster."""

from __future__ import annotations

import shutil
from collections.abc import Iterator

from znoded.common.feature_level import CURRENT
from znoded.common.metrics.metric import PARENT, Metric, counter, durations, gauge, info
from znoded.config.schema import BackupConfig
from znoded.net.blocking import query_disk
from znoded.server.metrics import batch_delay, digest_metrics
from znoded.zab_raft.replica.fitness.ranking import CAUSES
from znoded.zab_raft.replica.replica import Replica

#: A member's mode -> the value of ZooKeeper's `zk_peer_state` metric.
PEER_STATES = {
    "leader": "leading - broadcast",
    "follower": "following - broadcast",
    "observer": "observing - broadcast",
}
LOOKING = "looking - election"


def log_metrics(replica: Replica) -> Iterator[Metric]:
    """Yield the log, checkpoint and election metrics, which standalone servers have too."""
    yield gauge("writes_accepted", int(replica.writable), "", "0 while the disk is full or files are lost", PARENT)
    is_stalled = bool(replica.stall or replica.disk_fault)
    yield gauge("stalled", int(is_stalled), "", "1 while the disk hangs, or it is stalled or under repair", PARENT)
    yield gauge("files_lost", int(bool(replica.lost_files)), "", "1 while a restart would not find the data", PARENT)
    yield gauge("backpressure", int(replica.has_backpressure), "", "1 while writes wait for a checkpoint", PARENT)
    yield gauge("log_backlog_bytes", replica.backlog_bytes, "bytes", "The log after the checkpoint", PARENT)
    yield gauge("log_backlog_limit_bytes", replica.backlog_limit_bytes, "bytes", "At which writes stop", PARENT)
    yield gauge("unstored_bytes", replica.unstored_bytes, "bytes", "Memory that waits for a checkpoint", PARENT)
    yield gauge("unstored_limit_bytes", replica.unstored_limit_bytes, "bytes", "At which writes stop", PARENT)
    yield counter("commit_count", replica.applied_index, "entries", "Log entries applied", PARENT)
    yield counter("proposal_count", replica.last_index, "entries", "Log entries appended", PARENT)
    timings = replica.timings
    yield batch_delay("write", timings.batch_delay.total_s)
    yield durations("commit_duration_seconds", timings.commits, "From append to commit", PARENT, "quorum_ack_latency")
    yield durations("fsync_duration_seconds", timings.syncs, "Synced writes of the log", PARENT, "fsynctime")
    yield counter("fsync_threshold_exceed_count", timings.syncs.count_above(1.0), "writes", "Fsyncs above 1 s", PARENT)
    yield durations("checkpoint_duration_seconds", timings.checkpoints, "Checkpoints written", PARENT, "snapshottime")
    yield counter("leader_changes", timings.leader_changes, "changes", "Leaders seen after the first one", PARENT)
    yield counter("looking_count", timings.leaderless_count, "times", "No leader was known", PARENT)
    yield durations("election_duration_seconds", timings.elections, "Without a leader", PARENT, "election_time")


def disk_metrics(replica: Replica) -> Iterator[Metric]:
    """Yield the free and total space of the fuller of the checkpoint's and the log's disks; nothing if one hangs."""
    if replica.disk_fault:
        return
    directory = replica.directory
    try:
        disks = [query_disk(shutil.disk_usage, path) for path in (directory.state_path, directory.log_path)]
    except OSError:
        return
    _, used, free = min(disks, key=lambda disk: disk.free / (disk.used + disk.free or 1))
    yield gauge("disk_free_bytes", free, "bytes", "Free space on the disk of the data directory", PARENT)
    yield gauge("disk_size_bytes", used + free, "bytes", "Its used and free space together", PARENT)


def schedule_metric(backup: BackupConfig | None) -> Metric:
    """Return the backup interval as a gauge, so that an alert can fire even if no backup ever succeeded."""
    interval_s = backup.interval_ms / 1000 if backup else 0
    return gauge("backup_interval_seconds", interval_s, "seconds", "Between scheduled backups; 0 for none", PARENT)


def upgrade_metrics(hold: int) -> Iterator[Metric]:
    """Yield gauges of this release's highest feature level, and of the operator's cap on the level (`hold`).

    Together with `feature_level`, they show whether an upgrade can be rolled back.
    """
    yield gauge("feature_level_supported", int(CURRENT), "", "The highest feature level of this release", PARENT)
    yield gauge("feature_level_hold", hold, "", "The level at which this member holds the cluster; 0 for none", PARENT)


def cluster_metrics(replica: Replica) -> Iterator[Metric]:
    """Yield a member's metrics: peer state, voter count, faults that make it unfit to lead, and tree digests."""
    yield info("peer_state", PEER_STATES[replica.mode] if replica.reaches_leader else LOOKING)
    yield gauge("quorum_size", len(replica.membership.voters), "members", "Voters", PARENT)
    for cause in CAUSES:
        is_unfit = int(replica.unfit_cause == cause)
        yield gauge("member_unfit", is_unfit, "0 or 1", "Whether this member is unfit", PARENT, cause=cause)
    if replica.unfit_cause:
        yield info("unfit", replica.unfit_cause)
    digests = replica.digests
    yield from digest_metrics(digests.index, digests.value)
    yield counter("digest_mismatches_count", digests.mismatches, "digests", "Other members' that differed", PARENT)


def leader_metrics(replica: Replica, uptime_ms: int, proposal_sizes: tuple[int, int, int]) -> Iterator[Metric]:
    """Yield the metrics that only the leader has. `proposal_sizes` is (last, smallest, largest) in bytes."""
    last, smallest, largest = proposal_sizes
    others = [status for status in replica.members() if not status.leads]
    connected = sum(status.connected for status in others)
    synced = [status for status in others if not status.blocks]
    followers = sum(status.phase == "voter" for status in synced)
    yield gauge("leader_uptime", uptime_ms, "ms", "Time since this member became the leader", PARENT)
    yield gauge("last_proposal_size", last, "bytes", "Size of the last command", PARENT)
    yield gauge("min_proposal_size", smallest, "bytes", "Size of the smallest command of this term", PARENT)
    yield gauge("max_proposal_size", largest, "bytes", "Size of the largest command of this term", PARENT)
    yield gauge("learners", connected, "members", "Other members that are connected", PARENT)
    yield gauge("synced_followers", followers, "members", "Other voters that have caught up", PARENT)
    yield gauge("synced_non_voting_followers", 0, "members", "Always 0", PARENT)
    yield gauge("synced_observers", len(synced) - followers, "members", "Learners that have caught up", PARENT)
    yield gauge("pending_syncs", connected - len(synced), "members", "Connected and not caught up", PARENT)
    for status in others:
        if (lag := status.lag_entries) is not None:
            text = "Committed entries that a member lacks"
            yield gauge("follower_lag_entries", lag, "entries", text, PARENT, follower=str(status.number))
