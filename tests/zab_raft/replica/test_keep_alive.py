"""A member that is busy for longer than the election timeout causes no election."""

import pytest

from tests.zab_raft.replica.harness import Cell
from znoded.zab_raft.replica.running import BUSY_LIMIT_S


def be_busy(cell, numbers, seconds, keeps_alive=True):
    """These members neither tick nor read, as in a long command."""
    replicas = [cell[number].replica for number in numbers]
    for replica in replicas:
        replica._running._tick_timer.stop()
        replica._running._tick_timer.running = True  # and soon overdue
        replica._peer_events.received = lambda *_frame: None
    for _ in range(round(seconds * 20)):
        cell.run(0.05)
        for replica in replicas if keeps_alive else ():
            replica.keep_alive()
    for replica in replicas:
        del replica._peer_events.received
        replica._running._tick_timer._run()
    cell.run(1)


@pytest.mark.tier("ci")
@pytest.mark.parametrize("numbers", [(1,), (2, 3)], ids=["leader", "followers"])
@pytest.mark.parametrize("keeps_alive", [True, False])
def test_the_term_lasts_only_with_signs_of_life(tmp_path, numbers, keeps_alive):
    cell = Cell(tmp_path).start()
    term = cell[1].replica.term
    be_busy(cell, numbers, 5, keeps_alive)
    assert (cell[1].replica.leads and cell[1].replica.term == term) == keeps_alive


@pytest.mark.tier("ci")
def test_a_leader_that_stays_busy_is_replaced(tmp_path):
    cell = Cell(tmp_path).start()
    be_busy(cell, (1,), BUSY_LIMIT_S + 5)
    assert cell.leader.number != 1
