"""Has the leader hand over to a member of the test's choice: by itself it takes one that is farthest."""

from __future__ import annotations

from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.replica.replica import Replica


def hand_over(leader: Replica, number: int) -> None:
    """Let the member with this number lead. Raises Refused."""
    leader._running.node.transfer_leader(leader.membership.raft_id(number) or NOBODY)
    leader._driver.wake()
