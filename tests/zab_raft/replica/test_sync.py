"""When a member has synced with its leader, so that `srvr` names its mode."""

import pytest

from tests.zab_raft.replica.harness import Cell
from znoded.common.feature_level import Level


@pytest.fixture
def cell(quick_path):
    made = Cell(quick_path, level=Level.LINEAGE).start()
    made.write(1, 3)
    made.run(1)
    return made


def test_a_restarted_member_syncs_until_it_has_what_was_committed(cell):
    cell[3].kill()
    written = cell.write(1, 20)
    replica = cell[3].start().replica
    cell.run_until(lambda: replica.reaches_leader and not replica.sync_fault)
    assert set(written) <= set(cell[3].journal.effects)


def test_a_follower_that_lags_later_stays_synced(cell):
    cell.network.cuts.add((1, 3))
    cell.write(1, 20)
    cell.network.heal()
    while cell[3].replica.applied_index < cell[1].replica.applied_index:
        assert not cell[3].replica.sync_fault
        cell.run(0.001)
