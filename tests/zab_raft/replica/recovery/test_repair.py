"""One member's bad disk stays its own: it stalls visibly, is repaired where that is safe, and stays out where not."""

from __future__ import annotations

import random
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from twisted.logger import capturedLogs

from tests.zab_raft.damage import flip_byte, flip_stored_value
from tests.zab_raft.replica.faults import flip_in_checkpoint, newest_segment, refusal, waits_to_rejoin
from tests.zab_raft.replica.harness import Cell, TestMember
from tests.zab_raft.replica.journal import change_command
from znoded.common.feature_level import Level
from znoded.zab_raft.core.errors import LostTail
from znoded.zab_raft.errors import StateDiverged
from znoded.zab_raft.replica.recovery.repair import REPAIRED_AT_NEXT_START, Stage, note_repair
from znoded.zab_raft.storage import checkpointer
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.segment import HEADER_BYTES

pytestmark = pytest.mark.tier("ci")


@pytest.fixture
def cell(quick_path: Path) -> Cell:
    made = Cell(quick_path, log_tail_bytes=0, level=Level.SAFETY).start()
    made.write(1, 5, 100)
    made.settle()
    for number in made.members:
        made.checkpoint(number)
    return made


DAMAGE: dict[str, Callable[[TestMember], None]] = {
    "checkpoint": flip_in_checkpoint,
    "no checkpoint": lambda member: shutil.rmtree(member.directory / "state"),
    "foreign checkpoint": lambda member: flip_byte(member.directory / "state" / "data.mdb", 16),
    "record": lambda member: flip_byte(newest_segment(member), HEADER_BYTES + 20),
    "header": lambda member: flip_byte(newest_segment(member), 40),
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_damaged_follower_is_repaired_without_an_election(cell: Cell, damage: str) -> None:
    term = cell[1].replica.term
    cell[2].kill()
    DAMAGE[damage](cell[2])
    assert refusal(cell[2]).endswith(REPAIRED_AT_NEXT_START)
    assert "being repaired" in cell[2].start().replica.stall
    cell[1].replica._peer_events.unreachable(2)
    with capturedLogs() as events:
        cell.run_until(lambda: not (cell[2].directory / "repair").exists())
    assert [event["leader"] for event in events if event.get("event") == "leader_elected"] == [1]
    cell.check()
    assert (cell[2].replica.stall, cell[2].replica.term) == ("", term)
    assert not list(cell[2].directory.glob("*/damaged"))
    cell.elect(2)
    cell.write(2)


def test_member_under_repair_never_votes_for_less_than_it_acknowledged(cell: Cell) -> None:
    cell[3].kill()
    acknowledged = cell.write(1, 3)
    cell[1].kill()
    cell[2].kill()
    flip_in_checkpoint(cell[2])
    refusal(cell[2])
    cell[2].start().kill()
    flip_byte(cell[2].directory / "state" / "data.mdb", 16)  # once more, in the middle of the repair
    refusal(cell[2])
    assert cell[2].start().replica._running.node.raft.vote == 1
    cell[3].start()
    cell.run(5)
    assert not cell[3].replica.has_leader
    cell[3].kill()
    cell[1].start()
    cell.run_until(lambda: set(acknowledged) <= set(cell[2].journal.effects))


def test_crash_at_any_step_of_the_repair_keeps_the_floor(cell: Cell, monkeypatch: pytest.MonkeyPatch) -> None:
    member, rename = cell[2], Files.rename
    expected = (member.replica.term, member.replica.last_index)
    member.kill()
    flip_in_checkpoint(member)
    refusal(member)
    damaged = shutil.copytree(member.directory, member.directory.with_name("damaged"))
    for renames in range(6):
        left = iter(range(renames))

        def rename_or_fail(files: Files, source: str, target: str, left=left) -> None:
            if next(left, None) is None:
                raise OSError("the process ends here")
            rename(files, source, target)

        shutil.rmtree(member.directory)
        shutil.copytree(damaged, member.directory)
        with monkeypatch.context() as patch:
            patch.setattr(Files, "rename", rename_or_fail)
            assert "ends here" in refusal(member)
        assert member.start().replica._startup.floor == expected
        member.kill()


def test_files_that_are_whole_again_at_the_next_start_are_kept(cell: Cell) -> None:
    cell[2].kill()
    state = cell[2].directory / "state"
    unmounted = state.rename(state.with_name("unmounted"))
    refusal(cell[2])
    shutil.rmtree(state)
    unmounted.rename(state)
    assert cell[2].start().replica.applied_index
    assert not (cell[2].directory / "repair").exists()


@pytest.mark.parametrize("lost", ["log", "meta"])
def test_member_that_may_have_lost_a_vote_waits_to_be_replaced(cell: Cell, lost: str) -> None:
    cell[2].kill()
    shutil.rmtree(cell[2].directory / "log") if lost == "log" else flip_byte(cell[2].directory / "meta", 40)
    assert waits_to_rejoin(cell[2])
    assert waits_to_rejoin(cell[2])


def test_member_that_lost_its_tail_stays_out_after_the_next_election(cell: Cell) -> None:
    cell.run(1.1)  # the leader does not count on a new link for the quorum that replaces it
    member = cell[2]
    member.kill()
    old = shutil.copytree(member.directory, member.directory.with_name("old"))
    member.start()
    cell.write(1, 3)
    cell.settle()
    member.kill()
    shutil.rmtree(member.directory)
    old.rename(member.directory)
    member.start()
    with pytest.raises(AssertionError, match=LostTail.__name__):
        cell.run(1)
    member.kill()
    cell.elect(3)
    assert waits_to_rejoin(member)


def test_diverged_member_takes_the_state_of_the_leader(cell: Cell) -> None:
    cell[2].replica._driver.fail(StateDiverged("its digest differs"))
    cell[2].kill()
    assert not cell[2].start().journal.effects
    cell.write(1)
    cell.run_until(lambda: cell[2].journal.effects == cell[1].journal.effects)


def test_leader_with_a_damaged_checkpoint_still_brings_up_its_only_follower(cell: Cell) -> None:
    cell[2].kill()
    cell.write(1, 5, 1000)
    cell.checkpoint(1)
    flip_in_checkpoint(cell[1])
    cell[2].start()
    cell[3].kill()
    cell.write(1)
    cell.check()
    assert cell[2].journal.loads == 2, "its own checkpoint, and the snapshot"


def test_scrub_finds_damage_while_memory_can_still_repair_it(cell: Cell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checkpointer, "SCRUB_INTERVAL_S", 0)
    flip_stored_value(cell[2].replica._startup.store, random.Random(0), b"effects")
    for _ in range(2):
        cell[2].replica._running.checkpointer._on_timer()
        cell.run(0.01)
    cell[2].kill()
    assert not cell[2].start().errors
    cell.check()


def test_follower_whose_disk_hangs_stalls_and_no_change_counts_on_it(cell: Cell) -> None:
    cell.run(5)
    assert not any(each.replica.stall for each in cell.running), "an idle cell is not stalled"
    cell[2].log_thread.held = True
    cell.write(1, size_bytes=cell.segment_bytes // 2)  # as much as it applies without its disk
    cell.run(5)
    assert not cell[2].replica.stall
    cell.write(1)
    cell.run_until(lambda: "the disk hangs" in cell[2].replica.stall, 5)
    assert [bool(status.blocks) for status in cell[1].replica.members()] == [False, True, False]
    cell[1].replica.propose_change(change_command(1, cell.next_sequence(1), "1", "2"))
    cell.run_until(lambda: not cell[1].replica.outstanding)
    assert cell[1].replica.configuration.voters == {1, 2, 3}
    cell[2].log_thread.release()
    cell.run_until(lambda: not cell[2].replica.stall and not cell[1].replica.members()[1].blocks, 2)


def test_follower_that_cannot_store_a_snapshot_stalls(cell: Cell) -> None:
    cell[2].kill()
    cell.write(1, 5, 1000)
    cell.checkpoint(1)
    cell.network.snapshots_work = False
    cell[2].start()
    cell.run_until(lambda: bool(cell[2].replica.stall), 5)
    cell.network.snapshots_work = True
    cell.run_until(lambda: not cell[2].replica.stall)


def test_a_conflict_that_version_0_5_noted_waits_for_the_operator(quick_path: Path) -> None:
    member = Cell(quick_path).start()[3]
    member.kill()
    with closing(DataDirectory.existing(str(member.directory))) as directory:
        note_repair(directory, Stage.EXCLUDED, "a committed entry conflicts with the leader's at index 7: the cluster")
    before = {path: path.read_bytes() for path in member.directory.rglob("*") if path.is_file()}
    for way_out in ("znoded recover", "move its files away"):
        assert way_out in refusal(member)
    assert {path: path.read_bytes() for path in member.directory.rglob("*") if path.is_file()} == before
