"""Old copies of data directories outvote no newer data that is in reach, and overwrite none."""

import itertools
import shutil

import pytest

from tests.zab_raft.replica.changes import voters, with_learner
from tests.zab_raft.replica.faults import wipe
from tests.zab_raft.replica.harness import Cell
from tests.zab_raft.replica.journal import CellJournal
from znoded.common.feature_level import Level
from znoded.zab_raft.causes import Cause
from znoded.zab_raft.core.messages import AppendRequest, Entry, EntryKind
from znoded.zab_raft.errors import IsCopy
from znoded.zab_raft.peers.join import LISTEN_S
from znoded.zab_raft.replica.members.copy_check import MAX_REFUSED_PERIODS
from znoded.zab_raft.replica.members.lineage import MAX_TERMS, Lineage


@pytest.fixture(autouse=True)
def alarms(monkeypatch):
    """As in the product, no two terms begin with the same command."""
    raised, times = [], itertools.count()
    monkeypatch.setattr(CellJournal, "lead", lambda _self, term: [b"term%d 1 begins at %d" % (term, next(times))])
    monkeypatch.setattr(CellJournal, "member_diverged", lambda _self, number, _at: raised.append(number), raising=False)
    return raised


def started(path, leader=1, **options):
    cell = Cell(path, **{"level": Level.LINEAGE, "heals": True, **options}).start(leader)
    cell.write(1)
    cell.run(0.5)
    return cell


def snapshot(cell, *numbers):
    for number in numbers:
        shutil.copytree(cell[number].directory, cell.directory / f"snapshot-{number}")


def roll_back(cell, *numbers, down_s=0):
    cell.run(0.5)
    for number in numbers:
        wipe(cell[number])
        shutil.copytree(cell.directory / f"snapshot-{number}", cell[number].directory)
    cell.run(down_s)
    for number in numbers:
        cell[number].start()


def has_leader(cell):
    return any(each.replica.leads for each in cell.running)


def all_have(cell, written):
    cell.run_until(lambda: all(set(written) <= set(each.journal.effects) for each in cell.running))
    cell.run_until(lambda: has_leader(cell) and len(voters(cell, cell.leader.number)) == len(cell.members))
    cell.check()


@pytest.mark.tier("ci")
@pytest.mark.parametrize("down_s", [0, 3])
@pytest.mark.parametrize(("size", "leader"), [(2, 2), (3, 1), (3, 3), (5, 5)])
def test_one_survivor_brings_all_others_up_to_date(quick_path, size, leader, down_s):
    cell = started(quick_path, leader, members=size)
    snapshot(cell, *range(1, size))
    written = cell.write(size, 5)
    roll_back(cell, *range(1, size), down_s=down_s)
    all_have(cell, written)


@pytest.mark.parametrize(("connected_s", "raft_id"), [(0, 1), (2, 4)])
def test_a_restored_member_is_not_replaced_with_the_help_of_one_that_has_just_connected(
    quick_path, connected_s, raft_id
):
    cell = started(quick_path, leader=3)
    snapshot(cell, 1)
    written = cell.write(3, 5)
    cell[2].kill()
    cell[2].start()
    cell.run(connected_s)
    roll_back(cell, 1)
    all_have(cell, written)
    assert cell[3].replica.membership.raft_id(1) == raft_id


def test_the_restored_pair_waits_for_a_survivor_that_it_reaches_a_little_later(quick_path):
    cell = started(quick_path)
    snapshot(cell, 1, 2)
    written = cell.write(3, 5)
    cell.network.cut(3)
    cell.network.cut(1)
    roll_back(cell, 1, 2)
    cell.run(2 * LISTEN_S)
    cell.network.heal()
    cell.network.cut(3)
    cell.run(LISTEN_S - 0.2)
    cell.network.heal()
    all_have(cell, written)


def test_a_voter_that_lags_does_not_elect_a_restored_one(quick_path):
    cell = started(quick_path, leader=3)
    snapshot(cell, 1)
    cell.network.cut(2)
    written = cell.write(3, 5)
    roll_back(cell, 1, down_s=3)
    cell.network.cuts -= {(1, 2), (2, 1)}
    cell.run(5)
    cell.network.heal()
    all_have(cell, written)


def test_a_restored_member_follows_no_leader_from_before_a_commit_that_it_was_told(quick_path):
    cell = started(quick_path)
    snapshot(cell, 2)
    cell.elect(3)
    cell.write(3)
    cell[1].kill()
    roll_back(cell, 2, down_s=3)
    node = cell[2].replica._running.node
    cell.run_until(lambda: node.raft.lacks_known_commit)
    last = node.last_index
    node.step(AppendRequest(1, 2, 1, last, 1, (Entry(last + 1, 1, EntryKind.COMMAND, b"late"),), last))
    assert node.last_index == last


def test_newer_data_at_a_learner_holds_the_voters_until_it_is_stopped_and_they_restart(quick_path):
    cell = with_learner(Cell(quick_path), 3)
    cell.level = Level.LINEAGE
    cell.start().settle()
    snapshot(cell, 1, 2)
    cell.write(3, 5)
    roll_back(cell, 1, 2)
    cell.run(4 * LISTEN_S)
    assert not has_leader(cell)
    cell[3].kill()
    roll_back(cell, 1, 2)
    cell.write(1)


def test_the_wait_ends_without_a_member_that_is_down_and_a_failover_does_not_wait(quick_path):
    cell = started(quick_path, members=5)
    for each in cell.running:
        each.cut_power()
    for number in (1, 2, 3, 4):
        cell[number].start()
    cell.run_until(lambda: has_leader(cell), LISTEN_S + 0.3)
    follower = cell[cell.leader.number % 4 + 1]
    follower.kill()
    follower.start()
    cell.run(0.3)
    cell.leader.kill()
    cell.run_until(lambda: has_leader(cell), 0.3)


@pytest.mark.parametrize("cause", [Cause.HELD, Cause.REMOVED])
def test_a_refusal_prolongs_the_wait_and_only_a_removal_for_as_long_as_it_lasts(quick_path, cause):
    cell = started(quick_path)
    snapshot(cell, 1, 2)
    cell[3].kill()
    roll_back(cell, 1, 2)
    for second in range(1, 10):
        cell[1].replica._peer_events.refused(cause)
        cell.run(1)
        assert second > 4 or not has_leader(cell)
    assert has_leader(cell) == (cause is Cause.HELD)
    cell.run_until(lambda: has_leader(cell), 2 * LISTEN_S)


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("cause", "answers_at_its_address", "stops"),
    [(Cause.HELD, False, True), (Cause.HELD, True, False), (Cause.HELD_ELSEWHERE, True, True)],
)
def test_a_second_process_stops_unless_it_is_at_the_members_address(quick_path, cause, answers_at_its_address, stops):
    cell = started(quick_path)
    cell.network.cut(3)
    if not answers_at_its_address:
        cell.network.cuts.add((3, 3))
    cell[3].kill()
    replica = cell[3].start().replica
    errors, cell[3].errors = cell[3].errors, []
    for _ in range(MAX_REFUSED_PERIODS):
        assert not errors
        cell.run(0.5)
        replica._peer_events.refused(cause)
        cell.run(0.5)
    assert [type(each) for each in errors] == [IsCopy] * stops


def forked(path, elections=0, writes_since=3):
    """Members 1 and 2 go on from their snapshots while member 3 is down. Returns also the writes that they lack."""
    cell = started(path, log_tail_bytes=0)
    snapshot(cell, 1, 2)
    for number in (2, 1, 2)[:elections]:
        cell.elect(number)
    lost = cell.write(3, 5)
    cell.run(0.5)
    cell[3].kill()
    roll_back(cell, 1, 2)
    cell.run_until(lambda: has_leader(cell))
    cell.write(2, writes_since)
    cell.run(0.5)
    return cell, lost


@pytest.mark.tier("units")
@pytest.mark.parametrize("writes_since", [0, 5, 20])
@pytest.mark.parametrize("elections", [0, 1, 3])
def test_a_survivor_that_was_out_of_reach_keeps_its_data_until_it_is_emptied(
    quick_path, alarms, elections, writes_since
):
    cell, lost = forked(quick_path, elections, writes_since)
    term = cell.leader.replica.term
    cell.checkpoint(cell.leader.number)
    for _ in range(2):
        cell[3].start()
        cell.run(4)
        assert cell[3].journal.effects[-5:] == lost
        assert "have committed different entries" in cell[3].replica.stall
        assert "committed other entries" in cell.leader.replica.members()[2].blocks
        cell.checkpoint(3)
        cell[3].kill()
    assert (alarms, cell.leader.replica.term, cell[1].replica.stall) == ([3], term, "")
    shutil.rmtree(cell[3].directory)
    cell[3].start()
    all_have(cell, cell.write(2))


@pytest.mark.tier("ci")
def test_a_conflict_does_not_keep_the_quorum_from_restarting_and_outlasts_many_elections(quick_path):
    cell, lost = forked(quick_path, elections=3, writes_since=20)
    cell[3].start()
    for number in (1, 2):
        cell[number].kill()
        cell[number].start()
    cell.write(2)
    cell.network.cut(3)
    for _ in range(MAX_TERMS + 4):
        other = cell[3 - cell.leader.number].replica
        cell.leader.replica.transfer_leadership(3 - cell.leader.number)
        cell.run_until(lambda other=other: other.leads)
        cell.checkpoint(cell.leader.number)
    cell.network.heal()
    cell.run(2)
    assert cell[3].replica._running.node.raft.conflicts.keys() == {1, 2}
    assert cell[3].journal.effects[-5:] == lost


def test_a_conflict_that_no_lineage_shows_is_found_in_the_leaders_entries(quick_path, monkeypatch):
    cell, lost = forked(quick_path)
    monkeypatch.setattr(Lineage, "conflict_with", lambda _self, _other: 0)
    cell[3].start()
    cell.run(6)
    assert cell[3].journal.effects[-5:] == lost
    assert cell[3].replica._running.node.raft.conflicts
    assert not cell[3].replica.has_leader
