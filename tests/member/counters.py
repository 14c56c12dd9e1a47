"""The `mntr` keys that only a cluster member reports."""

from __future__ import annotations

#: What docs/reference/metrics.md has in its part on cells.
COUNTERS = {
    "quorum_size", "learners", "synced_followers", "synced_observers", "synced_non_voting_followers", "pending_syncs",
    "leader_uptime", "last_proposal_size", "min_proposal_size", "max_proposal_size",
}  # fmt: skip
