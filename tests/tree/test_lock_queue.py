"""The order of a lock's queue, and who holds, waits or is delayed, from the names alone."""

from itertools import product

from znoded.common.lock_queue import DELAYED, HOLDS, WAITS, LockQueue, parse, parse_delay_ms, recipe_of

#: A name without its number, whether it reads, and whether a lock-delay keeps it.
KINDS = [
    (b"a__lock__", False, False),
    (b"not-kept-__WRIT__", False, False),
    (b"z__rlock__", True, False),
    (b"_c_1-__READ__", True, False),
    (b"kept-b__lock__", False, True),
    (b"kept-c__rlock__", True, True),
]
#: Only a znode's own name counts, whatever its parents are called.
LOCK = b"/kept-__rlock__/__lock-__READ__/"


def test_a_writer_waits_for_all_before_it_and_a_reader_for_the_writers_also_where_numbers_wrap():
    for numbers, kinds in product(
        [(9, 10, 700), (2**31 - 1, -(2**31), 5 - 2**31), (-2, -1, 0)], product(KINDS, repeat=3)
    ):
        line = [parse(LOCK + b"%s%010d" % (kind[0], number)) for kind, number in zip(kinds, numbers, strict=True)]
        blockers, states = [], []
        for place, (_, reads, is_kept) in enumerate(kinds):
            ahead = [line[before] for before in range(place) if not (reads and kinds[before][1])]
            blockers.append(ahead[-1] if ahead else None)
            states.append((line[place], DELAYED if is_kept else WAITS if ahead else HOLDS))
        changed, gone = LockQueue([]), parse(LOCK + b"gone__lock__%010d" % (numbers[0] - 1))
        for each in gone, *reversed(line):
            changed.change(each, True)
        changed.change(gone, False)
        changed.change(gone, False)
        for queue in LockQueue(sorted(line)), changed:
            assert (list(queue.states()), list(map(queue.blocker_of, line))) == (states, blockers)
            assert list(queue.holders()) == [each for each, state in states if state == HOLDS]
            assert (len(queue), queue.count) == (3, sum(state != DELAYED for _, state in states))


def test_a_second_znode_is_listed_only_without_its_first_and_blocks_without_holding():
    names = b"a__lock__0000000001", b"a__lock__lock-0000000002", b"b__lock__0000000003"
    first, second, other = (parse(LOCK + name) for name in names)
    assert list(LockQueue([first, second, other]).states()) == [(first, HOLDS), (other, WAITS)]
    left = LockQueue([second, other])
    assert (list(left.states()), list(left.holders())) == ([(second, DELAYED), (other, WAITS)], [])


def test_of_two_writers_with_one_number_only_one_holds():
    queue = LockQueue([parse(b"a-0000000007"), parse(b"b-0000000007")])
    assert [state for _, state in queue.states()] == [HOLDS, WAITS]


def test_the_name_of_each_recipe_makes_a_lock():
    libraries = {
        "znoded": [b"fenced-a__lock__", b"fenced-a__rlock__", b"fenced-a__lock__lock-"],
        "API": [b"a-lock-7__rlock__", b"a-lock--7__rlock__"],
        "Kazoo": [b"a__lock__", b"a__rlock__"],
        "Curator": [b"a__READ__", b"a__WRIT__", b"a-latch-", b"a-lock-"],
    }
    for library, names in libraries.items():
        for name, number in product(names, (7, -7, -(2**31))):
            assert library in recipe_of(b"/fenced-/%s%010d" % (name, number)), name
    assert not any(map(recipe_of, [b"/q/item-0000000007", b"/lock-7", b"/lock-0000000007x", b"/lock-0000000007/a"]))


def test_a_delay_is_a_plain_number_of_at_most_a_minute():
    delays = {b"59999": 59_999, b"60001": 60_000, b"0000000250": 250, b"9" * 5000: 60_000}
    delays |= dict.fromkeys([b"", b"000", b"-5", b"5 ", b"1.5"], 0)
    assert {text: parse_delay_ms(text) for text in delays} == delays
