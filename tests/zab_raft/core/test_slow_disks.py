"""Elections on disks that take longer than an election timeout for a write."""

from __future__ import annotations

from tests.zab_raft.core.cell import Cell
from znoded.zab_raft.core.node import Role
from znoded.zab_raft.core.options import Options
from znoded.zab_raft.core.pace import LATENCIES, MAX_LATENCY_ELECTIONS, Pace

ELECTION_TICKS = Options().election_ticks
WRITE_TICKS = 4 * ELECTION_TICKS


def among(*members):
    return lambda message: {message.sender, message.to} <= set(members)


def sync(cell, member):
    cell.members[member].sync()
    cell.members[member].pump()


def stand(cell, *members):
    """The first becomes a candidate with the pre-votes of the others, whose disks then take nothing."""
    cell.do(members[0], lambda node: node.campaign())
    cell.deliver(among(*members))
    for member in members[1:]:
        cell.members[member].syncs = False
    cell.settle(among(*members))


def test_votes_that_come_after_the_timeout_elect_once_they_are_a_quorum():
    cell = Cell(range(1, 6))
    stand(cell, 1, 2, 3)
    cell.tick(1, 5 * ELECTION_TICKS)
    assert cell[1].role is Role.PRE_CANDIDATE
    for voter, role in (2, Role.PRE_CANDIDATE), (3, Role.LEADER):
        sync(cell, voter)
        cell.settle(among(1, 2, 3))
        assert (cell[1].role, cell[1].term) == (role, 1)


def test_a_late_vote_means_nothing_to_a_member_that_has_followed_another_since():
    cell = Cell(range(1, 6))
    stand(cell, 1, 2, 3)
    cell.tick(1, ELECTION_TICKS)
    sync(cell, 2)
    sync(cell, 3)
    late = cell.take(lambda message: message.to == 1)
    cell.members[2].syncs = cell.members[3].syncs = True
    cell.take()
    cell.elect(2)
    cell.tick(1, ELECTION_TICKS)
    for message in late:
        cell.step(message)
    assert cell[1].role is Role.PRE_CANDIDATE


def test_a_fast_voter_does_not_depose_the_leader_that_a_slow_one_elects():
    cell = Cell(range(1, 6))
    stand(cell, 1, 2, 3)
    cell.members[2].syncs = True
    sync(cell, 2)
    cell.tick(2, ELECTION_TICKS)
    cell.settle(among(1, 2, 3))
    sync(cell, 3)
    cell.settle(among(1, 2, 3))
    assert (cell[1].role, cell[2].term, cell[2].leader) == (Role.LEADER, 1, 1)


def ticks_until_the_next_try(cell, write_ticks):
    """Member 1 stands, takes so long to store its vote, and hears nothing."""
    cell.take()
    cell.members[1].syncs = False
    cell.do(1, lambda node: node.campaign())
    cell.settle()
    cell.tick(1, write_ticks + 1)
    sync(cell, 1)
    ticks = 0
    while cell[1].role is Role.CANDIDATE:
        cell.tick(1)
        ticks += 1
    return ticks


def test_elections_back_off_from_the_second_slow_vote_until_the_first_fast_one():
    cell = Cell()
    waits = [ticks_until_the_next_try(cell, each) - ELECTION_TICKS for each in (0, WRITE_TICKS, WRITE_TICKS, 0)]
    assert waits == [0, 0, LATENCIES * WRITE_TICKS, 0]


def test_a_leader_that_was_elected_slowly_waits_longer_for_its_first_answers():
    cell = Cell((1, 2))
    cell.members[1].syncs = False
    cell.do(1, lambda node: node.campaign())
    cell.settle()
    cell.tick(1, WRITE_TICKS + 1)
    sync(cell, 1)
    cell.deliver()
    cell.deliver()
    cell.tick(1, LATENCIES * WRITE_TICKS)
    assert cell[1].role is Role.LEADER
    cell.tick(1, ELECTION_TICKS)
    assert cell[1].role is Role.FOLLOWER


def test_the_pace_is_bounded_and_falls_with_fast_commits():
    pace = Pace(ELECTION_TICKS)
    for _ in range(100 * ELECTION_TICKS):
        pace.tick(0, 1)
    assert not pace.slack_ticks
    pace.tick(1, 1)
    assert pace.slack_ticks == LATENCIES * MAX_LATENCY_ELECTIONS * ELECTION_TICKS
    for index in range(2, 12):
        pace.tick(index, index + 1)
    assert not pace.slack_ticks
