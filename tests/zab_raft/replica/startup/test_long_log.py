"""A start leaves a long log on disk, and reads it back as it is applied."""

from __future__ import annotations

import random
import tracemalloc
from functools import partial

import pytest

from tests.zab_raft.damage import flip_byte
from tests.zab_raft.replica import harness as cell_module
from tests.zab_raft.replica.harness import Cell
from tests.zab_raft.replica.journal import change_command
from tests.zab_raft.storage.logs import ALONE, begin, entries, ready, write
from znoded.zab_raft.core.log import RaftLog
from znoded.zab_raft.core.messages import size_bytes
from znoded.zab_raft.errors import LogDamaged
from znoded.zab_raft.replica.options import ReplicaOptions
from znoded.zab_raft.storage import log as log_module
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.log_reader import LogReader
from znoded.zab_raft.storage.recovery import Recovery

MEMORY_BYTES = 2_000


def read(path, index=0, term=0, memory_bytes=MEMORY_BYTES):
    recovery = Recovery(str(path), index, term, memory_bytes)
    recovery.read()
    return recovery


def applied(path, log):
    """All entries, committed now, as a driver gets them."""
    log.commit_to(log.last_index)
    found = []
    while log.applied < log.last_index:
        if wanted := log.wanted_from_disk:
            log.stored.unread.entries += LogReader(str(path), wanted.start).read(wanted.stop, 300, log.stored.term_runs)
        found += log.take_committed(200)
        log.applied_to(found[-1].index)
    return found


@pytest.mark.parametrize("seed", range(30))
def test_a_log_that_is_read_in_pieces_is_the_same_whatever_was_replaced(quick_path, seed):
    chance, log, expected = random.Random(seed), begin(quick_path), []
    for term in range(1, 9):
        del expected[chance.choice([len(expected), chance.randint(0, len(expected))]) :]
        for _ in range(chance.randint(1, 4)):
            expected += (written := entries(len(expected) + 1, *[term] * 3, size_bytes=10))
            write(log, ready(written, term))
    log.close()
    place = chance.randint(0, len(expected) - 1)
    recovery = read(quick_path, place, expected[place - 1].term if place else 0, memory_bytes=150)
    assert size_bytes(recovery.entries) <= 150
    assert [each for portion in recovery.chunks() for each in portion if each.index > place] == expected[place:]
    raft_log = RaftLog(recovery.stored(ALONE), place)
    assert [raft_log.term(each.index) for each in expected[place:]] == [each.term for each in expected[place:]]
    kept = chance.randint(place, len(expected))
    expected[kept:] = entries(kept + 1, 9, 9)
    raft_log.append(expected[kept:])
    raft_log.stored.append(raft_log.unstable.take_entries())
    raft_log.stable_to(len(expected), 9)
    assert applied(quick_path, raft_log) == expected[place:]
    assert raft_log.stored.backlog_bytes == size_bytes(expected[place:])


def long_log(path, records):
    log = Log(str(path), 1 << 22, Files())
    log.begin(1, ready([], 1).hard_state, 1, 0, ())
    for index in range(1, 10 * records, 10):
        write(log, ready(entries(index, *[1] * 10, size_bytes=1000), term=1))
    log.close()


def test_the_memory_of_a_start_does_not_depend_on_the_length_of_the_log(quick_path, monkeypatch):
    monkeypatch.setattr(log_module, "COPY_BYTES", 50_000)
    long_log(quick_path, records=300)
    tracemalloc.start()
    recovery = read(quick_path, memory_bytes=50_000)
    log = Log(str(quick_path), 1 << 16, Files())
    log.resume(recovery.segments, recovery.hard_state, recovery.last_index, recovery.last_term)
    _, peak_bytes = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    log.close()
    assert peak_bytes < 500_000
    assert len(read(quick_path, memory_bytes=1 << 30).entries) == 3000


def test_damage_in_the_part_that_stays_on_disk_is_found_at_the_start(quick_path):
    long_log(quick_path, records=10)
    flip_byte(next(quick_path.glob("*.log")), 500)
    with pytest.raises(LogDamaged, match="damaged at offset"):
        read(quick_path)


def test_a_long_log_that_does_not_lead_to_the_checkpoint_is_dropped(quick_path):
    long_log(quick_path, records=10)
    recovery = read(quick_path, 20, 2)
    assert (bool(recovery.unread), recovery.entries, recovery.last_index) == (False, [], 20)


@pytest.fixture
def cell(tmp_path, monkeypatch):
    monkeypatch.setattr(cell_module, "ReplicaOptions", partial(ReplicaOptions, log_backlog_bytes=MEMORY_BYTES))
    return Cell(tmp_path, log_tail_bytes=0).start()


def unread_of(member):
    return member.replica._running.node.raft.log.stored.unread


def leave_uncommitted(cell):
    """All members are down, and the first alone has a long log that is not committed. Returns its commands."""
    for number in 2, 3:
        cell[number].kill()
    commands = cell.propose(1, 50, 500)
    cell.run_until(lambda: cell[1].replica._running.node.raft.log.stable_index > 50)
    cell[1].kill()
    return commands


def test_a_leader_commits_entries_that_it_has_not_read(cell):
    commands = leave_uncommitted(cell)
    for number in 1, 2:
        cell[number].start()
    assert unread_of(cell[1])
    cell.run_until(lambda: all(each.journal.effects[-50:] == commands for each in cell.running))


@pytest.mark.parametrize("by_snapshot", [False, True])
def test_unread_entries_are_replaced(cell, by_snapshot):
    lost = leave_uncommitted(cell)
    for number in 2, 3:
        cell[number].start()
    cell.run_until(lambda: cell[2].replica.leads)
    for _ in range(4):
        cell.write(2, 50, 500)
    if by_snapshot:
        cell.checkpoint(2)
    assert unread_of(cell[1].start())
    cell.check()
    assert bool(cell[1].replica._running.node.raft.log.stored.snapshot.index) == by_snapshot
    cell[1].kill()
    cell[1].start()
    cell.check()
    assert not set(lost) & set(cell[1].journal.effects)


@pytest.mark.parametrize("is_committed", [False, True])
def test_a_member_stops_at_an_unread_entry_that_was_damaged_after_its_start(cell, is_committed):
    if is_committed:
        cell.write(1, 50, 500)
    leave_uncommitted(cell)
    cell[1].start()
    flip_byte(min(cell[1].directory.glob("log/*.log")), 5_000)
    cell[2].start()
    with pytest.raises(AssertionError, match=r"LogDamaged.*damaged at offset"):
        cell.run_until(lambda: cell[1].replica.applied_index > 100)


def test_a_member_crashes_with_a_checkpoint_in_the_unread_part(cell, monkeypatch):
    for _ in range(4):
        cell.write(1, 50, 500)
    read_some = LogReader.read
    monkeypatch.setattr(LogReader, "read", lambda reader, end, _max_bytes, runs: read_some(reader, end, 1_000, runs))
    for index in 50, 150:
        cell[3].kill()
        cell[3].start()
        cell.run_until(lambda index=index: cell[3].replica.applied_index > index)
        cell.checkpoint(3)
        assert unread_of(cell[3])
    cell.check()


def test_a_cluster_starts_from_long_logs_with_a_membership_change_and_serves_a_member_that_lags(cell):
    cell[3].kill()
    cell.write(1, 50, 500)
    cell[1].replica.propose_change(change_command(1, cell.next_sequence(1), "1", "2", "3L"))
    for _ in range(4):
        cell.write(1, 50, 500)
    effects, last_index = cell[1].journal.effects, cell[1].replica.last_index
    for number in 1, 2:
        cell[number].kill()
    for number in 1, 2, 3:
        cell[number].start()
    assert cell[1].replica._running.node.first_index > 200
    cell.run_until(lambda: all(each.replica.applied_index > last_index for each in cell.running))
    assert all(each.journal.effects[: len(effects)] == effects for each in cell.running)
    assert all(len(each.replica.configuration.voters) == 2 for each in cell.running)
    cell.write(2)
