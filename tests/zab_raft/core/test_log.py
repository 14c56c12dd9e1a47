"""Tests the Raft log: appends, truncation, unsynced entries, compaction, eviction, and which entries may be applied."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate, chain, combinations_with_replacement, pairwise
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.errors import InvariantBroken, LostTail
from znoded.zab_raft.core.log import CHUNK_ENTRIES, RaftLog
from znoded.zab_raft.core.messages import Entry, EntryKind, Snapshot, size_bytes
from znoded.zab_raft.core.stored import EVICTION_ENTRIES, StoredLog

THREE = Configuration.of([1, 2, 3])


def entries_of(terms: Sequence[int], first_index: int = 1) -> list[Entry]:
    return [
        Entry(index, term, EntryKind.COMMAND, b"%d.%d" % (index, term)) for index, term in enumerate(terms, first_index)
    ]


def log_of(terms: Sequence[int], committed: int = 0, base: int = 0, base_term: int = 0) -> RaftLog:
    """A durable log with entries of these terms."""
    return RaftLog(StoredLog(Snapshot(base, base_term, THREE), entries_of(terms, base + 1)), committed)


def terms_of(log: RaftLog) -> list[int | None]:
    return [log.term(index) for index in range(log.first_index, log.last_index + 1)]


def write(log: RaftLog) -> list[Entry]:
    """Make the unstable entries durable, and return them."""
    entries = log.unstable.take_entries()
    if entries:
        log.stored.append(entries)
        log.stable_to(entries[-1].index, entries[-1].term)
    return entries


def test_entries_that_fit_are_taken() -> None:
    log = log_of([1, 1])
    assert log.try_append(2, 1, entries_of([2], 3), commit=0) == 3
    assert terms_of(log) == [1, 1, 2]


@pytest.mark.parametrize(("index", "term"), [(2, 2), (3, 1), (9, 1)])
def test_entries_that_do_not_fit_are_rejected(index: int, term: int) -> None:
    log = log_of([1, 1])
    assert log.try_append(index, term, entries_of([3], index + 1), commit=9) is None
    assert (terms_of(log), log.committed) == ([1, 1], 0)


def test_an_old_append_cuts_nothing_that_matches() -> None:
    log = log_of([1, 1, 2, 2])
    assert log.try_append(0, 0, entries_of([1, 1]), commit=0) == 2
    assert terms_of(log) == [1, 1, 2, 2]
    assert log.unstable.take_entries() == [], "nothing is to be written"


def test_only_what_differs_is_replaced() -> None:
    log = log_of([1, 1, 1, 1])
    log.try_append(1, 1, entries_of([1, 3], 2), commit=0)
    assert terms_of(log) == [1, 1, 3]
    assert [entry.index for entry in log.unstable.take_entries()] == [3]


def test_what_is_committed_is_never_replaced() -> None:
    log = log_of([1, 1, 1], committed=2)
    with pytest.raises(InvariantBroken, match="entry 2 is replaced"):
        log.try_append(1, 1, entries_of([2], 2), commit=0)


def test_a_follower_commits_no_further_than_the_message_reaches() -> None:
    log = log_of([1, 1, 1, 1])
    log.try_append(1, 1, entries_of([1], 2), commit=4)
    assert log.committed == 2


def test_the_commit_never_goes_back() -> None:
    log = log_of([1, 1], committed=2)
    log.commit_to(1)
    assert log.committed == 2


def test_a_commit_beyond_the_log_is_a_lost_tail() -> None:
    with pytest.raises(LostTail, match="lost acknowledged data"):
        log_of([1]).commit_to(2)


def test_a_stored_commit_beyond_the_stored_log_is_refused() -> None:
    with pytest.raises(InvariantBroken, match="committed up to 3, but the log ends at 2"):
        log_of([1, 1], committed=3)


def test_a_write_of_replaced_entries_makes_nothing_stable() -> None:
    log = log_of([1])
    log.append(entries_of([2, 2], 2))
    old = log.unstable.take_entries()
    log.append(entries_of([3], 2))
    log.stored.append(old)
    log.stable_to(3, 2)
    assert log.stable_index == 1
    assert terms_of(log) == [1, 3], "the durable entry 3 does not count any more"
    write(log)
    assert (log.stable_index, log.stored.last_index) == (2, 2)


def test_only_durable_entries_are_handed_out() -> None:
    log = log_of([1])
    log.append(entries_of([1, 1], 2))
    log.commit_to(3)
    assert [entry.index for entry in log.take_committed(1 << 20)] == [1]
    assert log.take_committed(1 << 20) == []
    write(log)
    assert [entry.index for entry in log.take_committed(1 << 20)] == [2, 3]


def test_committed_entries_come_in_pages_each_once() -> None:
    log = log_of([1] * 5, committed=4)
    pages = [[entry.index for entry in log.take_committed(max_bytes=70)] for _ in range(4)]
    assert pages == [[1, 2], [3, 4], [], []]


def test_applied_stays_within_what_was_handed_out() -> None:
    log = log_of([1, 1], committed=2)
    with pytest.raises(InvariantBroken, match="applied up to 1"):
        log.applied_to(1)


def test_the_term_in_front_of_the_first_entry_is_known() -> None:
    log = log_of([4, 4, 5], committed=3)
    log.take_committed(1 << 20)
    log.applied_to(3)
    log.stored.compact(Snapshot(2, 4, THREE), keep_from=3)
    assert (log.first_index, log.term(2), log.term(1)) == (3, 4, None)
    assert log.try_append(2, 4, [], commit=0) == 2


def test_entries_behind_a_snapshot_may_be_kept() -> None:
    log = log_of([4, 4, 5], committed=3)
    log.stored.compact(Snapshot(3, 5, THREE), keep_from=2)
    assert (log.first_index, log.last_index, log.term(1)) == (2, 3, 4)


@pytest.mark.parametrize("wrong", [Snapshot(0, 0, THREE), Snapshot(2, 5, THREE), Snapshot(9, 4, THREE)])
def test_a_checkpoint_of_another_log_is_refused(wrong: Snapshot) -> None:
    stored = StoredLog(Snapshot(1, 4, THREE), entries_of([4], 2))
    with pytest.raises(InvariantBroken):
        stored.compact(wrong, keep_from=1)


def test_a_match_at_a_compacted_entry_is_none() -> None:
    log = log_of([5], base=10, base_term=4)
    assert log.try_append(0, 0, entries_of([5], 1), commit=0) is None
    assert log.term(9) is None
    assert not log.matches(9, 0)


def test_a_snapshot_replaces_the_log_only_ahead_of_the_commit() -> None:
    log = log_of([1, 1, 1], committed=2)
    with pytest.raises(InvariantBroken, match="a snapshot of 2"):
        log.restore(Snapshot(2, 2, THREE))
    log.restore(Snapshot(9, 3, THREE))
    assert (log.first_index, log.last_index, log.last_term, log.committed) == (10, 9, 3, 9)
    assert log.take_committed(1 << 20) == [], "not while it is being installed"
    log.append(entries_of([3], 10))
    assert log.unstable.take_snapshot() == Snapshot(9, 3, THREE)
    assert log.unstable.take_snapshot() is None
    log.snapshot_stable(Snapshot(9, 3, THREE))
    assert (log.applied, log.term(9), log.term(10)) == (9, 3, 3)
    write(log)
    assert log.stored.last_index == 10


def test_a_newer_snapshot_takes_the_place_of_one_being_installed() -> None:
    log = log_of([1])
    log.restore(Snapshot(5, 2, THREE))
    log.unstable.take_snapshot()
    log.restore(Snapshot(8, 2, THREE))
    log.snapshot_stable(Snapshot(5, 2, THREE))
    assert log.applied == 0
    assert log.unstable.take_snapshot() == Snapshot(8, 2, THREE)
    log.snapshot_stable(Snapshot(8, 2, THREE))
    assert log.applied == 8


@pytest.mark.parametrize(
    ("terms", "index", "term", "expected"),
    [
        ([1, 2, 2, 2, 5, 5], 6, 4, (4, 2)),
        ([1, 2, 2, 2, 5, 5], 6, 5, (6, 5)),
        ([1, 2, 2, 2, 5, 5], 3, 1, (1, 1)),
        ([3, 3], 2, 1, (0, 0)),
    ],
)
def test_whole_terms_are_skipped_to_find_a_match(
    terms: list[int], index: int, term: int, expected: tuple[int, int]
) -> None:
    assert log_of(terms).last_possible_match(index, term) == expected


@pytest.mark.parametrize(
    ("last_index", "last_term", "expected"),
    [(3, 2, True), (2, 2, False), (1, 3, True), (9, 1, False), (4, 2, True)],
)
def test_up_to_date_goes_by_term_then_by_index(last_index: int, last_term: int, expected: bool) -> None:
    assert log_of([1, 2, 2]).is_up_to_date(last_index, last_term) is expected


def test_two_open_changes_are_noticed() -> None:
    change = [Entry(index, 1, EntryKind.CONFIGURATION, b"") for index in (1, 2)]
    log = RaftLog(StoredLog(Snapshot(0, 0, THREE)), 0)
    log.append(change)
    with pytest.raises(InvariantBroken, match="changes at"):
        log.check_changes()
    log.commit_to(1)
    log.check_changes()


def test_gaps_are_noticed() -> None:
    log = log_of([1])
    with pytest.raises(InvariantBroken, match="leave a gap"):
        log.append(entries_of([1], 5))
    with pytest.raises(InvariantBroken, match="entries from 5 are stored"):
        log.stored.append(entries_of([1], 5))
    with pytest.raises(InvariantBroken, match="entries 1 to 9"):
        log.stored.slice(1, 9)


@given(
    st.lists(
        st.one_of(
            st.tuples(st.just("append"), st.integers(0, 6), st.integers(1, 4)),
            st.tuples(st.just("take"), st.just(0), st.just(0)),
            st.tuples(st.just("complete"), st.just(0), st.just(0)),
        ),
        max_size=30,
    )
)
def test_the_log_is_what_was_appended_last_however_writes_complete(calls: list[tuple[str, int, int]]) -> None:
    """Compare the log with a plain list. Each append has a new term, and only a write of that term marks it stable."""
    log = log_of([])
    model: list[int] = []
    writes: list[tuple[int, list[Entry], int, int]] = []
    durable: list[int] = []
    term = 0
    for call, back, count in calls:
        if call == "append":
            term += 1
            first = max(len(model) - back, 0) + 1
            log.append(entries_of([term] * count, first))
            model = model[: first - 1] + [term] * count
        elif call == "take":
            writes.append((term, log.unstable.take_entries(), log.last_index, log.last_term))
        elif writes:
            at_term, entries, last_index, last_term = writes.pop(0)
            if entries:
                log.stored.append(entries)
                durable = durable[: entries[0].index - 1] + [entry.term for entry in entries]
            if at_term == term:
                log.stable_to(last_index, last_term)
        assert terms_of(log) == model
        assert durable[: log.stable_index] == model[: log.stable_index], "what counts as stable is durable"
        slices = log.slice(1, len(model) + 1, 1 << 30)
        assert [entry.term for entry in slices] == model


@pytest.mark.tier("ci")
@given(st.data(), st.lists(st.tuples(st.booleans(), st.sampled_from(EntryKind), st.binary(max_size=3)), max_size=12))
def test_stored_entries_stay_what_they_were_however_far_they_are_applied(
    data: st.DataObject, drawn: list[tuple[bool, EntryKind, bytes]]
) -> None:
    terms = list(accumulate((is_new_term for is_new_term, _, _ in drawn), initial=1))
    entries = [Entry(index, terms[index], kind, content) for index, (_, kind, content) in enumerate(drawn, 1)]
    stored = StoredLog(Snapshot(0, 1, THREE), entries)
    base = 0
    for index in sorted(data.draw(st.lists(st.integers(0, len(entries)), max_size=4))):
        if keep_from := data.draw(st.integers(0, index + 1)):
            stored.compact(Snapshot(index, terms[index], THREE), keep_from)
            base = max(base, keep_from - 1)
        else:
            stored.applied_to(index)
        assert (stored.first_index, stored.last_index) == (base + 1, len(entries))
        assert [stored.term(each) for each in range(len(terms) + 1)] == [*[None] * base, *terms[base:], None]
        for first, end in combinations_with_replacement(range(base + 1, len(entries) + 2), 2):
            assert stored.slice(first, end) == entries[first - 1 : end - 1]


def test_only_applied_entries_above_the_limit_are_evicted() -> None:
    entries = entries_of([1, 1, 2, 2, 3, 3, 3, 3])
    stored = StoredLog(Snapshot(0, 1, THREE), entries)
    limit_bytes = size_bytes(entries[:3])
    stored.applied_to(4)
    stored.compact(Snapshot(1, 1, THREE), keep_from=2)
    stored.evict(limit_bytes)
    assert stored.first_index == 2
    stored.applied_to(6)
    stored.evict(limit_bytes)
    assert (stored.first_index, stored.term(4)) == (5, 2)
    stored.evict(1)
    assert stored.slice(stored.first_index, 9) == entries[6:]


@pytest.mark.tier("ci")
@pytest.mark.parametrize("is_forgotten", [False, True])
def test_a_long_log_leaves_memory_in_short_steps(is_forgotten: bool) -> None:
    entries = entries_of([1] * 20 * EVICTION_ENTRIES + [2, 3])
    stored, limit_bytes = StoredLog(Snapshot(0, 1, THREE), entries), size_bytes(entries) - 1
    stored.applied_to(len(entries))
    if is_forgotten:
        stored.compact(Snapshot(len(entries), 3, THREE), keep_from=len(entries))
    held = [len(entries), len(stored._data)]
    for _ in range(30):
        stored.evict(limit_bytes)
        held.append(len(stored._data))
        assert stored.slice(len(entries), len(entries) + 1) == entries[-1:]
        assert [stored.term(index) for index in (1, len(entries) - 1)] == [None if is_forgotten else 1, 2]
    assert max(before - after for before, after in pairwise(held)) == EVICTION_ENTRIES
    assert held[-1] == (1 if is_forgotten else len(entries) - EVICTION_ENTRIES)


def test_what_is_applied_is_never_replaced() -> None:
    stored = StoredLog(Snapshot(0, 1, THREE), entries_of([1, 1]))
    stored.applied_to(1)
    with pytest.raises(InvariantBroken, match="applied up to 1"):
        stored.append(entries_of([2], 1))
    stored.append(entries_of([2], 2))
    assert stored.term(2) == 2


def test_what_is_applied_is_no_object_for_the_garbage_collector() -> None:
    log = log_of([1, 1, 1], committed=2)
    log.take_committed(1 << 20)
    log.applied_to(2)
    kept = chain.from_iterable(each for each in vars(log.stored).values() if isinstance(each, list))
    assert [each for each in kept if isinstance(each, Entry)] == entries_of([1], 3)


@pytest.mark.parametrize("fitting", [0, 1, CHUNK_ENTRIES - 1, CHUNK_ENTRIES, 2 * CHUNK_ENTRIES + 1])
def test_a_slice_has_what_fits_and_makes_few_entries_more(fitting: int) -> None:
    """A leader stood still for 200 ms when it made 32,000 applied entries for each message to a member that lags."""
    entries = [Entry(index, 1, EntryKind.COMMAND, bytes(1_000)) for index in range(1, 10 * CHUNK_ENTRIES)]
    log = RaftLog(StoredLog(Snapshot(0, 0, THREE), entries), len(entries))
    log.applied_to(log.take_committed(1 << 30)[-1].index)
    with patch.object(log.stored, "slice", wraps=log.stored.slice) as made:
        assert log.slice(1, len(entries) + 1, size_bytes(entries[:fitting])) == entries[: max(fitting, 1)]
    assert sum(end - first for (first, end), _ in made.call_args_list) <= fitting + CHUNK_ENTRIES


def test_a_change_of_the_configuration_is_not_applied_ahead_of_the_disk() -> None:
    entries = [*entries_of([1]), Entry(2, 1, EntryKind.CONFIGURATION, b""), *entries_of([1], 3)]
    log = log_of([])
    log.append(entries)
    log.commit_to(3)
    assert log.take_committed(1000, ahead_of_disk=True) == entries[:1]
    write(log)
    assert log.take_committed(1000, ahead_of_disk=True) == entries[1:]
