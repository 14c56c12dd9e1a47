"""Tests pauses and clock skew: a leader deposed during a pause serves nothing, and skew causes no election."""

from __future__ import annotations

from itertools import product

import pytest

from tests.zab_raft.core.cell import Cell
from znoded.zab_raft.core.node import Role
from znoded.zab_raft.core.options import Options

ELECTION_TICKS = Options().election_ticks


def test_a_leader_that_was_paused_serves_no_read_and_commits_nothing() -> None:
    cell = Cell()
    cell.members[3].random_number = ELECTION_TICKS // 2
    cell.elect(1)
    cell.tick(1)  # the answers to these heartbeats wait for it
    for _ in range(5 * ELECTION_TICKS):
        cell.settle(lambda message: message.to != 1)
        cell.tick(2)
        cell.tick(3)
    assert cell.leader is not None
    assert cell.leader.id != 1
    cell.propose(cell.leader.id, b"new")
    cell.settle(lambda message: message.to != 1)

    cell.do(1, lambda node: node.read_index(7))
    cell.propose(1, b"stale")
    cell.settle()
    assert (cell.members[1].reads, cell.members[1].failed_reads) == ([], [7])
    assert [member.commands for member in cell.members.values()] == [[b"new"]] * 3


@pytest.mark.parametrize("rates", list(product((1, 3), repeat=3)))
def test_ticks_three_times_as_fast_as_those_of_others_depose_nobody(rates: tuple[int, ...]) -> None:
    cell = Cell()
    term = cell.elect(1).term
    for _ in range(10 * ELECTION_TICKS):
        for member, rate in enumerate(rates, 1):
            cell.tick(member, rate)
        assert [cell[member].leader for member in (1, 2, 3)] == [1, 1, 1]
        cell.settle()
    assert (cell[1].role, cell[1].term) == (Role.LEADER, term)
