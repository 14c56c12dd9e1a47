"""A record that the sync note covers is never taken for a torn one, and a bad note costs nothing."""

from __future__ import annotations

import errno
import os
import threading
from collections.abc import Sequence
from pathlib import Path

import pytest
from twisted.logger import capturedLogs

from tests.zab_raft.batches import batch_of
from tests.zab_raft.damage import flip_byte, zero_bytes
from tests.zab_raft.pump import PumpReactor
from znoded.zab_raft.core.messages import HardState, LogEnd
from znoded.zab_raft.errors import LogDamaged
from znoded.zab_raft.replica.loop.log_writer import BUSY_TICKS, NoteSchedule
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log import Batch, Log
from znoded.zab_raft.storage.log_thread import LogThread
from znoded.zab_raft.storage.recovery import Recovery
from znoded.zab_raft.storage.salvage import Promises, salvage
from znoded.zab_raft.storage.segment import HEADER_BYTES, encode_entries, segment_name
from znoded.zab_raft.storage.sync_note import NOTE_FILE, read_note

STATE = HardState(1, 1, 0)
WRITE = batch_of(2, STATE, [b"second"])
VOTE = Batch(2, 1, HardState(5, 3, 0), encode_entries(2, HardState(5, 3, 0), []), last_term=1)
PROMISES = {WRITE: Promises(1, 1, LogEnd(1, 2)), VOTE: Promises(5, 3, LogEnd(1, 1))}


def begun(path: Path, files: Files | None = None) -> Log:
    log = Log(str(path), 1024, files or Files())
    log.begin(1, STATE, 1, 0, ())
    log.append(batch_of(1, STATE, [b"first"]))
    return log


def noted(path: Path, last: Batch = WRITE, is_final: bool = False) -> tuple[Path, range]:
    """The segment, and where its last record is."""
    log = begun(path)
    offset = log.durable.end
    log.append(last)
    log.note_file.write(log.durable._replace(is_final=is_final))
    log.close()
    return path / segment_name(1), range(offset, log.durable.end)


def read(path: Path, checkpoint_index: int = 0) -> Recovery:
    recovery = Recovery(str(path), checkpoint_index, min(checkpoint_index, 1))
    recovery.read()
    return recovery


@pytest.mark.parametrize("last", [WRITE, VOTE], ids=["write", "vote"])
def test_any_flipped_bit_in_the_last_record_is_refused_and_salvaged(quick_path: Path, last: Batch) -> None:
    segment, record = noted(quick_path, last)
    for offset in record:
        flip_byte(segment, offset)
        with pytest.raises(LogDamaged, match=f"{segment} is damaged at offset {record.start}"):
            read(quick_path)
        assert salvage(str(quick_path)) == PROMISES[last]
        flip_byte(segment, offset)
    assert read(quick_path).hard_state == last.hard_state


@pytest.mark.parametrize("last", [WRITE, VOTE], ids=["write", "vote"])
@pytest.mark.parametrize("offset", [HEADER_BYTES, 144])
def test_zeros_over_the_end_are_refused_and_salvaged(quick_path: Path, last: Batch, offset: int) -> None:
    segment, _ = noted(quick_path, last)
    zero_bytes(segment, offset, 4096)
    with pytest.raises(LogDamaged, match=f"{segment} is damaged at offset"):
        read(quick_path)
    assert salvage(str(quick_path)) == PROMISES[last]


@pytest.mark.parametrize("is_final", [False, True])
def test_zeroed_segment_is_refused_and_salvaged_only_if_nothing_can_have_followed(quick_path, is_final) -> None:
    segment, _ = noted(quick_path, is_final=is_final)
    zero_bytes(segment, 0, 4096)
    with pytest.raises(LogDamaged, match=f"{segment} is damaged at offset"):
        read(quick_path)
    assert salvage(str(quick_path)) == (PROMISES[WRITE] if is_final else None)


@pytest.mark.parametrize("is_final", [False, True])
def test_truncated_segment_is_refused_and_salvaged_only_if_nothing_can_have_followed(
    quick_path: Path, is_final: bool
) -> None:
    segment, record = noted(quick_path, is_final=is_final)
    os.truncate(segment, record.stop)
    assert read(quick_path).last_index == 2
    for size_bytes in reversed(range(HEADER_BYTES, record.stop)):
        os.truncate(segment, size_bytes)
        with pytest.raises(LogDamaged, match=f"{segment} is damaged at offset"):
            read(quick_path)
        assert salvage(str(quick_path)) == (PROMISES[WRITE] if is_final else None)


def test_missing_last_segments_are_refused(quick_path: Path) -> None:
    log = begun(quick_path)
    for index in (2, 3, 4):
        log.append(batch_of(index, STATE, [bytes(850)]))
    log.note_file.write(log.durable)
    assert read(quick_path).last_index == 4
    for sequence in (4, 3, 2):
        (quick_path / segment_name(sequence)).unlink()
        with pytest.raises(LogDamaged, match=f"{segment_name(4)} is missing"):
            read(quick_path)
        assert salvage(str(quick_path)) is None


def test_tail_that_a_restart_rewrote_is_salvaged_exactly(quick_path: Path) -> None:
    log = Log(str(quick_path), 1024, Files())
    log.begin(2, HardState(5, 3, 0), 1, 1, [batch_of(1, STATE, [b"first"]).payload], last_term=1)
    log.note_file.write(log.durable)
    flip_byte(quick_path / segment_name(2), log.durable.end - 8)
    with pytest.raises(LogDamaged):
        read(quick_path)
    assert salvage(str(quick_path)) == PROMISES[VOTE]


@pytest.mark.parametrize("last", [WRITE, VOTE], ids=["write", "vote"])
def test_after_a_clean_stop_the_checkpoint_and_the_note_stand_in_for_the_record(quick_path: Path, last: Batch) -> None:
    segment, record = noted(quick_path, last, is_final=True)
    flip_byte(segment, record.start + 20)
    recovery = read(quick_path, checkpoint_index=last.last_index)
    assert (recovery.last_index, recovery.hard_state[:2]) == (last.last_index, last.hard_state[:2])
    with pytest.raises(LogDamaged):
        read(quick_path, checkpoint_index=last.last_index - 1)


def test_torn_write_behind_the_note_is_cut(quick_path: Path) -> None:
    log = begun(quick_path)
    log.note_file.write(log.durable)
    log.append(WRITE)
    assert salvage(str(quick_path)) == PROMISES[WRITE]
    zero_bytes(quick_path / segment_name(1), log.durable.end - 16, 16)
    assert read(quick_path).last_index == 1


def test_damaged_or_torn_note_costs_nothing(quick_path: Path) -> None:
    noted(quick_path)
    path = quick_path / NOTE_FILE
    whole = path.read_bytes()
    assert len(whole) <= 512
    for offset in range(len(whole)):
        for damaged in whole[:offset], whole[:offset] + bytes([whole[offset] ^ 1]) + whole[offset + 1 :]:
            path.write_bytes(damaged)
            assert read(quick_path).last_index == 2
            assert salvage(str(quick_path)) == PROMISES[WRITE]


def test_removing_the_note_accepts_the_loss(quick_path: Path) -> None:
    segment, record = noted(quick_path)
    flip_byte(segment, record.start + 20)
    (quick_path / NOTE_FILE).unlink()
    assert read(quick_path).last_index == 1


def test_note_of_an_earlier_log_is_ignored(quick_path: Path) -> None:
    """As after a repair, also by a release that knows no note."""
    log = begun(quick_path)
    log.append(WRITE)
    log.note_file.write(log.durable.committed(1))
    begun(quick_path)
    assert read(quick_path).hard_state == STATE
    assert salvage(str(quick_path)) == Promises(1, 1, LogEnd(1, 1))


def test_noted_commit_outlives_a_crash(quick_path: Path) -> None:
    log = begun(quick_path)
    log.append(WRITE)
    log.note_file.write(log.durable.committed(1))
    assert read(quick_path).hard_state.commit == 1


def test_quiet_log_is_noted_once_and_a_busy_one_now_and_then(quick_path: Path) -> None:
    log, notes = begun(quick_path), []
    schedule = NoteSchedule(log, notes.append)
    for _ in range(5 * BUSY_TICKS):
        schedule.tick(1)
    assert notes == [log.durable.committed(1)]
    for index in range(2, 2 + 3 * BUSY_TICKS):
        log.append(batch_of(index, STATE, [b"more"]))
        schedule.tick(1)
    assert len(notes) == 4


class NoteFiles(Files):
    """Calls `before_note` in the thread that is about to write one."""

    def __init__(self, before_note) -> None:
        self._before_note = before_note

    def write_synced(self, descriptor: int, offset: int, pieces: Sequence[bytes]) -> None:
        if not offset:
            self._before_note()
        super().write_synced(descriptor, offset, pieces)


def test_no_write_waits_for_the_note_and_a_stop_leaves_a_final_one(quick_path: Path) -> None:
    hangs, goes_on, synced = threading.Event(), threading.Event(), []
    log, reactor = begun(quick_path, NoteFiles(lambda: (hangs.set(), goes_on.wait()))), PumpReactor()
    thread = LogThread(log, reactor, synced.append, synced.append, synced.append)
    thread.start()
    thread.note(log.durable.committed(1))
    hangs.wait()
    thread.append(WRITE)
    reactor.run_until(lambda: synced)
    goes_on.set()
    reactor.result_of(thread.stop())
    assert synced == [WRITE]
    assert read_note(str(quick_path)) == log.durable.committed(1)._replace(is_final=True)


def test_note_that_cannot_be_written_is_logged_once(quick_path: Path) -> None:
    def fail() -> None:
        raise OSError(errno.ENOSPC, "no space")

    log = begun(quick_path, NoteFiles(fail))
    with capturedLogs() as events:
        for _ in range(2):
            log.note_file.write(log.durable)
    assert len(events) == 1
    log.append(WRITE)
    assert read(quick_path).last_index == 2
