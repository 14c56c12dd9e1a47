"""A wait that cannot fail would make every test that uses it pass."""

import pytest

from tests.support.waiting import wait_for_value, wait_until


def test_a_wait_returns_the_first_value_that_holds():
    assert wait_until(iter([0, None, 7, 8]).__next__) == 7
    assert wait_for_value(iter([2, 1, 0]).__next__, lambda value: value == 0) == 0


def test_a_condition_that_never_holds_fails_and_says_what_was_awaited():
    with pytest.raises(AssertionError, match="timed out after 0.01 s: a leader"):
        wait_until(lambda: False, lambda: "a leader", timeout_s=0.01)


def test_an_error_ends_the_wait_unless_it_is_ignored(tmp_path):
    with pytest.raises(FileNotFoundError):
        wait_until((tmp_path / "absent").read_text)
    with pytest.raises(AssertionError, match="timed out"):
        wait_until((tmp_path / "absent").read_text, timeout_s=0.01, ignoring=OSError)
