"""The counter of sequential names when ZooKeeper's next leader has another one than the cluster."""

from __future__ import annotations

import pytest

from tests.migrate import zookeeper_files as files
from tests.tree.following import Following, multi
from znoded.common.feature_level import Level
from znoded.tree.migration.state import Phase
from znoded.tree.znode import parsed_stat

QUEUE = b"/queue"


def item(number):
    return files.create(b"/queue/item-%010d" % number, parent_cversion=number + 1)


@pytest.fixture
def cell():
    """It has given out the numbers 0 to 2, and deleted the last item."""
    cell = Following().linked()
    for change in (files.create(QUEUE), item(0), item(1), item(2), files.delete(b"/queue/item-0000000002")):
        cell.txn(change)
    return cell


def test_it_follows_a_leader_that_is_ahead(cell):
    cell.txn(item(7))
    stat = parsed_stat(cell.tree.nodes[QUEUE])
    assert (cell.tree.created[QUEUE], stat.cversion, stat.num_children) == (8, 13, 3)
    cell.check_replicas()


def test_it_waits_for_a_leader_that_is_behind(cell):
    for count in (2, 3):
        cell.txn(files.create(b"/queue/named-%d" % count, parent_cversion=count))
        assert cell.tree.created[QUEUE] == 3
    cell.txn(item(3))
    assert (cell.migration.phase, cell.tree.created[QUEUE]) == (Phase.FOLLOWING, 4)


@pytest.mark.parametrize("change", [item(2), multi(files.create(b"/other"), item(2))])
def test_a_number_that_is_given_out_again_reaches_no_client(cell, change):
    nodes = dict(cell.tree.nodes)
    cell.txn(change)
    assert (cell.migration.phase, cell.tree.nodes, cell.events) == (Phase.DIVERGED, nodes, [])
    assert b"below the 3 given out before" in cell.migration.reason


def test_below_its_feature_level_the_cluster_counts_by_itself(cell):
    cell.tree.level = Level.TENANT_MOVES
    cell.tree.created[QUEUE], cversion = 5, parsed_stat(cell.tree.nodes[QUEUE]).cversion
    cell.txn(item(7))
    assert (cell.tree.created[QUEUE], parsed_stat(cell.tree.nodes[QUEUE]).cversion) == (6, cversion + 1)
