"""Tests the linearizability checker on known histories, and against a brute-force search on random ones."""

from __future__ import annotations

import random

import pytest

from tests.methods.simulation.linearizability import NEVER, Operation, Register, is_linearizable
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op

OK = ErrorCode.OK


def write(began: int, ended: int, data: bytes, error: int | None = OK, seen: int | None = None) -> Operation:
    return Operation(Op.SET_DATA, data, -1, began, ended, error, None, seen)


def made(began: int, ended: int, data: bytes) -> Operation:
    return Operation(Op.CREATE, data, -1, began, ended, OK, None, None)


def seen(began: int, ended: int, data: bytes, version: int | None = None) -> Operation:
    return Operation(Op.GET_DATA, b"", -1, began, ended, OK, data, version)


def lost(began: int, data: bytes) -> Operation:
    return write(began, NEVER, data, None)


@pytest.mark.parametrize(
    ("history", "expected"),
    [
        ([], True),
        ([made(1, 2, b"a"), seen(3, 4, b"a")], True),
        ([made(1, 2, b"a"), write(3, 4, b"b"), seen(5, 6, b"a")], False),
        ([made(1, 2, b"a"), write(3, 6, b"b"), seen(4, 5, b"a"), seen(7, 8, b"b")], True),
        ([made(1, 2, b"a"), write(3, 8, b"b"), seen(4, 5, b"b"), seen(6, 7, b"a")], False),
        ([made(1, 2, b"a"), lost(3, b"b"), seen(4, 5, b"a"), seen(6, 7, b"b")], True),
        ([made(1, 2, b"a"), lost(3, b"b"), seen(4, 5, b"b"), seen(6, 7, b"a")], False),
        ([made(1, 2, b"a"), lost(3, b"b")], True),
        ([made(1, 2, b"a"), write(3, 4, b"b", seen=1), write(5, 6, b"c", seen=1)], False),
        ([made(1, 2, b"a"), write(3, 4, b"b", ErrorCode.NO_NODE)], False),
        ([made(1, 2, b"a"), made(3, 4, b"b")], False),
        ([made(1, 2, b"a"), seen(3, 4, b"a", 1)], False),
    ],
)
def test_verdict(history: list[Operation], expected: bool) -> None:
    assert is_linearizable(history) is expected


@pytest.mark.parametrize("seed", range(20))
def test_what_one_copy_answered_is_linearizable_and_a_swapped_read_is_not(seed: int) -> None:
    chance = random.Random(seed)
    state: Register | None = Register(b"0", 0)
    history = [made(0, 1, b"0")]
    clock = 2
    for number in range(1, 40):
        began, ended = clock - chance.randrange(3), clock + chance.randrange(3)
        if chance.random() < 0.5:
            assert state is not None
            state = Register(b"%d" % number, state.version + 1)
            history.append(write(began, ended, state.data, seen=state.version))
        else:
            assert state is not None
            history.append(seen(began, ended, state.data))
        clock += 4
    assert is_linearizable(history)
    history += [seen(clock, clock + 1, b"0")]
    assert not is_linearizable(history)


def test_many_unanswered_writes_leave_no_history_undecided() -> None:
    unanswered = [lost(2 + number, b"%d" % number) for number in range(60)]
    history = [made(0, 1, b"a"), *unanswered, write(70, 71, b"b", seen=31), seen(72, 73, b"b")]
    assert is_linearizable(history)
    assert not is_linearizable([*history, seen(74, 75, b"a")])


def in_some_order(left: list[Operation], state: Register | None) -> bool:
    """The definition, without any short cut."""
    return all(each.error is None for each in left) or any(
        in_some_order(left[:place] + left[place + 1 :], after)
        for place, each in enumerate(left)
        if all(each.began <= other.ended for other in left)
        for after in each.after(state)
    )


def drawn(chance: random.Random) -> Operation:
    op = chance.choice((Op.CREATE, Op.SET_DATA, Op.SET_DATA, Op.DELETE, Op.GET_DATA))
    data, version, began = chance.choice((b"a", b"b", b"c")), chance.choice((-1, -1, 0)), chance.randrange(10)
    if chance.random() < 0.6:
        return Operation(op, data, version, began, NEVER, None, None, None)
    read = data if op == Op.GET_DATA else None
    error = chance.choice((OK, OK, OK, ErrorCode.NO_NODE, ErrorCode.BAD_VERSION))
    return Operation(op, data, version, began, began + chance.randrange(3), error, read, chance.choice((None, 0, 1, 2)))


@pytest.mark.tier("ci")
def test_the_short_cuts_change_no_verdict() -> None:
    verdicts = set()
    for seed in range(3000):
        chance = random.Random(seed)
        history = [made(-2, -1, b"a"), *(drawn(chance) for _ in range(7))]
        verdict = is_linearizable(history)
        assert verdict == in_some_order(history, None), f"seed {seed}"
        verdicts.add(verdict)
    assert verdicts == {True, False}
