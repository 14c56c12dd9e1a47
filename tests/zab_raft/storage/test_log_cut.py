"""What is left of a damaged log is one that the member had at some time, and lacks nothing before the damage."""

import random
from contextlib import closing

import pytest

from tests.zab_raft.damage import flip_byte, zero_bytes
from tests.zab_raft.storage.logs import begin, entries, read, ready, write
from znoded.zab_raft.storage.log_cut import cut_log
from znoded.zab_raft.storage.segment import SegmentReader


def records_in(path):
    for segment in sorted(path.glob("*.log")):
        with closing(SegmentReader(str(segment))) as reader:
            yield from [(segment, record) for record in reader.records()]


def write_history(path, chance):
    """Leaders change and replace what is not committed. Returns the log after each record, and the commit index."""
    states, held, term, commit = [], [], 1, 0
    with closing(begin(path)) as log:
        for _ in range(30):
            if chance.random() < 0.3:
                term, held = term + 1, held[: chance.randint(commit, len(held))]
            new = entries(len(held) + 1, *[term] * chance.randint(1, 4), size_bytes=10)
            held = held + new
            if chance.random() < 0.4:
                commit = chance.randint(commit, len(held))
            write(log, ready(new, term, commit))
            states.append(held)
    return states, commit


@pytest.mark.parametrize("seed", range(40))
def test_any_damage_leaves_a_log_that_once_was(quick_path, seed):
    chance = random.Random(seed)
    states, commit = write_history(quick_path, chance)
    index = chance.randint(0, commit)
    checkpoint = index, states[-1][index - 1].term if index else 0
    records = list(records_in(quick_path))
    lost = chance.sample(range(len(records)), seed % 4)
    for segment, record in (records[place] for place in lost):
        flip_byte(segment, chance.randrange(record.offset, record.end))
    cut_log(str(quick_path), *checkpoint)
    left = read(quick_path, *checkpoint).entries
    since = [[], *states][min(lost, default=len(states)) :]
    assert left in [state[index:] if state[:index] == states[-1][:index] else [] for state in since]


@pytest.mark.parametrize("size_bytes", [1, 200])
def test_damage_to_what_the_checkpoint_has_costs_nothing(quick_path, size_bytes):
    with closing(begin(quick_path)) as log:
        for index in range(1, 11):
            write(log, ready(entries(index, 1), 1, index - 1))
        log.note_file.write(log.durable)
    zero_bytes(min(quick_path.glob("*.log")), 0, size_bytes)
    assert cut_log(str(quick_path), 5, 1) == 10
    assert read(quick_path, 5, 1).entries == entries(6, 1, 1, 1, 1, 1)


def test_entries_that_a_lost_record_replaced_are_not_continued(quick_path):
    with closing(begin(quick_path)) as log:
        for written, term in ((entries(1, 1, 1), 1), (entries(2, 2), 2), (entries(3, 2), 2)):
            write(log, ready(written, term, 1))
    segment, record = list(records_in(quick_path))[1]
    flip_byte(segment, record.offset)
    assert cut_log(str(quick_path), 0, 0) == 3
    assert read(quick_path).entries == entries(1, 1, 1)


def test_a_log_that_does_not_lead_to_the_checkpoint_is_dropped(quick_path):
    with closing(begin(quick_path)) as log:
        write(log, ready(entries(1, 1, 3), 3, 1))
        write(log, ready(entries(3, 3), 3, 1))
    cut_log(str(quick_path), 2, 2)
    assert read(quick_path, 2, 2).entries == []
