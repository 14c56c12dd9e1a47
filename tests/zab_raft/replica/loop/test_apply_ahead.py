"""A member applies committed entries before its own disk has them, and no file of it names them until then."""

import pytest

from tests.zab_raft.replica.harness import Cell
from tests.zab_raft.replica.journal import change_command
from znoded.zab_raft.replica.fitness.report import WINDOW_S
from znoded.zab_raft.storage.sync_note import read_note


@pytest.fixture
def cell(quick_path):
    cell = Cell(quick_path).start()
    cell.run(0.1)
    return cell


def checkpointer_of(member):
    return member.replica._running.checkpointer


@pytest.mark.tier("units")
@pytest.mark.parametrize("number", [1, 2])
@pytest.mark.parametrize("records", range(4))
@pytest.mark.parametrize("checkpoint_after", range(4))
def test_a_crash_at_any_point_loses_nothing(cell, number, records, checkpoint_after):
    member, written = cell[number], []
    thread = member.log_thread
    thread.held = True
    for count in range(4):
        written += cell.write(number, 2)
        if count == checkpoint_after:
            checkpointer_of(member).begin()
    for _ in range(records):
        thread.write_one()
        cell.run(0.01)
    member.replica._running.log.notes._write = thread.log.note_file.write
    cell.run(0.3)
    end = thread.log.durable.log_end.index
    assert checkpointer_of(member).store.index <= end
    assert read_note(member.replica.directory.log_path).hard_state.commit <= end
    assert (checkpointer_of(member).store.index > 0) == (records > min(checkpoint_after, 2))
    member.kill()
    member.start()
    cell.write(3)
    cell.check()
    assert set(written) <= set(member.journal.effects)


def test_it_applies_up_to_a_bound_and_goes_on_with_its_disk(cell):
    cell[2].log_thread.held = True
    for _ in range(40):
        cell.write(1, size_bytes=1000)
        cell.run(0.01)
    assert 28 <= len(cell[2].journal.effects) <= 33
    cell[2].log_thread.release()
    cell.check()


@pytest.mark.parametrize(("writes", "is_behind"), [(10, False), (40, True)])
def test_a_member_that_its_slow_disk_has_held_at_the_bound_stays_behind_for_a_while(cell, writes, is_behind):
    def report():
        return cell[2].replica._running.meter.tick(0, reaches_leader=True, has_slow_disk=True)

    cell[2].log_thread.held = True
    for _ in range(writes):
        cell.write(1, size_bytes=1000)
        cell.run(0.01)
    report()
    cell[2].log_thread.release()
    cell.run(WINDOW_S / 2)
    assert report().is_behind == is_behind
    cell.run(WINDOW_S)
    assert not report().is_behind


def test_a_membership_change_waits_for_the_disk(quick_path):
    cell = Cell(quick_path, members=4).start()
    cell.run(0.1)
    cell[2].log_thread.held = True
    cell[1].replica.propose_change(change_command(1, cell.next_sequence(1), "1", "2", "3"))
    cell.run_until(lambda: cell[3].replica.configuration.voters == {1, 2, 3})
    cell.run(0.5)
    assert cell[2].replica.configuration.voters == {1, 2, 3, 4}
    cell[2].log_thread.release()
    cell.run_until(lambda: cell[2].replica.configuration.voters == {1, 2, 3})


def test_on_a_full_disk_a_checkpoint_need_not_wait_for_the_log(cell):
    cell.write(2)
    cell.run(0.1)
    cell[2].log_thread.held = True
    cell[2].log_thread.on_writable(False)
    cell.write(1)
    cell.run(0.1)
    cell.checkpoint(2)
    assert checkpointer_of(cell[2]).store.index == cell[1].replica.applied_index - 1


def test_a_backup_waits_for_a_slow_log_and_fails_at_a_full_one(cell):
    cell[2].log_thread.held = True
    cell.write(2)
    checkpoints, failures = cell[2].replica._running.checkpoints, []
    stored = checkpoints.store_applied().addErrback(failures.append)
    cell.run(0.5)
    assert not stored.called
    cell[2].log_thread.on_writable(False)
    cell.run_until(lambda: failures)
    assert "no backup was made" in failures[0].getErrorMessage()
    cell[2].log_thread.release()
    cell[2].log_thread.on_writable(True)
    cell.result_of(checkpoints.store_applied())
    assert checkpointer_of(cell[2]).store.index == cell[2].replica.applied_index


def test_a_stop_gives_up_a_checkpoint_whose_entries_are_never_written(cell):
    cell[2].log_thread.held = True
    cell.write(2)
    checkpointer_of(cell[2]).begin()
    cell[2].log_thread.waiting.clear()  # as the log thread does on a full disk
    cell[2].stop()
    assert not checkpointer_of(cell[2]).store.index
    cell[2].start()
    cell.write(1)
    cell.check()


def test_a_digest_waits_for_the_checkpoint_before_it(cell):
    cell[2].log_thread.held = True
    cell.write(2)
    checkpointer_of(cell[2]).begin()
    own, leaders = (each.replica._running.checkpoints.digest(each.journal) for each in (cell[2], cell[1]))
    cell[2].log_thread.release()
    assert cell.result_of(own) == cell.result_of(leaders) is not None
