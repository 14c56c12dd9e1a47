"""Tests a member whose log was discarded for repair.

The member remembers where its log ended, its "floor". It votes as if it still had that log, does not campaign until it
has caught up to the floor, and acknowledges only durable entries.
"""

from __future__ import annotations

import pytest

from tests.zab_raft.core.cell import Cell
from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.errors import LostTail
from znoded.zab_raft.core.messages import (
    AppendRequest,
    AppendResponse,
    Entry,
    EntryKind,
    HardState,
    Heartbeat,
    InstallSnapshot,
    LogEnd,
    Snapshot,
    VoteRequest,
)
from znoded.zab_raft.core.node import Node, Ready, Role
from znoded.zab_raft.core.stored import StoredLog

THREE = Configuration.of([1, 2, 3])


def repaired(floor: LogEnd) -> Node:
    """Return a node under repair that already has a snapshot, up to index 3 of term 1."""
    return Node(2, StoredLog(Snapshot(3, 1, THREE)), HardState(2), random_below=lambda _: 0, floor=floor)


def test_entries_behind_a_snapshot_are_acknowledged_only_when_they_are_durable() -> None:
    node = Cell()[2]
    node.step(InstallSnapshot(1, 2, 1, Snapshot(5, 1, THREE)))
    node.step(AppendRequest(1, 2, 1, 5, 1, (Entry(6, 1, EntryKind.COMMAND, b"a"),), 5))
    acknowledged = []
    while ready := node.ready():
        for message in node.after_sync(ready):
            assert isinstance(message, AppendResponse)
            assert message.index <= ready.log_end[0]
            acknowledged.append(message.index)
        node.stored(ready)
    assert acknowledged == [5, 6]


@pytest.mark.parametrize("pre_vote", [False, True])
@pytest.mark.parametrize(
    ("last_term", "last_index", "granted"), [(1, 9, False), (2, 4, False), (2, 5, True), (3, 4, True)]
)
def test_vote_needs_a_log_that_reaches_the_floor(
    pre_vote: bool, last_term: int, last_index: int, granted: bool
) -> None:
    node = repaired(LogEnd(2, 5))
    node.step(VoteRequest(1, 2, 4, pre_vote, False, last_index, last_term, 0, 0))
    answers = *node.take_messages(), *(node.ready() or Ready()).messages_after_sync
    assert [answer.granted for answer in answers] == [granted]


@pytest.mark.parametrize(("floor", "role"), [(LogEnd(1, 4), Role.FOLLOWER), (LogEnd(1, 3), Role.PRE_CANDIDATE)])
def test_no_campaign_below_the_floor(floor: LogEnd, role: Role) -> None:
    node = repaired(floor)
    node.campaign()
    assert node.role is role


def test_commit_beyond_the_floor_is_still_a_lost_tail() -> None:
    node = repaired(LogEnd(2, 5))
    node.step(Heartbeat(1, 2, 2, 5, 0))
    assert node.committed_index == 3
    with pytest.raises(LostTail):
        node.step(Heartbeat(1, 2, 2, 6, 0))


def test_idle_leader_that_knew_the_old_log_sends_a_snapshot() -> None:
    cell = Cell()
    cell.elect(1)
    cell.propose(1, b"a", b"b")
    cell.settle()
    cell.members[2].discard_log()
    cell[1].unreachable(2)
    cell.tick(1)
    cell.settle()
    assert cell[2].raft.is_below_floor
    assert cell[1].checkpoint_wanted
    cell.members[1].compact()
    cell.tick(1)
    cell.settle()
    assert not cell[2].raft.is_below_floor
    assert (cell[2].applied_index, cell[1].term) == (3, 1)


def test_member_that_lacks_a_committed_entry_is_not_elected_by_the_repaired_one() -> None:
    cell = Cell()
    cell.elect(1)
    cell.propose(1, b"acknowledged")
    cell.settle(lambda message: message.to != 3)
    cell.take()
    cell.members[2].discard_log()
    cell.do(3, lambda node: node.campaign())
    cell.settle(lambda message: message.to != 1)
    assert cell[3].role is not Role.LEADER
