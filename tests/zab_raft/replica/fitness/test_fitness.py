"""Replicas that measure themselves and hand over: slow disks and packet loss."""

import pytest

from tests.zab_raft.replica.harness import Cell
from znoded.common.feature_level import Level
from znoded.zab_raft.core.messages import AppendRequest
from znoded.zab_raft.peers.wire import FrameKind


@pytest.fixture
def cell(quick_path):
    cell = Cell(quick_path, level=Level.HEALING).start()
    cell.run(3.05)  # reports are rare by then
    return cell


def lose_packets(member, *raft_ids):
    member._peers.lossy = lambda: set(raft_ids)
    member._peers.has_any_loss = lambda: bool(raft_ids)


@pytest.mark.tier("units")
def test_disks_that_are_all_slow_are_no_fault_and_an_idle_cluster_forgets_them(cell):
    for is_first in (True, False):
        for each in cell.running:
            each.log_thread.held = True
        cell.propose(1)
        cell.run(8)
        assert {bool(each.replica.disk_fault) for each in cell.running} == {is_first}  # nobody knows that it will end
        assert not any(each.replica.stall or each.replica.unfit_cause for each in cell.running)
        for each in cell.running:
            each.log_thread.release()
        cell.run(0.3)
    assert cell[1].replica.leads
    assert cell[1].replica.disk_slack_ms
    cell.run_until(lambda: not cell[1].replica.disk_slack_ms, 35)


def reports_in(cell, seconds):
    """How many reports member 2 sends to member 3 in that time."""
    cell.network.sent.clear()
    cell.run(seconds)
    return sum(each[:3] == (2, 3, FrameKind.REPORT) for each in cell.network.sent)


def lack_memory(member, has_fault):
    member.replica.note_memory(has_fault)


def lose_one_packet(member, has_fault):
    member._peers.has_any_loss = lambda: has_fault


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("fault", "number"), [(lack_memory, 2), (lack_memory, 1), (lose_one_packet, 2)])
def test_reports_are_rare_before_and_after_a_fault_and_frequent_from_its_first_tick(cell, fault, number):
    assert reports_in(cell, 3) == 3
    fault(cell[number], True)
    assert reports_in(cell, 0.5) >= 4
    fault(cell[number], False)
    cell.run(4)
    assert reports_in(cell, 3) == 3


def test_reports_become_rare_again_beside_a_dead_member(cell):
    cell[1].kill()
    assert reports_in(cell, 0.5) >= 4
    cell.run(6)
    assert reports_in(cell, 3) == 3


@pytest.mark.tier("ci")
def test_a_verdict_fades_without_any_write(cell):
    cell[2].log_thread.held = True
    cell.write(1)
    cell.run_until(lambda: "its fsyncs hang" in cell[3].replica.members()[1].unfit, 4)
    cell[2].log_thread.release()
    cell.run_until(lambda: not cell[2].replica.unfit_cause and not cell[3].replica.members()[1].unfit, 8)


def test_a_member_that_gets_no_entries_finds_out_that_it_has_stalled(cell):
    cell[2].replica._running.node.raft._handlers[AppendRequest] = lambda request: None
    cell.write(1)
    cell.run_until(lambda: cell[2].replica.stall, 4)


def test_a_leader_hands_over_at_once_if_it_alone_loses_packets_to_its_quorum(cell):
    lose_packets(cell[1], 2)
    cell.run(7)
    assert cell[1].replica.leads
    lose_packets(cell[1], 2, 3)
    cell.run_until(lambda: cell[2].replica.leads or cell[3].replica.leads, 0.5)


def test_with_packet_loss_everywhere_the_leader_stays(cell):
    for each in reversed(cell.running):
        lose_packets(each, 1, 2, 3)
        cell.run(0.2)
    cell.run(7)
    assert cell[1].replica.leads


@pytest.mark.tier("units")
def test_loss_that_follows_the_leadership_moves_it_ever_more_rarely(cell):
    for each in cell.running:
        each._peers.lossy = lambda each=each: {1, 2, 3} if each.replica.leads else set()
        each._peers.has_any_loss = lambda each=each: each.replica.leads
    cell.run(80)
    term = cell[1].replica.term
    cell.run(40)
    assert cell[1].replica.term <= term + 3


def test_voters_stand_by_raft_id_until_each_has_reported(cell):
    fitness = cell[2].replica._running.fitness
    cell[2].log_thread.on_writable(False)
    cell.run(0.3)
    assert fitness.campaign_order(frozenset({2, 3})) == [3, 2]
    fitness.reconnected(3)
    assert fitness.campaign_order(frozenset({2, 3})) == [2, 3]


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("slow", "is_slow"), [((1,), False), ((1, 2), True), ((2, 3), True)])
def test_the_fsync_time_of_the_cluster_is_that_of_its_median_member(cell, slow, is_slow):
    for _ in range(8):
        for number in slow:
            cell[number].log_thread.held = True
        cell.propose(1)
        cell.run(0.6)
        for number in slow:
            cell[number].log_thread.release()
    assert [400 <= each.replica.fsync_ms <= 700 for each in cell.running] == [is_slow] * 3
