"""The log names each election, step-down and snapshot, with its term and its cause."""

from __future__ import annotations

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.zab_raft.replica.faults import lag_behind_the_log
from tests.zab_raft.replica.harness import Cell


@pytest.fixture
def cell(quick_path):
    cell = Cell(quick_path).start()
    cell.settle()
    return cell


@pytest.fixture
def lines(cell):
    with capturedLogs() as events:
        yield lambda *names: [formatEvent(event) for event in events if event.get("event") in names]


def test_a_crashed_leader(cell, lines):
    term = cell[1].replica.term
    cell[1].kill()
    cell.run_until(lambda: len(lines("leader_elected")) == 2)
    lost = f"lost the leader of term {term}, member 1: it closed its connection (stopped or crashed)"
    assert lines("leader_lost") == [lost, lost]
    assert lines("election_started")[0].startswith(f"starting an election for term {term + 1}")
    assert lines("leader_elected")[0].startswith(f"member 2 was elected leader in term {term + 1}")


def test_a_partitioned_leader_steps_down_and_does_not_flood_the_log(cell, lines):
    term = cell[1].replica.term
    cell.network.cut(1)
    cell.run(20)
    cause = "quorum lost (network partition, or a majority is down)"
    assert lines("stepped_down") == [f"stepped down as leader of term {term}: {cause}"]
    assert "no heartbeat within the election timeout" in lines("leader_lost")[0]
    assert len(lines("election_started")) <= 4


def test_a_transfer(cell, lines):
    cell[1].replica.transfer_leadership(3)
    cell.run_until(lambda: len(lines("leader_elected")) == 3)
    assert lines("stepped_down")[0].endswith("leadership transfer to member 3")
    assert any(line.endswith("leadership transfer to this member") for line in lines("leader_lost"))


def test_a_quiet_cluster_logs_nothing(cell, lines):
    cell.write(2, 5)
    cell.run(5)
    assert not lines("leader_lost", "leader_elected", "stepped_down", "election_started")


def test_a_snapshot(cell, lines):
    lag_behind_the_log(cell)
    cell[3].start()
    cell.settle()
    assert lines("snapshot_sending")[0].endswith("to member 3")
    assert lines("snapshot_sent") == ["sent the snapshot to member 3"]
    assert len(lines("snapshot_installed")) == 1
