"""The board of `znoded migrate run` in the replicated state."""

from __future__ import annotations

import pytest

from tests.tree.following import Following
from tests.tree.world import START_MS
from znoded.tree.migration import commands
from znoded.tree.migration.state import Board, Migration, Phase


@pytest.fixture
def cluster():
    following = Following().linked()
    yield following
    following.check_replicas()


def test_of_two_machines_that_saw_the_same_board_only_one_gets_the_turn(cluster):
    first, second = Board(1, turn=0, stages={0: 2, 7: 2}), Board(1, turn=7)
    cluster.apply(*(commands.set_board(START_MS, board) for board in (Board(2), first, second)))
    assert cluster.migration.board == first


def test_a_board_that_is_cut_short_has_no_effect(cluster):
    cluster.apply(commands.set_board(START_MS, Board(1, stages={1: 1}))[:-1])
    assert cluster.migration.board == Board()


@pytest.mark.parametrize("board", [Board(), Board(1), Board(9, True, 0, {0: 7, 254: 1})])
@pytest.mark.parametrize("restored_zxid", [0, 5])
def test_the_checkpoint_keeps_it(board, restored_zxid):
    migration = Migration(Phase.OWN, restored_zxid=restored_zxid, board=board)
    assert Migration.decode(migration.encode()) == migration


@pytest.mark.parametrize("is_forced", [False, True])
@pytest.mark.parametrize("is_undoing", [False, True])
def test_a_cutover_that_an_undo_has_overtaken_has_no_effect(cluster, is_undoing, is_forced):
    cutover = commands.cutover(START_MS, cluster.migration.generation, is_forced)
    cluster.apply(commands.set_board(START_MS, Board(1, is_undoing)), cutover)
    assert cluster.migration.is_holding != is_undoing
