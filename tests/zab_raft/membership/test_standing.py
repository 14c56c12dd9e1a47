"""What a member knows of its own place survives a restart and damage, and counts for more than its file."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from tests.zab_raft.damage import flip_byte, flip_text
from tests.zab_raft.replica.changes import change
from tests.zab_raft.replica.faults import newest_segment, refusal, waits_to_rejoin
from tests.zab_raft.replica.harness import Cell, TestMember
from tests.zab_raft.replica.journal import change_command, member
from tests.zab_raft.replica.recovery.quorum_loss import lose_majority, recover, survivor
from znoded.common.feature_level import Level
from znoded.zab_raft.core.messages import Heartbeat, LogEnd, Partner, VoteRequest
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.standing import Standing, read_standing
from znoded.zab_raft.replica.recovery.repair import REPAIRED_AT_NEXT_START
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.sync_note import NOTE_FILE


def damage(stopped: TestMember) -> str:
    """The message of the start that finds the damage."""
    flip_byte(stopped.directory / "state" / "data.mdb", 16)
    return refusal(stopped)


def test_a_member_that_was_given_up_stays_out_until_it_is_recovered_itself(quick_path: Path) -> None:
    cell = Cell(quick_path, level=Level.SAFETY).start()
    cell[1].replica._peer_events.abandoned("the cluster was given up")
    cell[1].kill()
    assert waits_to_rejoin(cell[1])
    assert waits_to_rejoin(cell[1])
    recover(cell[1].directory)
    assert not cell[1].start().errors


def test_a_member_whose_file_lists_only_itself_is_repaired_by_the_voters_that_joined(quick_path: Path) -> None:
    cell = Cell(quick_path).start()
    written = cell.write(1, 2)
    cell[1].kill()
    cell.membership = Membership.initial([member(1)])
    assert damage(cell[1]).endswith(REPAIRED_AT_NEXT_START)
    cell[1].start()
    cell.run_until(lambda: set(written) <= set(cell[1].journal.effects))


@pytest.mark.parametrize("how", ["recovered", "shrunk"])
def test_the_only_voter_keeps_its_files_whatever_its_file_lists(quick_path: Path, how: str) -> None:
    cell = Cell(quick_path).start()
    if how == "recovered":
        recover(lose_majority(cell).directory)
    else:
        change(cell, 3, "2L", "3")
        cell.run_until(lambda: cell[3].replica.configuration.all_voters == {3})
        cell[3].kill()
    for message in damage(cell[3]), refusal(cell[3]):
        assert "no other voter has the data" in message
        assert f"`znoded recover {cell[3].directory} --accept-loss`" in message
    assert not list(cell[3].directory.glob("*/damaged"))


@pytest.mark.parametrize("last_entry", ["a write", "the start of a term"])
def test_two_voters_go_on_when_the_damaged_one_had_the_longer_log(quick_path: Path, last_entry: str) -> None:
    cell = Cell(quick_path, members=2).start()
    written = cell.write(1, 3)
    cell.settle()
    if last_entry == "a write":
        cell[2].cut_power()
        cell.propose(1, 2)
    else:
        cell[1].kill()
        cell.run(0.5)
        cell[1].start()
        cell.run_until(lambda: cell[1]._peers.connected(2) and not cell[1].replica._running.node.raft.abstains)
        cell[1].replica._running.elections._campaign()
        cell.run_until(lambda: cell[1].replica._running.node.role is Role.LEADER)
        cell[2].cut_power()
    cell.run(0.1)
    assert cell[1].replica.last_index > cell[2].replica.last_index
    cell[1].kill()
    damage(cell[1])
    cell[1].start()
    cell[2].start()
    cell.run_until(lambda: set(written) <= set(cell[1].journal.effects))
    cell.write(2)


def test_two_voters_go_on_when_only_the_damaged_one_knows_that_the_other_was_promoted(quick_path: Path) -> None:
    cell = Cell(quick_path, members=2).start()
    change(cell, 1, "1", "2L")
    written = cell.write(1, 3)
    cell[2].kill()
    change(cell, 1, "1", "2")
    cell.run(0.1)
    promoted_at = cell[1].replica.last_index + 1
    cell[1].log_thread.held = True
    cell[2].start()
    cell.run_until(lambda: cell[1].replica._running.node.progress[2].match_index == promoted_at)
    cell[2].cut_power()
    cell[1].log_thread.release()
    cell.run_until(lambda: cell[1].replica.configuration.voters == {1, 2})
    cell.run(0.1)
    cell[1].kill()
    damage(cell[1])
    assert cell[2].start().replica.configuration.voters == {1}
    cell[1].start()
    cell.run_until(lambda: set(written) <= set(cell[1].journal.effects))
    cell.write(2)


@pytest.mark.parametrize(("candidate", "lacks", "is_granted"), [(2, 0, True), (2, 1, False), (3, 0, False)])
def test_only_the_partner_is_excused_and_only_for_what_followed_the_change_to_two_voters(
    quick_path: Path, candidate: int, lacks: int, is_granted: bool
) -> None:
    cell = Cell(quick_path).start()
    change(cell, 1, "1", "2", "3L")
    term, changed_at = cell[1].replica.term, cell[1].replica.applied_index - 1  # the demotion
    cell[2].cut_power()
    cell.propose(1, 2)
    cell.run(0.1)
    cell[1].kill()
    damage(cell[1])
    raft = cell[1].start().replica._running.node.raft
    cell.network.cut(1)
    cell.run_until(lambda: not raft.abstains)
    raft.step(VoteRequest(candidate, 1, term + 1, False, False, changed_at - lacks, term, 0, 0))
    assert (raft.vote == candidate) == is_granted


@pytest.mark.parametrize("is_committed", [False, True])
def test_a_survivor_needs_recovery_until_the_removal_of_the_other_voter_has_taken_effect(
    quick_path: Path, is_committed: bool
) -> None:
    cell = Cell(quick_path, members=2).start()
    cell.settle()
    cell[2].log_thread.held = not is_committed
    cell[1].replica.propose_change(change_command(1, 1, "1"))
    cell.run(0.1)
    cell[1].kill()
    with closing(survivor(cell[1].directory)) as stopped:
        assert stopped.membership.voters == ({1} if is_committed else {1, 2})
        assert (stopped.needs_others, list(stopped.others)) == ((False, []) if is_committed else (True, [2]))


def test_a_member_that_waits_for_its_repair_is_not_recovered_in_place(quick_path: Path) -> None:
    cell = Cell(quick_path).start()
    lose_majority(cell)
    damage(cell[3])
    cell[3].start().kill()
    with pytest.raises(DirectoryError, match="has not received its cluster's data"):
        survivor(cell[3].directory)


def test_a_partner_counts_only_for_a_log_without_entries_of_a_later_term() -> None:
    standing = Standing("cell", 9, (2,), pair_term=4, pair_committed=LogEnd(3, 7))
    assert standing.partner(LogEnd(4, 50)) == standing.partner(LogEnd(5, 0)) == Partner(2, LogEnd(3, 7))
    assert standing.partner(LogEnd(5, 51)) is None
    assert Standing("cell", 9, (2, 3)).partner(LogEnd(0, 0)) is None


def test_two_voters_go_on_when_damage_after_an_unfinished_election_hides_the_last_term(quick_path: Path) -> None:
    cell = Cell(quick_path, members=2, level=Level.HEALING).start()
    written = cell.write(1, 3)
    cell.settle()
    cell[2].kill()
    cell.propose(1, 2)
    cell.run(0.01)
    cell[1].replica._running.node.step(VoteRequest(2, 1, cell[1].replica.term + 1, False, True, 0, 0, 0, 0))
    cell[1].replica._driver.run_once()
    cell.run(0.01)
    cell[1].kill()
    (cell[1].directory / "log" / NOTE_FILE).unlink(missing_ok=True)
    flip_text(newest_segment(cell[1]), b"1 5 ")
    refusal(cell[1])
    assert cell[1].start().replica._startup.floor.term == cell[1].replica.term
    cell[2].start()
    cell.run_until(lambda: set(written) <= set(cell[1].journal.effects))


def test_a_third_leader_ends_the_partnership_also_before_the_log_is_applied(quick_path: Path) -> None:
    cell = Cell(quick_path, members=2, level=Level.HEALING).start()
    cell.settle()
    cell[2].kill()
    damage(cell[2])
    cell[1].kill()
    cell[2].start()
    assert read_standing(str(cell[2].directory), None).pair_term
    cell[2].replica._running.node.step(Heartbeat(3, 2, 9, 0, 0))
    cell[2].replica._driver.run_once()
    assert not read_standing(str(cell[2].directory), None).pair_term


def test_replaying_the_log_does_not_take_the_record_back(quick_path: Path) -> None:
    cell = Cell(quick_path).start()
    change(cell, 1, "1", "2")
    before = read_standing(str(cell[1].directory), None)
    cell[1].kill()
    cell[1].start()
    assert read_standing(str(cell[1].directory), None) == before


def test_a_record_that_cannot_be_updated_is_removed(quick_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_arguments: object) -> None:
        raise OSError("no space left")

    cell = Cell(quick_path).start()
    monkeypatch.setattr(Files, "replace", full)
    change(cell, 1, "1", "2")
    assert read_standing(str(cell[1].directory), None) is None
