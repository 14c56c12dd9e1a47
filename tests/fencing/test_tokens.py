"""Both guards compare tokens as numbers, whatever form they arrive in, and store nothing else."""

import sqlite3
from contextlib import closing
from decimal import Decimal

import pytest

from znoded.fencing import FencingGuard, InProcessGuard, StaleToken


@pytest.fixture(params=["in process", "sql"])
def guard(request):
    """A function that shows a token, and one that tells the highest."""
    if request.param == "in process":
        local = InProcessGuard()

        def show(token):
            with local.holding("a", token):
                pass

        yield show, lambda: local.highest("a")
        return
    with closing(sqlite3.connect(":memory:")) as database:
        sql = FencingGuard()
        sql.create_table(database)
        yield lambda token: sql.check(database, "a", token), lambda: sql.highest(database, "a")


@pytest.mark.parametrize("stale", [99, "99", b"9", bytearray(b"9"), " 99\n", 99.0, Decimal(99)])
def test_a_lower_token_is_stale_in_any_form(guard, stale):
    show, highest = guard
    show("100")
    with pytest.raises(StaleToken):
        show(stale)
    show(b"100")
    show(101)
    assert highest() == 101


@pytest.mark.parametrize(
    "bad",
    [None, True, [7], "", "abc", "0x10", "1e3", "1_000", "١٢", "7.5", b"\xff", 7.5, -1, 1 << 63, 2.0**53, "9" * 5000]
    + [float("nan"), float("inf"), Decimal("NaN"), Decimal("7.5")],
    ids=lambda bad: ascii(bad)[:20],
)
def test_what_is_no_whole_number_is_refused_before_it_is_stored(guard, bad):
    show, highest = guard
    with pytest.raises((TypeError, ValueError), match="a fencing token is a whole number"):
        show(bad)
    assert highest() is None
    show(1)
    assert highest() == 1


@pytest.mark.parametrize("stored", [b"9", "junk"])
def test_a_row_that_holds_no_number_is_named_and_not_taken_for_a_newer_holder(stored):
    with closing(sqlite3.connect(":memory:")) as database:
        guard = FencingGuard()
        guard.create_table(database)
        database.execute("INSERT INTO fencing_tokens VALUES ('a', ?)", (stored,))
        with pytest.raises(ValueError, match=f"'a'.*{stored}"):
            guard.check(database, "a", 101)


def test_the_least_and_the_greatest_token_of_each_form_are_exact(guard):
    show, highest = guard
    last = (1 << 63) - 1
    for token in 0, 0.0, Decimal(0), "0" * 32, 2.0**53 - 1, last - 1, Decimal(last), str(last), last:
        show(token)
        assert (highest(), type(highest())) == (int(token), int)


def test_a_refusal_names_the_wrong_type_or_value(guard):
    show, _ = guard
    for bad in None, True, [7]:
        with pytest.raises(TypeError, match=type(bad).__name__):
            show(bad)
    for bad in "seven", -3, -3.0, Decimal(-3), Decimal(1 << 63), Decimal("Infinity"), "7 8":
        with pytest.raises(ValueError, match=f"{(1 << 63) - 1}.*{bad}"):
            show(bad)
