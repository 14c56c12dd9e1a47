"""Tests elections and leadership transfers when a disk write takes longer than the election timeout."""

from __future__ import annotations

import random

import pytest

from tests.zab_raft.core.cell import Cell
from znoded.zab_raft.core.messages import HardState
from znoded.zab_raft.core.node import Role
from znoded.zab_raft.core.options import Options
from znoded.zab_raft.core.pace import FIRST_LATENCY_ELECTIONS, LATENCY_FACTOR, MAX_LATENCY_ELECTIONS, Pace

ELECTION_TICKS = Options().election_ticks
WRITE_TICKS = 4 * ELECTION_TICKS


def among(*members):
    return lambda message: {message.sender, message.to} <= set(members)


def sync(cell, member):
    cell.members[member].sync()
    cell.members[member].pump()


def stand(cell, *members):
    """Make the first member a candidate with the pre-votes of the others, whose disks then stall."""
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


def test_pre_votes_do_not_wait_for_slow_writes_and_split_the_vote():
    cell = Cell()
    cell.elect(3)
    cell.members[1].syncs = cell.members[2].syncs = False
    cell.propose(3, b"a")
    cell.settle()
    for member in (1, 2):
        cell[member].forget_leader()
    for member in (1, 2):
        cell.do(member, lambda node: node.campaign())
        cell.settle(among(1, 2))
    for member in (1, 2):
        cell.members[member].syncs = True
        sync(cell, member)
    cell.settle(among(1, 2))
    assert (cell[1].role, cell[1].term) == (Role.LEADER, 2)


def ticks_until_the_next_try(cell, write_ticks):
    """Let member 1 campaign, take `write_ticks` to store its vote, and get no reply. Count the ticks to its retry."""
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


def test_elections_back_off_in_full_from_the_second_slow_vote_until_the_first_fast_one():
    cell = Cell()
    waits = [ticks_until_the_next_try(cell, each) - ELECTION_TICKS for each in (0, WRITE_TICKS, WRITE_TICKS, 0)]
    assert waits == [0, LATENCY_FACTOR * FIRST_LATENCY_ELECTIONS * ELECTION_TICKS, LATENCY_FACTOR * WRITE_TICKS, 0]


def test_a_voter_whose_candidate_is_lost_grants_pre_votes_again_after_its_back_off():
    cell = Cell()
    stand(cell, 1, 2)
    cell.tick(2, 100 * ELECTION_TICKS)
    cell.members[2].syncs = True
    sync(cell, 2)
    cell.take()
    cell.add(3, cell[2].configuration, hard_state=HardState(term=1))
    for ticks, role in (
        (LATENCY_FACTOR * FIRST_LATENCY_ELECTIONS * ELECTION_TICKS - 1, Role.PRE_CANDIDATE),
        (1, Role.LEADER),
    ):
        cell.tick(2, ticks)
        cell.do(3, lambda node: node.campaign())
        cell.settle(among(2, 3))
        assert cell[3].role is role


def test_a_vote_in_a_term_that_was_stored_before_is_waited_for_too():
    cell = Cell()
    cell.add(2, cell[1].configuration, hard_state=HardState(term=1))
    stand(cell, 1, 3)
    cell.members[2].syncs = False
    cell.deliver(lambda message: message.to == 2 and not message.pre_vote)
    cell.tick(2, WRITE_TICKS)
    assert (cell[2].role, cell[2].raft.vote) == (Role.FOLLOWER, 1)


def test_a_leader_that_was_elected_slowly_waits_longer_for_its_first_answers():
    cell = Cell((1, 2))
    cell.members[1].syncs = False
    cell.do(1, lambda node: node.campaign())
    cell.settle()
    cell.tick(1, WRITE_TICKS + 1)
    sync(cell, 1)
    cell.deliver()
    cell.deliver()
    cell.tick(1, LATENCY_FACTOR * WRITE_TICKS)
    assert cell[1].role is Role.LEADER
    cell.tick(1, ELECTION_TICKS)
    assert cell[1].role is Role.FOLLOWER


def test_a_leader_that_was_elected_slowly_checks_its_quorum_as_usual_once_it_has_committed():
    cell = Cell((1, 2))
    cell.members[1].syncs = False
    cell.do(1, lambda node: node.campaign())
    cell.settle()
    cell.tick(1, WRITE_TICKS + 1)
    cell.members[1].syncs = True
    sync(cell, 1)
    cell.settle()
    assert cell[1].role is Role.LEADER
    cell.tick(1, 2 * ELECTION_TICKS)
    assert cell[1].role is Role.FOLLOWER


def test_the_pace_is_bounded_and_falls_with_fast_commits():
    pace = Pace(ELECTION_TICKS)
    for _ in range(100 * ELECTION_TICKS):
        pace.tick(0, 1)
    assert not pace.slack_ticks
    pace.tick(1, 1)
    assert pace.slack_ticks == LATENCY_FACTOR * MAX_LATENCY_ELECTIONS * ELECTION_TICKS
    for index in range(2, 12):
        pace.tick(index, index + 1)
    assert not pace.slack_ticks


def failover(seed, voters, running, write_ticks):
    """The leader is lost, and each write takes from a fifth of `write_ticks` to twice as long.

    Returns the time, in writes, until a leader has committed and all follow it, and how many were elected on the way.
    """
    chance = random.Random(seed)
    cell = Cell(range(1, voters + 1))
    cell.elect(voters)
    cell.members[voters].restart()
    members = [cell.members[each] for each in range(1, running + 1)]
    writing, leading_terms = {}, set()
    for now in range(100 * write_ticks):
        for member in chance.sample(members, running):
            member.syncs, member.random_number = False, chance.randrange(ELECTION_TICKS)
            if member in writing and writing[member][0] <= now:
                member.sync(writing.pop(member)[1])
            cell.tick(member.id)
            if member.writes and member not in writing:
                writing[member] = now + write_ticks * chance.uniform(0.2, 2.0), len(member.writes)
            cell.settle(lambda message: message.to <= running)
            cell.take()
        if leader := cell.leader:
            leading_terms.add(leader.node.term)
            if leader.node.committed_index > 1 and all(each.node.leader == leader.id for each in members):
                break
    return now / write_ticks, len(leading_terms)


@pytest.mark.tier("units")
@pytest.mark.parametrize(("voters", "running"), [(3, 2), (3, 3), (4, 4), (5, 4)])
def test_rival_candidates_seldom_depose_the_leader_that_slow_disks_elect(voters, running):
    writes, leaders = zip(*(failover(seed, voters, running, write_ticks=25) for seed in range(30)), strict=True)
    assert max(writes) < 20
    assert sum(each > 1 for each in leaders) <= 2


def test_a_transferee_that_catches_up_late_still_has_time_to_store_its_vote():
    cell = Cell(range(1, 4))
    cell.elect(1)
    cell.tick(1, 1)
    cell.members[2].syncs = cell.members[3].syncs = False
    leadership = cell[1].raft.leadership
    cell[1].raft.pace.vote_stored(WRITE_TICKS)
    cell.do(1, lambda _node: leadership.transfer(2, b"probe"))

    def let_pass(ticks):
        for _ in range(ticks):
            cell.tick(1, 1)
            cell.settle()

    let_pass(LATENCY_FACTOR * WRITE_TICKS)
    sync(cell, 2)
    let_pass(WRITE_TICKS)
    assert cell[2].role is Role.CANDIDATE
    assert leadership.transferee == 2


def test_a_transfer_keeps_its_time_when_the_measured_latency_falls_and_then_ends():
    cell = Cell(range(1, 4))
    cell.elect(1)
    cell.tick(1, 1)
    cell.members[2].syncs = cell.members[3].syncs = False
    leadership, pace = cell[1].raft.leadership, cell[1].raft.pace
    pace.vote_stored(WRITE_TICKS)
    cell.do(1, lambda _node: leadership.transfer(2, b"probe"))
    limit_ticks = cell[1].raft.options.election_ticks + LATENCY_FACTOR * WRITE_TICKS
    for tick in range(limit_ticks):
        assert leadership.transferee == 2
        cell.tick(1, 1)
        cell.settle()
        if tick == WRITE_TICKS:
            pace.vote_stored(0)
    assert leadership.transferee != 2
