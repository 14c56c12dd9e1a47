"""Entries come back from the log as they were committed, or not at all."""

from __future__ import annotations

from contextlib import closing

import pytest

from tests.zab_raft.damage import flip_byte
from znoded.zab_raft.core.messages import Entry, EntryKind, HardState
from znoded.zab_raft.errors import LogDamaged
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log import Batch, Log
from znoded.zab_raft.storage.log_reader import LogReader, trim_log
from znoded.zab_raft.storage.recovery import Recovery
from znoded.zab_raft.storage.segment import HEADER_BYTES, encode_entries

SEGMENT_BYTES = 4096
ONE_TERM = [(0, 0), (1, 1)]


def entries(first_index, end_index, term=1):
    return [Entry(index, term, EntryKind.COMMAND, b"%100d" % (index * term)) for index in range(first_index, end_index)]


def write(log, first_index, end_index, term=1, per_record=3):
    state = HardState(term, 0, 0)
    for index in range(first_index, end_index, per_record):
        batch = entries(index, min(index + per_record, end_index), term)
        log.append(Batch(index, batch[-1].index, state, encode_entries(index, state, batch)))


def read(reader, end_index, max_bytes=500, term_runs=ONE_TERM):
    found = []
    while reader.next_index < end_index:
        found += reader.read(end_index, max_bytes, term_runs)
    return found


@pytest.fixture
def log(quick_path):
    with closing(Log(str(quick_path), SEGMENT_BYTES, Files())) as log:
        log.begin(1, HardState(), 1, 0, ())
        write(log, 1, 200)
        yield log


@pytest.mark.parametrize("max_bytes", [1, 500, 1 << 20])
def test_any_range_is_read_in_portions(log, quick_path, max_bytes):
    for first_index in range(1, 190, 7):
        assert read(LogReader(str(quick_path), first_index), 190, max_bytes) == entries(first_index, 190)
    assert len(LogReader(str(quick_path), 1).read(190, 500, ONE_TERM)) < 5


def test_it_goes_on_with_what_was_written_meanwhile_also_after_an_empty_record(log, quick_path):
    reader = LogReader(str(quick_path), 150)
    read(reader, 200)
    log.append(Batch(200, 199, HardState(1, 0, 0), encode_entries(200, HardState(1, 0, 0), [])))
    write(log, 200, 300, per_record=50)
    assert read(reader, 300) == entries(200, 300)


@pytest.mark.parametrize("first_index", [1, 99, 100, 150, 199, 230])
def test_replaced_entries_are_skipped(log, quick_path, first_index):
    write(log, 100, 250, term=2)
    found = read(LogReader(str(quick_path), first_index), 250, term_runs=[*ONE_TERM, (100, 2)])
    assert found == (entries(1, 100) + entries(100, 250, term=2))[first_index - 1 :]


@pytest.mark.parametrize("segment", [1, -1])
@pytest.mark.parametrize("offset", [20, HEADER_BYTES, HEADER_BYTES + 12, HEADER_BYTES + 200])
def test_damage_is_reported_with_its_file(log, quick_path, segment, offset):
    path = sorted(quick_path.glob("*.log"))[segment]
    flip_byte(path, offset)
    with pytest.raises(LogDamaged, match=path.name):
        read(LogReader(str(quick_path), 1), 200)


def test_a_segment_that_was_reused_meanwhile_yields_nothing_wrong(log, quick_path):
    reader = LogReader(str(quick_path), 1)
    read(reader, 4)
    log.forget(150)
    write(log, 200, 300)
    with pytest.raises(LogDamaged, match="no segment with index 4"):
        read(reader, 100)
    with pytest.raises(LogDamaged, match="no segment with index 4"):
        read(LogReader(str(quick_path), 4), 100)


@pytest.mark.parametrize("checkpoint_index", [0, 1, 100, 199])
def test_a_start_reads_little_more_than_the_tail(log, quick_path, checkpoint_index):
    trim_log(str(quick_path), checkpoint_index, SEGMENT_BYTES, Files())
    recovery = Recovery(str(quick_path), checkpoint_index, 1)
    recovery.read()
    assert recovery.entries == entries(recovery.first_index, 200)
    assert checkpoint_index - 100 < recovery.first_index <= max(1, checkpoint_index - 30)


def test_it_goes_on_when_the_segment_of_its_last_read_was_removed(log, quick_path):
    recovery = Recovery(str(quick_path), 0, 0)
    recovery.read()
    end_index = recovery.segments[0].last_index + 1
    reader = LogReader(str(quick_path), 1)
    read(reader, end_index)
    log.forget(end_index - 1)
    assert read(reader, 200) == entries(end_index, 200)
